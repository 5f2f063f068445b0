# Dependencies are installed into .venv automatically. To choose a Python: make demo PYTHON=python3.12

PYTHON ?= python3
VENV := .venv
INSTALL := $(VENV)/bin/python -m pip install --quiet --no-compile --constraint constraints.txt --editable

# Many containers set this, which makes every process spend seconds recompiling torch.
unexport PYTHONDONTWRITEBYTECODE

.PHONY: demo test lint types clean

demo: $(VENV)/.installed
	$(VENV)/bin/vidstyle sample_media/clip.mp4 sample_media/styles/stained-glass.jpg -o out.mp4 -y --preset draft

test: $(VENV)/.installed-test
	$(VENV)/bin/python -m pytest -n 2 --dist loadfile --max-worker-restart 0

lint: $(VENV)/.installed-test
	$(VENV)/bin/ruff check .
	$(VENV)/bin/ruff format --check .

types: $(VENV)/.installed-test
	$(VENV)/bin/mypy

clean:
	rm -rf $(VENV) out.mp4 out.mp4.vidstyle

$(VENV)/.installed: pyproject.toml constraints.txt
	@$(PYTHON) -c 'import sys; sys.exit(sys.version_info < (3, 11))' || { \
		echo "vidstyle needs Python 3.11 or newer; try: make PYTHON=/path/to/python3.11 $(MAKECMDGOALS)" >&2; exit 1; }
	@echo "Installing into $(VENV): a minute or two, longer on a slow connection."
	$(PYTHON) -m venv $(VENV)
	$(INSTALL) .
	@touch $@

$(VENV)/.installed-test: $(VENV)/.installed
	$(INSTALL) '.[test]'
	@touch $@
