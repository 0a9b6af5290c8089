# The rules that build .venv and fetch the programs in it. The Makefile's targets depend on these files:
VENV   := .venv
BIN    := $(VENV)/bin
# Hardway with its libraries; and with the programs and images of a cluster
READY  := $(VENV)/.ready
SYSTEM := $(VENV)/.system-packages
# the libraries of the tests; those with the programs of `make test`; and one more group of programs
CHECKS := $(VENV)/.check-packages
TESTS  := $(VENV)/.test-packages
GROUP  := $(VENV)/.programs-
DOCS   := $(VENV)/.docs-packages

VERSION := $(shell cat .python-version)
# Any Python can choose or fetch the supported one. The first may not work: pyenv's fails if it lacks our version.
SYSTEM_PYTHON := /usr/bin/python3
ANY_PYTHON := python3 python$(VERSION) $(SYSTEM_PYTHON) python3.{15..10}
# No environment may depend on the pinned Python of another checkout, whose `make clean` would remove it.
CHOOSE := PATH=$$(sed 's,[^:]*/\$(VENV)/bin:,,g' <<< "$$PATH"); \
	for python in $(ANY_PYTHON); do $$python environment.py choose $(SYSTEM_PYTHON) 2> /dev/null && break; done
PYTHON ?= $(or $(shell $(CHOOSE)),$(error The set-up needs Python 3.10 or later: install the package python3))
# A path that the user names may have spaces. `choose` quotes its own.
QUOTED = $(if $(filter /%,$(firstword $1)),"$1",$1)
QUOTED_PYTHON = $(call QUOTED,$(PYTHON))

# With sudo, the environment and the generated files still belong to the user whose checkout this is.
OWNER    := $(if $(SUDO_USER),$(shell stat -c %U $(firstword $(wildcard $(VENV)) .)))
AS_OWNER := $(shell [ "$$(id -u)" = 0 ] && [ -n "$(OWNER)" ] && [ "$(OWNER)" = "$$SUDO_USER" ] && echo runuser -u $(OWNER) --)
STEP     := $(AS_OWNER) $(BIN)/python -m deploy.system.terminal
PIP      := $(BIN)/python -m pip install --quiet --disable-pip-version-check --no-deps
# The second of two set-ups at once waits, and finds nothing to do. macOS has no flock.
LOCKED   := $$(command -v flock > /dev/null && echo flock Makefile)
# make decides to build a missing file before its prerequisites, whose recipe may also have built that file.
IS_CURRENT = [ -e $@ ] && [ -z "$$(find $^ -newer $@)" ]

# The environment's programs have its path in them. In a renamed or copied checkout, it is built again.
# So is an environment of another Python version, or one that was interrupted before it had a Python.
IS_IN_PLACE := made=$$(sed -n "s|^command = .* -m venv [^/]*/|/|p" $(VENV)/pyvenv.cfg 2> /dev/null); [ "$${made:-$(VENV)}" -ef $(VENV) ] && [ -e $(BIN)/python$(VERSION) ]
.PHONY: $(shell $(IS_IN_PLACE) || ls $(READY) 2> /dev/null)

PACKAGES := apimachinery apiserver cloudcontroller clusterdns componentbase controllers deploy etcdlite hardway kubeclient kubelet kubeproxy metricsserver ociimage pki scheduler
PACKAGE_LISTS := deploy/system/packages.py deploy/system/debs.py deploy/system/pinned.py deploy/system/browserlibs.py

.PHONY: first-check venv new-venv environment pip libraries bytecode library-bytecode editable-install debian-packages
.PHONY: test-libraries test-debian-packages test-programs test-images test-bytecode

# This tries what a cluster needs of the kernel, before the set-up takes minutes.
first-check: venv
	@$(BIN)/python -B -m deploy.system.firstcheck

venv:
	@$(IS_IN_PLACE) || $(LOCKED) sh -c '$(IS_IN_PLACE) || $(MAKE) --silent new-venv'

new-venv:
	@$(QUOTED_PYTHON) environment.py replace $(VENV)
	@# Only root can remove the cached data of containerd, which does no harm there.
	@rm -rf $(VENV) 2> /dev/null || test ! -e $(BIN)
	@$(AS_OWNER) $(QUOTED_PYTHON) environment.py create $(VENV)

$(READY): pyproject.toml requirements.lock hatch_build.py hardway/importhook.py componentbase/version.py $(shell find proto -name '*.proto') $(wildcard apimachinery/schema/*.py apimachinery/schema/*.txt apimachinery/schema/numbers/*.txt)
	@$(LOCKED) sh -c '$(IS_IN_PLACE) && $(IS_CURRENT) || $(MAKE) --silent environment MEANWHILE="$(MEANWHILE)"'

# Each step keeps at most one core busy. So the later steps of a target run beside those of the environment.
$(SYSTEM): MEANWHILE := debian-packages
$(CHECKS): MEANWHILE := test-libraries
$(TESTS):  MEANWHILE := test-libraries test-programs

environment:
	@echo "Setting up $(VENV). The first time, this takes a few minutes."
	@$(IS_IN_PLACE) || $(MAKE) --silent new-venv
	@$(MAKE) --no-print-directory --jobs=3 libraries $(MEANWHILE) bytecode editable-install library-bytecode
	@$(AS_OWNER) touch $(READY) $(if $(filter test-libraries,$(MEANWHILE)),$(CHECKS)) $(if $(filter test-programs,$(MEANWHILE)),$(GROUP)basic)

# The Python of conda has its own CAs, and pip would not trust one that you have added to the system.
ifneq ($(wildcard /etc/ssl/certs/ca-certificates.crt),)
new-venv pip libraries test-libraries $(DOCS): export SSL_CERT_FILE ?= /etc/ssl/certs/ca-certificates.crt
endif

pip:
	@$(STEP) "pip" $(BIN)/python environment.py pip requirements.lock

# These two can run at once, because no package is in both lock files.
libraries: pip
	@$(STEP) "the schemas of the API" $(BIN)/python environment.py schemas requirements.lock
	@$(STEP) "Python libraries" $(PIP) --no-compile -r requirements.lock

# The tests import only a small share of these libraries, so Python compiles them on demand.
test-libraries: pip
	@$(STEP) "Python libraries for the tests" $(PIP) --no-compile -r requirements-test.lock

bytecode:
	@$(STEP) "bytecode" $(BIN)/python -m compileall -q $(PACKAGES)

library-bytecode: libraries
	@$(STEP) "bytecode of the libraries" $(BIN)/python environment.py compile requirements.lock

editable-install: libraries $(filter test-libraries,$(MEANWHILE))
	@$(STEP) "generated code and the command hardway" $(PIP) --no-build-isolation --editable .

# With -B, root makes no folder for bytecode, to which the owner's steps could not write.
debian-packages:
	@$(BIN)/python -B -m deploy.system.provide

test-debian-packages:
	@$(BIN)/python -B -m tests.programs.system basic --ahead

test-programs: libraries test-debian-packages
	@$(BIN)/python -B -m tests.programs.system basic

test-images:
	@$(STEP) "container images" $(BIN)/python -m deploy.images.stock

test-bytecode:
	@$(STEP) "bytecode of the tests" $(BIN)/python -m tests.programs.bytecode tests

$(SYSTEM): $(READY) $(PACKAGE_LISTS)
	@$(LOCKED) $(BIN)/hardway install-packages
	@$(LOCKED) $(STEP) "container images" sh -c '$(BIN)/python -m deploy.images.standard && $(BIN)/python -m deploy.images.stock'
	@$(AS_OWNER) touch $@

$(CHECKS): $(READY) requirements-test.lock
	@$(IS_CURRENT) || $(LOCKED) $(MAKE) --no-print-directory test-libraries
	@$(AS_OWNER) touch $@

$(GROUP)basic: $(READY) tests/programs/system.py $(PACKAGE_LISTS)
	@$(IS_CURRENT) || $(LOCKED) $(BIN)/python -m tests.programs.system basic
	@$(AS_OWNER) touch $@

$(TESTS): $(READY) $(CHECKS) $(GROUP)basic
	@$(LOCKED) $(MAKE) --no-print-directory --jobs=2 test-images test-bytecode
	@$(AS_OWNER) touch $@

$(GROUP)%: $(TESTS)
	@$(BIN)/python -m tests.programs.system $*
	@$(AS_OWNER) touch $@

$(DOCS): $(READY) requirements-docs.lock
	@$(STEP) "Python libraries for the manual" $(PIP) -r requirements-docs.lock
	@$(AS_OWNER) touch $@
