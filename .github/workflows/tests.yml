name: Tests
on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: "17 4 * * 1" # weekly, since libraries change even if vidstyle does not
permissions:
  contents: read
concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: true

jobs:
  test:
    strategy:
      fail-fast: false
      matrix:
        # The job `checks` covers Linux with both Pythons.
        include:
          - { os: macos-latest, python: "3.15" }
          - { os: windows-latest, python: "3.14" }
    runs-on: ${{ matrix.os }}
    timeout-minutes: 60
    env:
      OMP_NUM_THREADS: 1
    steps:
      - uses: actions/checkout@v5
      - uses: actions/setup-python@v6
        with:
          python-version: ${{ matrix.python }}
      # The Makefile expects .venv/bin, which does not exist on Windows.
      - run: python -m pip install --constraint constraints.txt --editable ".[dev]"
      - run: python -m pytest -n 2 --dist loadfile --max-worker-restart 0

  # This job has not been run yet. The runner is reported to have a working MPS device:
  # https://github.com/actions/runner-images/issues/14380
  mps:
    runs-on: macos-15
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@v5
      - uses: actions/setup-python@v6
        with:
          python-version-file: .python-version
      - run: python -m pip install --constraint constraints.txt --editable .
      - run: >-
          vidstyle sample_media/clip.mp4 sample_media/style.jpg -o stylized.mp4
          --device mps --preset draft --size 256 --end 12f --verbose
      - run: >-
          vidstyle sample_media/photo.jpg sample_media/style.jpg -o stylized.png
          --device mps --preset gatys --size 128 --verbose

  checks:
    runs-on: ubuntu-latest
    steps:
      - uses: actions/checkout@v5
      - uses: actions/setup-python@v6
        with:
          python-version: | # the last is the default
            3.15
            3.14
      - run: .ci/run

  newest:
    if: github.event_name == 'schedule'
    runs-on: ubuntu-latest
    timeout-minutes: 60
    env:
      PIP_EXTRA_INDEX_URL: https://download.pytorch.org/whl/cpu
    steps:
      - uses: actions/checkout@v5
      - uses: actions/setup-python@v6
        with:
          python-version: "3.x"
          check-latest: true
      - run: make test-newest
