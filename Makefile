# Dependencies are installed into .venv automatically. To choose a Python: make demo PYTHON=python3.14

VENV := .venv
PYTHON ?= python3
# An environment keeps its Python unless you name another. Other tools read an exported PYTHON too,
# so only an argument of make replaces a complete installation.
IS_NAMED := $(filter command $(if $(wildcard $(VENV)/.installed),,environment),$(origin PYTHON))
CHOSEN := $(if $(IS_NAMED),$(PYTHON),$(if $(realpath $(VENV)/bin/python),$(VENV)/bin/python,$(PYTHON)))
WINDOWS_ADVICE := make cannot use a Python for Windows; follow the section Windows of docs/install.md
IDENTIFY := -c 'import os, sys; print(sys.version, os.path.realpath(sys.base_prefix))'
INSTALL := $(VENV)/bin/python -m pip install --quiet --no-compile --only-binary :all: \
	--constraint constraints.txt --editable
NEWEST := .venv-newest
INSTALL_NEWEST := $(NEWEST)/bin/pip install --quiet --no-compile --prefer-binary --editable
PYTEST := bin/python -m pytest -n 2 --dist loadfile --no-loadscope-reorder --max-worker-restart 0

# Many containers set this, which makes every process spend seconds recompiling torch.
unexport PYTHONDONTWRITEBYTECODE

.PHONY: demo test test-all test-newest coverage lint types docs notebook clean check-platform

demo: $(VENV)/.installed
	$(VENV)/bin/vidstyle sample_media/clip.mp4 sample_media/style.jpg -o out.mp4 -y

test: $(VENV)/.installed-test
	$(VENV)/$(PYTEST) -m "not slow"

test-all: $(VENV)/.installed-dev
	$(VENV)/$(PYTEST)

# The fast tests with the newest version of every dependency and extra, as a user gets them.
test-newest:
	$(PYTHON) -m venv --clear $(NEWEST)
	$(INSTALL_NEWEST) '.[docs,heic,raft,studio,test]'
	$(INSTALL_NEWEST) '.[cluster]' || echo "Going on without Ray, which is often late for a new Python."
	$(NEWEST)/bin/vidstyle --version
	$(NEWEST)/$(PYTEST) -m "not slow"

coverage:
	PYTEST_ADDOPTS="--cov $$PYTEST_ADDOPTS" $(MAKE) test-all

lint: $(VENV)/.installed-test
	$(VENV)/bin/ruff check .
	$(VENV)/bin/ruff format --check .

types: $(VENV)/.installed-dev
	$(VENV)/bin/mypy

docs: $(VENV)/.installed-docs
	$(VENV)/bin/sphinx-build --quiet --fail-on-warning --fresh-env --conf-dir docs . site

notebook: $(VENV)/.installed-docs
	$(VENV)/bin/jupyter-execute docs/quickstart.ipynb

clean:
	rm -rf $(VENV) $(NEWEST) site out.mp4 out.mp4.vidstyle

check-platform:
	@[ "$(OS)" != Windows_NT ] && [ ! -d $(VENV)/Scripts ] || { echo "$(WINDOWS_ADVICE)" >&2; exit 1; }
	@$(CHOSEN) .ci/check_platform.py

# `venv` never replaces an environment's interpreter, so another Python needs an empty environment.
$(VENV)/pyvenv.cfg: check-platform
	@if [ "$$($(VENV)/bin/python $(IDENTIFY) 2>/dev/null)" != "$$($(CHOSEN) $(IDENTIFY))" ]; then \
		[ ! -d $(VENV) ] || echo "Replacing $(VENV), which has another Python than $(CHOSEN)."; \
		$(CHOSEN) -m venv --clear --without-pip $(VENV); \
	fi

$(VENV)/.installed: $(VENV)/pyvenv.cfg pyproject.toml constraints.txt
	@echo "Installing into $(VENV): a minute or two, longer on a slow connection."
	@[ -x $(VENV)/bin/pip ] || $(CHOSEN) -m venv $(VENV)
	$(INSTALL) .
	@touch $@

$(VENV)/.installed-%: $(VENV)/.installed
	$(INSTALL) '.[$*]'
	@touch $@
