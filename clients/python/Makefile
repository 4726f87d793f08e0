# `test` and `release-check` need DATABASE_URL, with a superuser.
TARGET := $(abspath ../../target)
VENV := $(TARGET)/clients/python/venv
BIN := $(VENV)/bin
DIST := $(TARGET)/dist/clients/python
PIP := $(BIN)/pip install --quiet --disable-pip-version-check --no-input --no-compile --no-deps

.PHONY: lint test service dist docs release-check

lint: $(VENV)/ready
	$(BIN)/ruff format --check .
	$(BIN)/ruff check .
	$(BIN)/mypy

test: $(VENV)/ready
	$(BIN)/pytest -q

service: $(VENV)/ready
	@:

# The wheel is built from the source distribution, which proves that both are complete.
dist: $(VENV)/ready
	rm -rf $(DIST)
	$(BIN)/hatchling build --target sdist --directory $(DIST)
	$(BIN)/pip wheel --quiet --disable-pip-version-check --no-deps --no-build-isolation --wheel-dir $(DIST) $(DIST)/*.tar.gz

docs: $(VENV)/ready
	$(BIN)/pdoc --output-directory $(TARGET)/docs/python ordered_outbox $(addprefix ordered_outbox.,testing django alembic)

release-check: dist
	$(if $(PROGRAM),,$(error set PROGRAM to the path of the outbox program))
	OUTBOX_PROGRAM=$(abspath $(PROGRAM)) OUTBOX_DIST=$(DIST) $(BIN)/pytest -q tests/release_check.py

# The editable install also copies the migration SQL.
$(VENV)/ready: requirements-dev.txt pyproject.toml hatch_build.py $(wildcard ../go/sql/*) src/ordered_outbox/sql
	[ -x $(BIN)/pip ] || python3 -m venv $(VENV)
	$(PIP) --requirement requirements-dev.txt
	$(PIP) --no-build-isolation --editable .
	touch $@

src/ordered_outbox/sql:
	mkdir $@
