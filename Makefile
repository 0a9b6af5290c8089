# Hardway: two commands do all set-up: `make up` (the cluster) and `make test` (the checks).
SHELL := /bin/bash
.DEFAULT_GOAL := help

include setup.mk

# Tests and measurements need nothing of the world, so their clusters have no egress.
labs robustness bench: export HARDWAY_OUTSIDE := none
# A cluster starts many Python programs, which must not compile the same modules each time.
export PYTHONDONTWRITEBYTECODE :=

.PHONY: help up down status smoke labs chaos test test-changed test-ci test-all test-guest simulate robustness verify fix bench clean generate programs pictures dist

help: ## Show the targets
	@awk -F':.*## ' '/^[a-z0-9-]+:.*## /{printf "  %-16s %s\n", $$1, $$2}' $(MAKEFILE_LIST)

up: ## Start the cluster: 3 controllers, 3 workers, DNS
	@$(MAKE) --no-print-directory --silent $(if $(wildcard $(SYSTEM)),,first-check) $(SYSTEM)
	@$(BIN)/hardway up

down: $(READY) ## Stop the cluster, remove its network and cgroups, and keep its state
	@$(BIN)/hardway down

status: $(READY) ## Show etcd members, API servers, nodes and pods
	@$(BIN)/hardway status || [[ $$? == [34] ]]

smoke: $(READY) ## Test each daemon of the running cluster from outside
	@$(BIN)/hardway smoke

chaos: $(READY) ## Inject faults under load, and check that no acknowledged write is lost (15 minutes)
	@$(BIN)/hardway chaos

# The state is one folder deeper than a user's, since those share the progress in drills.
labs: $(TESTS) ## Run every command of every lab on new hosts, and compare the output
	@$(BIN)/hardway --state .state/tests/labs clean > /dev/null
	@$(BIN)/hardway --state .state/tests/labs lab run; code=$$?; \
		for state in .state/tests/labs .state/tests/labs-second; do $(BIN)/hardway --state $$state clean > /dev/null; done; \
		$(BIN)/hardway --name kubeadm --state .state/tests/labs-kubeadm bare clean > /dev/null; exit $$code

# A test can hang where its timeout does not reach it. The fault handler then prints its stack and ends it.
PYTEST = $(BIN)/pytest -q --progress=$@ --forks $(FORKS) --clusters $(CLUSTERS) -o faulthandler_timeout=$(HUNG) -o faulthandler_exit_on_timeout=true
HUNG := 600
test-ci test-all: HUNG := 3600
# Many tests wait for a daemon, so it takes more than two processes to fill two cores.
FORKS ?= 3
# Tests on a cluster mostly wait, so several clusters run at once, beside the tests that compute.
CLUSTERS ?= 3

test: $(TESTS) ## Run the quick tests, and some on a real cluster that loses its etcd leader
	@$(PYTEST) --part quick --part core $(ONLY)

SINCE ?= HEAD
test-changed: $(TESTS) ## Run the quick and medium tests that your changes reach; SINCE=main includes commits
	@files=$$($(BIN)/python -m tests.support.changed "$(SINCE)") || exit; \
	[ -z "$$files" ] || $(PYTEST) --part quick --part medium $$files; code=$$?; \
	if [ -z "$$files" ] || [ $$code = 5 ]; then echo "The changes reach no such test."; else exit $$code; fi

# What `.ci/run` adds to `make test`.
test-ci: $(TESTS)
	@$(PYTEST) --part medium --part ci

test-all: $(TESTS) $(DOCS) ## Run all tests, or resume an interrupted run; ONLY=tests/bare selects some
	@# After a change to the source of the images, each cluster would otherwise build them.
	@$(MAKE) --no-print-directory test-images
	@$(PYTEST) --resume --hypothesis-profile=seeded $(ONLY)

programs: $(TESTS) ## Fetch Go, client-go, Helm and the real daemons for tests and benchmarks
	@$(AS_OWNER) $(BIN)/python -m tests.programs

# Beyond what `make test` uses, each target brings its own packages (tests/programs/system.py).
test-all labs bench robustness: programs
test-all test-ci labs pictures: $(GROUP)manual
test-all test-ci pictures: $(GROUP)browser
test-all labs: $(GROUP)hosts
test-all: $(GROUP)fresh $(GROUP)locales

# It takes a core for more than an hour, so it is no part of `test-all`.
GUEST ?= /var/tmp/hardway-guest
# Each word is for one guest, and two guests run at a time. `net_cls` must be the last part in its guest.
GUEST_PARTS ?= root_tests "packages rootless readme" "cgroups bare_pod container net_cls" nodes bare scenarios
test-guest: ## Follow the README on a stock Debian 14 in qemu, as a user with sudo
	@tests/guest/guest.sh build "$(GUEST)"
	@printf 'tests/guest/checks.sh %s\n' $(GUEST_PARTS) | xargs -d '\n' -n 1 -P 2 tests/guest/guest.sh run "$(GUEST)"

.PHONY: test-guest-arm64
test-guest-arm64: ## Run a small cluster and its smoke test on an emulated arm64
	@GUEST_ARCH=arm64 tests/guest/guest.sh build "$(GUEST)"
	@GUEST_ARCH=arm64 tests/guest/guest.sh run "$(GUEST)" "tests/guest/checks.sh arm64"

# A person must judge the survivors, so it is no part of `test-all`.
.PHONY: test-mutation
SEED ?= 1
test-mutation: $(TESTS) ## Plant 200 small faults, and list those that the tests of CI miss
	@$(AS_OWNER) $(BIN)/python -m tests.mutation --seed $(SEED)

SEEDS ?= 200
simulate: $(CHECKS) ## Simulate 200 seeds of the whole cluster, and 10,000 of Raft alone
	@$(BIN)/hardway chaos search --seed $(SEED) --seeds $(SEEDS)
	@$(BIN)/python -m tests.etcdlite.simulation --seeds 10000

robustness: $(TESTS) ## Test etcdlite under faults for 36 minutes; every sixth round is for the real etcd
	@$(BIN)/python -m tests.robustness --minutes 36

CHECK := $(AS_OWNER) $(BIN)/python -m tests.support.check
verify: $(CHECKS) ## Check formatting, lint, types, field names and import contracts
	@$(CHECK) "formatting" $(BIN)/ruff format --check .
	@$(CHECK) "lint" $(BIN)/ruff check .
	@$(CHECK) "types" $(BIN)/mypy
	@$(CHECK) "field names" $(BIN)/python -m tests.fieldnames
	@$(CHECK) "import contracts" $(BIN)/lint-imports

fix: $(CHECKS) ## Apply formatting and the linter's safe fixes
	@$(AS_OWNER) $(BIN)/ruff check --fix .
	@$(AS_OWNER) $(BIN)/ruff format .

bench: $(TESTS) ## Run the benchmarks, and compare with the real components
	@$(BIN)/python -m bench

BUILD := build
docs: $(DOCS) ## Build the manual into build/site; a broken link fails
	@$(AS_OWNER) $(BIN)/sphinx-build --quiet --fail-on-warning --fresh-env --conf-dir docs --doctree-dir "$(BUILD)/doctrees" . "$(BUILD)/site"

pictures: $(TESTS) ## Take the pictures of the console again, on the running cluster
	@$(BIN)/python -m tests.e2e.pictures deploy/topologies/lab.yaml .state/lab

.PHONY: lock
lock: $(READY) ## Renew the lock files; ONLY="fastapi starlette" keeps the other versions
	@$(STEP) "the resolver" $(PIP) "uv>=0.14,<0.15"
	@$(AS_OWNER) $(BIN)/python -m tests.programs.lock $(ONLY)

dist: $(READY) ## Build the sdist and the wheel into dist
	@$(AS_OWNER) $(BIN)/python -m hatchling build

# Other clusters in .state may run from the environment, and it takes the environment to stop them.
clean: $(if $(wildcard .state/lab .state/labs),$(READY)) ## Stop the cluster, and remove its state and all generated files
	@if $(IS_IN_PLACE) && [ -x $(BIN)/hardway ]; then $(BIN)/hardway clean; fi
	@if [ -d .state/labs ]; then $(BIN)/hardway --state .state/labs clean; fi
	@rm -rf build dist hardway.egg-info .mypy_cache .ruff_cache .pytest_cache .hypothesis
	@if ls -d .state/*/ > /dev/null 2>&1; then \
		echo "kept $(VENV), since .state still has:" $$(ls -A .state); \
		echo "\`$(BIN)/hardway --state .state/NAME clean\` removes another cluster"; \
	else \
		$(QUOTED_PYTHON) environment.py unused $(VENV) || exit; \
		rm -rf $(VENV) apimachinery/schema/table.json apimachinery/api.pyi; \
		for name in $(patsubst proto/%.proto,%,$(shell find proto -name '*.proto')); do \
			rm -f $${name}_pb2.py $${name}_pb2.pyi $${name}_pb2_grpc.py; \
		done; \
	fi

generate: $(READY) ## Generate code again (protobuf, API schema)
	@$(AS_OWNER) $(BIN)/python hatch_build.py
