# The only place where commands live. `make` lists them; `make demo` and `make test` do all the
# set-up that they need, on a machine with Rust, Python, a C compiler and make.

# A path that make or the shell takes apart would be two in the recipes: `rm -rf` would delete another folder
# than ours.
UNFIT := & ; | < > ( ) [ ] { } ' " ` \ : * ? ! ^ $$ \#
ifneq ($(words $(CURDIR))$(strip $(foreach c,$(UNFIT),$(findstring $c,$(CURDIR)))),1)
$(error make can't handle "$(CURDIR)": move the checkout to a path without spaces and without $(UNFIT))
endif

SHELL := bash
.SHELLFLAGS := -euo pipefail -c
.DEFAULT_GOAL := help
.DELETE_ON_ERROR:
# One cargo at a time: two would wait for each other's lock on the target folder.
.NOTPARALLEL:

# One target folder for everything, so that nothing is built twice because of its place.
export CARGO_TARGET_DIR := $(CURDIR)/target
# One that is too old is not taken, whoever names it.
override PYTHON := $(shell PYTHON='$(PYTHON)' scripts/preflight --python)
# Not by itself, where it was named after `make`.
export PYTHON
VENV := $(CURDIR)/.venv
# How the native halves of the packages for Node, Kotlin and Java are built: `release` to be used, `dev` to
# be tested, which builds in a fraction of the time.
PROFILE ?= dev
NATIVE = $(CARGO_TARGET_DIR)/$(if $(filter dev,$(PROFILE)),debug,$(PROFILE))
# Both what builds the extension module and what lints it must see the same Python, or cargo builds
# pyo3 anew at every change of target.
export PYO3_PYTHON := $(VENV)/bin/python
# Builds the extension module without linking libpython, as maturin does.
export PYO3_BUILD_EXTENSION_MODULE := 1
export VIRTUAL_ENV := $(VENV)
# The etcd client compiles its protocol definitions, so the feature is off for a plain `cargo build`.
export PROTOC := $(VENV)/bin/protoc
FEATURES := --features etcd
# Beside VIRTUAL_ENV, maturin refuses it.
unexport CONDA_PREFIX
# With it, what is built lies in another folder than the recipes look into.
unexport CARGO_BUILD_TARGET
# The environment outlives the Python that it was made with, and would be taken for ready.
$(shell [ ! -e $(VENV)/ready ] || $(VENV)/bin/python -c 'import pip' >/dev/null 2>&1 || rm -f $(VENV)/ready)
export PIP_DISABLE_PIP_VERSION_CHECK := 1
# What tests with processes of several languages run.
export LEASEHOLD_PYTHON := $(VENV)/bin/python
export LEASEHOLD_CLI := $(CARGO_TARGET_DIR)/debug/leasehold
# Where tests find the real servers that `servers` fetched.
export LEASEHOLD_SERVERS := $(CURDIR)/.cache/servers
# Toolchains and the browser.
TOOLS := $(CURDIR)/.cache/tools
# Where they find the locks of others that `peers` made.
export LEASEHOLD_PEERS := $(CURDIR)/.cache/peers
# What Maven and npm fetch stays with the rest, not in the home folder, which may be read-only.
MAVEN := bindings/kotlin/scripts/maven $(CURDIR)/.cache/maven
export npm_config_cache := $(CURDIR)/.cache/npm
# A store that the caller's shell names must not be what a test locks.
unexport LEASEHOLD_URL
# What programs say is read, by the demo and for the ledger.
unexport FORCE_COLOR PY_COLORS CARGO_TERM_COLOR

SUITE := scripts/suite
# Cargo unifies features per invocation. All tests therefore select the whole workspace, so that no crate is
# built twice with different features.
CARGO_TEST := LEASEHOLD_PROGRAMS=$(CARGO_TARGET_DIR)/debug cargo test --workspace $(FEATURES) --no-fail-fast
# Most tests wait more than they compute, so they use more workers than there are cores.
export RUST_TEST_THREADS ?= 4
PYTEST := $(VENV)/bin/python -m pytest --numprocesses 3 --dist worksteal
# Where the runners of the scenarios say what they have played.
PLAYED := $(CARGO_TARGET_DIR)/scenarios
SCRIPTS := scripts/apple scripts/mutants scripts/mutants-lock scripts/peers scripts/porcupine scripts/preflight scripts/servers scripts/suite scripts/wasm32 bindings/kotlin/scripts/maven bindings/kotlin/scripts/place bindings/swift/scripts/swift bindings/swift/scripts/xcframework node/scripts/fetch python/scripts/place .ci/run $(wildcard examples/*.sh testkit/contenders/*.sh)

##@ To begin with

.PHONY: help
help: ## Show this list
	@awk 'BEGIN { FS = ":.*## " } \
	  /^##@/ { printf "\n%s\n", substr($$0, 5) } \
	  /^[a-z-]+:.*## / { printf "  make %-14s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)

.PHONY: demo
demo: build-demo ## All languages that are built contend for one lock; one is killed, one is paused
	@$(CARGO_TARGET_DIR)/debug/demo

.PHONY: test-quick
test-quick: preflight $(VENV)/ready ## The edit loop: unit, model and contract tests on memory, SQLite and Redis
	@scripts/servers $(LEASEHOLD_SERVERS) redis || [ $$? = 2 ]
	cargo build --workspace $(FEATURES) --bins --tests
	$(CARGO_TEST) --quiet --lib --test api
	$(CARGO_TEST) --quiet --test contract -- $(QUICK_SKIPS)
# The contract suite's other servers, and its cases in real time.
QUICK_SKIPS := $(addprefix --skip ,redis- redis6 redis8 valkey nolua etcd universal)

.PHONY: test
test: export LEDGER := test
test: preflight ## Build, test every store and language, run the demo, and show what each suite cost
	@rm -rf $(PLAYED)
	@$(SUITE) begin
	@code=0; $(MAKE) --no-print-directory -k servers peers test-build test-rust test-simulate test-porcupine test-bindings test-scenarios test-demo || code=$$?; \
	  $(SUITE) end $$code || code=$$?; exit $$code

.PHONY: soak
soak: soak-rust soak-model soak-bindings simulate mutants mutants-lock ## Full matrices, large counts, long simulations and mutants; each part also runs separately

.PHONY: check
check: export LEDGER := check
check: preflight-check ## Format, lints, types, documentation, each feature alone, WebAssembly, macOS
	@$(SUITE) begin
	@code=0; $(MAKE) --no-print-directory -k check-format check-lints check-features check-docs \
	  check-wasm32 check-apple check-types check-node check-scripts || code=$$?; \
	  $(SUITE) end $$code || code=$$?; exit $$code

.PHONY: fix
fix: preflight-check $(VENV)/ready ## Format, and apply what the lints suggest
	cargo fmt --all
	cargo clippy --workspace $(FEATURES) --all-targets --fix --allow-dirty --allow-staged
	cd python && $(VENV)/bin/ruff check --quiet --fix . && $(VENV)/bin/ruff format --quiet .
	@[ ! -e node/node_modules/ready ] || npm run --silent --prefix node fix

.PHONY: bench
bench: PROFILE := release
bench: preflight servers peers $(VENV)/bench ## Compare each language with its usual library and with the raw protocol (release build)
	$(CARGO_BUILD) --workspace --lib --bin bench --bin leasehold-bindgen --bin leasehold-wasm-bindgen
	@$(MAKE) --no-print-directory python build-node build-kotlin build-wasm build-swift PROFILE=$(PROFILE) CARGO_BUILD=true
	$(NATIVE)/bench $(ARGS)

.PHONY: bench-chart
bench-chart: $(VENV)/bench ## Draw the README's chart from the table in bench/README.md
	$(VENV)/bin/python bench/chart.py

.PHONY: simulate
simulate: preflight ## Run 112,500 simulated schedules of Redis under faults, of which 100,000 count (ARGS="--schedules 1000")
	cargo run --release -p leasehold-testkit --bin simulate -- --schedules 112500 --jobs 2 $(ARGS)

.PHONY: soak-rust soak-model soak-bindings
soak-rust soak-model soak-bindings: export LEASEHOLD_SOAK := 1
soak-rust: servers peers test-build ## The Rust tests with full matrices and counts, except the model tests
	cargo build --release --workspace $(FEATURES) --bins
	LEASEHOLD_PROGRAMS=$(CARGO_TARGET_DIR)/release cargo test --release --workspace $(FEATURES) --no-fail-fast --test '*' -- --skip rules:: $(ARGS)

soak-model: preflight $(VENV)/ready ## Check 20,000 random histories of each lock mode on each store (PROPTEST_CASES=2000)
	cargo test --release --workspace $(FEATURES) --test api -- --show-output rules:: $(ARGS)

soak-bindings: test-bindings ## The bindings' tests on every store, and the wheel

.PHONY: stubs
stubs: preflight $(VENV)/ready ## Generate each language's records and message encoders from bindings/ffi
	cargo build --workspace $(FEATURES) --bin stubs
	$(CARGO_TARGET_DIR)/debug/stubs

.PHONY: docs
docs: preflight $(VENV)/ready ## Build the Rust documentation into target/doc
	cargo doc --workspace $(FEATURES) --exclude leasehold-python --exclude leasehold-node --exclude leasehold-uniffi --exclude leasehold-wasm --no-deps --lib
	@echo "$(CARGO_TARGET_DIR)/doc/leasehold/index.html"

.PHONY: clean
clean: ## Remove what was built, and the virtual environment
	rm -rf $(CARGO_TARGET_DIR) $(VENV) .cache
	find . -name __pycache__ -prune -exec rm -rf {} +
	rm -rf node/node_modules node/dist node/build node/binaries node/binaries.* node/LICENSE-*
	rm -rf bindings/kotlin/target bindings/kotlin/generated bindings/kotlin/generated.* bindings/kotlin/binaries bindings/kotlin/binaries.*
	git clean -dfqX bindings/wasm bindings/swift
	rm -rf python/.pytest_cache python/.mypy_cache python/python/leasehold/*.so

##@ Parts of the above

.PHONY: preflight preflight-check
preflight: ## Say which tools are missing, if any
	@scripts/preflight
preflight-check:
	@scripts/preflight --check

.PHONY: build
build: preflight $(VENV)/ready ## Build the Rust libraries, programs and tests (dev profile)
	cargo build --workspace $(FEATURES) --all-targets

# Only what the demo runs, in one invocation: a newcomer should not wait for the test kit's dependencies.
.PHONY: build-demo
build-demo: preflight $(VENV)/ready node/node_modules/ready
	cargo build --no-default-features -p leasehold-cli -p leasehold-examples -p leasehold-testkit \
	  -p leasehold-python $$($(NODE_BUILT_QUIETLY) && echo -p leasehold-node) \
	  --lib --bin leasehold --bin demo --bin demo-contender --bin oracle-step
	@$(MAKE) --no-print-directory python build-node PROFILE=dev CARGO_BUILD=true

# The targets below build one binding's native module. `CARGO_BUILD=true` skips that if it was built already.
CARGO_BUILD = cargo build --profile $(PROFILE) $(FEATURES)

.PHONY: python
python: preflight $(VENV)/ready ## Build the Python package into the virtual environment
	$(CARGO_BUILD) -p leasehold-python
	@python/scripts/place $(NATIVE) $(VENV)

$(VENV)/ready: python/requirements-dev.txt
	@scripts/preflight
	@if [ ! -e $@ ] && [ -e $(VENV)/pyvenv.cfg ] && ! grep -q "^prompt = 'leasehold'" $(VENV)/pyvenv.cfg; then \
	  echo "$(VENV) was not made by make, which would empty it: move it away or remove it" >&2; exit 1; fi
	$(PYTHON) -m venv --clear --prompt leasehold $(VENV)
	$(VENV)/bin/python -m pip install --quiet --requirement python/requirements-dev.txt
	@touch $@

$(VENV)/bench: $(VENV)/ready bench/requirements.txt
	$(VENV)/bin/python -m pip install --quiet --requirement bench/requirements.txt
	@touch $@

# Where there is no Node, or npm can't fetch, its package is left out, and said to be.
.PHONY: build-node
build-node: preflight $(VENV)/ready node/node_modules/ready ## Build the Node package, its native half included, where Node is
	@if scripts/preflight --node && [ -e node/node_modules/ready ]; then \
	  $(CARGO_BUILD) -p leasehold-node && node node/scripts/place.mjs $(NATIVE) && \
	  npm run --silent --prefix node build; \
	fi

# Is not there afterwards where npm can't fetch.
%/node_modules/ready: %/package-lock.json
	@! scripts/preflight --node >/dev/null || node/scripts/fetch $*

# Fails and says why, where the package was left out.
NODE_BUILT := scripts/preflight --node && { [ -e node/node_modules/ready ] || \
  { echo "npm could not fetch what the Node package needs"; false; }; }
NODE_BUILT_QUIETLY := { $(NODE_BUILT); } >/dev/null

# Where there is no Java or no Maven, or Maven can't fetch, its package is left out, and said to be.
.PHONY: kotlin build-kotlin
kotlin: build-kotlin test-kotlin ## Build and test the Kotlin package, where Java and Maven are
build-kotlin: preflight $(VENV)/ready
	@if scripts/preflight --kotlin; then \
	  $(CARGO_BUILD) -p leasehold-uniffi -p leasehold-bindgen && \
	  bindings/kotlin/scripts/place $(NATIVE) && \
	  { $(MAVEN) --quiet install dependency:build-classpath -DskipTests \
	    -DincludeScope=runtime -Dmdep.outputFile=target/classpath || [ $$? = 2 ]; }; \
	fi

# These two fetch their toolchains into the cache. Without a toolchain the package is skipped, and the file
# $(SKIPPED)/NAME says why.
SKIPPED := $(CARGO_TARGET_DIR)/skipped

.PHONY: build-wasm
build-wasm: preflight $(VENV)/ready bindings/wasm/node_modules/ready ## Build the WebAssembly package
	@mkdir -p $(SKIPPED); rm -f $(SKIPPED)/wasm; \
	if [ ! -e bindings/wasm/node_modules/ready ]; then echo "it needs Node and npm's packages" >$(SKIPPED)/wasm; \
	elif ! why=$$(scripts/wasm32 --fetch); then echo "$$why" >$(SKIPPED)/wasm; \
	else \
	  scripts/wasm32 build --profile wasm -p leasehold-wasm; \
	  $(CARGO_BUILD) -p leasehold-wasm-bindgen; \
	  node bindings/wasm/scripts/build.mjs $(NATIVE)/leasehold-wasm-bindgen \
	    $(CARGO_TARGET_DIR)/wasm/wasm32-unknown-unknown/wasm/leasehold_wasm.wasm; \
	fi

.PHONY: build-swift
build-swift: preflight $(VENV)/ready ## Build the Swift package
	@mkdir -p $(SKIPPED); rm -f $(SKIPPED)/swift; \
	if ! swift --version 2>&1 | grep -qE 'Swift version ([6-9]|[1-9][0-9])\.' && \
	  ! why=$$(scripts/servers $(TOOLS) swift 2>&1); then echo "$${why##*$$'\n'}" >$(SKIPPED)/swift; \
	else \
	  $(CARGO_BUILD) -p leasehold-uniffi -p leasehold-bindgen; \
	  bindings/swift/scripts/swift build $(NATIVE) $(notdir $(NATIVE)); \
	fi

# The suites of `make test` and the steps of `make check`: each is one row of the ledger.

# Where one can't be had, its tests are ignored, unless REQUIRE names it. The ledger has a row for
# each.
SERVERS := redis valkey redis6 redis8 valkey9 etcd postgresql mariadb
.PHONY: servers
servers: ## Fetch the real servers that tests run against
	@code=0; for server in $(SERVERS); do \
	  $(SUITE) run $$server --absent 2 -- scripts/servers $(LEASEHOLD_SERVERS) $$server || code=$$?; \
	done; exit $$code

.PHONY: peers
peers: ## Fetch and build the locks of others that tests run against
	@$(SUITE) run peers --absent 2 -- scripts/peers $(LEASEHOLD_PEERS) python node go rust jvm

.PHONY: test-build
test-build: preflight $(VENV)/ready
	@$(SUITE) run build -- $(MAKE) --no-print-directory build python build-node build-kotlin build-wasm build-swift \
	  CARGO_BUILD=true

.PHONY: test-rust
test-rust: servers peers test-build ## Test the Rust crates, the command and the examples
	@rm -rf $(CARGO_TARGET_DIR)/histories
	@$(SUITE) run rust -- env $(CARGO_TEST) -- --show-output

# A short part of the full run (`make simulate`), from the same seed on each time.
.PHONY: test-simulate
test-simulate: test-build
	@$(SUITE) run simulate -- $(CARGO_TARGET_DIR)/debug/simulate --schedules 2000 --seconds 20 --seed 1 --jobs 2

# After the tests that write the histories.
.PHONY: test-porcupine
test-porcupine: test-rust
	@$(SUITE) run porcupine --absent 2 -- scripts/porcupine .cache/porcupine $(CARGO_TARGET_DIR)/histories

.PHONY: test-python
test-python: servers test-build ## Test the Python package
	@rm -f $(PLAYED)/python.tsv
	@$(SUITE) run python -- $(PYTEST) python

.PHONY: test-node
test-node: servers test-build ## Test the Node package
	@rm -f $(PLAYED)/node.tsv
	@if why=$$($(NODE_BUILT)); then \
	  $(SUITE) run node -- npm test --silent --prefix node; \
	else $(SUITE) absent node "$$why"; fi

.PHONY: test-kotlin
test-kotlin: servers test-build ## Test the Kotlin package
	@if why=$$(scripts/preflight --kotlin); then \
	  $(SUITE) run kotlin --absent 2 -- $(MAVEN) surefire:test; \
	else $(SUITE) absent kotlin "$$why"; fi

.PHONY: test-wasm
test-wasm: servers test-build ## Test the WebAssembly package in Node, workerd and Chromium
	@rm -f $(PLAYED)/wasm*.tsv
	@if [ -e $(SKIPPED)/wasm ]; then $(SUITE) absent wasm "$$(cat $(SKIPPED)/wasm)"; else \
	  command -v chromium >/dev/null || $(SUITE) run chromium --absent 2 -- scripts/servers $(TOOLS) chromium; \
	  PATH=$$PATH:$(TOOLS)/chromium/bin $(SUITE) run wasm -- npm test --silent --prefix bindings/wasm; \
	fi

.PHONY: test-swift
test-swift: servers test-build ## Test the Swift package
	@if [ -e $(SKIPPED)/swift ]; then $(SUITE) absent swift "$$(cat $(SKIPPED)/swift)"; else \
	  $(SUITE) run swift -- bindings/swift/scripts/swift test; \
	fi

# Side by side: each waits most of the time. What one says comes when it is done, so that they don't mix. Not by
# the shell's `&`, which has them ignore Ctrl-C.
BINDINGS := python node kotlin wasm swift
.PHONY: test-bindings
test-bindings: servers test-build
	@echo "== side by side: $(BINDINGS)"; said=$(CARGO_TARGET_DIR)/suites code=0; \
	printf '%s\n' $(BINDINGS) | xargs -P 3 -I BINDING $(SHELL) -c \
	  "$(MAKE) --no-print-directory -o servers -o test-build test-BINDING >$$said/BINDING.said 2>&1" || code=1; \
	cat $(patsubst %,$$said/%.said,$(BINDINGS)); exit $$code

# After the runs that it is held to.
.PHONY: test-scenarios
test-scenarios:
	@$(SUITE) run scenarios --absent 2 -- $(PYTHON) scripts/scenarios check $(PLAYED)

.PHONY: scenarios
scenarios: servers test-build ## Play the scenarios in all languages, and write the tables into FEATURES.md
	rm -rf $(PLAYED)
	$(CARGO_TEST) --test contract --test scenarios
	$(PYTEST) --quiet python/tests/test_scenarios.py
	npm test --silent --prefix node scenarios
	npm test --silent --prefix bindings/wasm scenarios
	bindings/swift/scripts/swift test Scenario
	$(MAVEN) surefire:test -Dtest=ScenariosTest
	$(PYTHON) scripts/scenarios write $(PLAYED)

.PHONY: test-demo
test-demo: test-build
	@$(SUITE) run demo -- $(CARGO_TARGET_DIR)/debug/demo

.PHONY: mutants
mutants: servers ## Plant known bugs of other locks in ours, one by one; a test must find each
	@$(SUITE) run mutants -- scripts/mutants $(ARGS)

.PHONY: mutants-lock
mutants-lock: preflight ## Change the rules of a lock, one place at a time; a test must notice (ARGS="--re 'in admits'")
	@$(SUITE) run mutants-lock --absent 2 -- scripts/mutants-lock $(ARGS)

.PHONY: check-format
check-format: preflight-check
	@$(SUITE) run format -- cargo fmt --all --check

.PHONY: check-lints
check-lints: preflight-check $(VENV)/ready
	@$(SUITE) run lints -- cargo clippy --workspace $(FEATURES) --all-targets -- -D warnings

.PHONY: check-features
check-features: preflight-check $(VENV)/ready
	@$(SUITE) run features -- bash -c 'for feature in native sqlite redis etcd manager; do (set -x; \
	  cargo clippy -p leasehold --lib --no-default-features --features $$feature -- -D warnings) || exit; done'

.PHONY: check-docs
check-docs: preflight-check $(VENV)/ready
	@RUSTDOCFLAGS="-D warnings" $(SUITE) run docs -- \
	  cargo doc --workspace $(FEATURES) --exclude leasehold-python --exclude leasehold-node --exclude leasehold-uniffi --exclude leasehold-wasm --no-deps --lib

.PHONY: check-wasm32
check-wasm32: preflight-check
	@$(SUITE) run wasm32 --absent 2 -- scripts/wasm32 clippy -p leasehold-wasm -- -D warnings

# Without a Python of that system's, pyo3 takes the oldest that it is to run on.
.PHONY: check-apple
check-apple: preflight-check
	@env -u PYO3_PYTHON PYO3_NO_PYTHON=1 $(SUITE) run apple --absent 2 -- scripts/apple \
	  -p leasehold-cli -p leasehold-python -p leasehold-node -p leasehold-uniffi

.PHONY: check-types
check-types: preflight-check python
	@$(SUITE) run types -- bash -c 'cd python && $(VENV)/bin/python -m mypy --strict . && \
	  $(VENV)/bin/ruff check . && $(VENV)/bin/ruff format --check . && \
	  $(VENV)/bin/python -m mypy.stubtest leasehold && cd .. && $(VENV)/bin/python -m mypy --strict examples && \
	  $(VENV)/bin/python -m mypy --strict scripts/scenarios && \
	  $(VENV)/bin/ruff check --config python/pyproject.toml scripts/scenarios'

.PHONY: check-node
check-node: preflight-check build-node
	@if why=$$($(NODE_BUILT)); then \
	  $(SUITE) run node-types -- npm run --silent --prefix node check; \
	else $(SUITE) absent node-types "$$why"; fi

.PHONY: check-scripts
check-scripts:
	@$(SUITE) run shellcheck --absent 2 -- bash -c 'found=$$(command -v shellcheck) || \
	  { scripts/servers $(LEASEHOLD_SERVERS) shellcheck && found=$(LEASEHOLD_SERVERS)/shellcheck/bin/shellcheck; } && \
	  { "$$found" --severity=warning $(SCRIPTS) || exit 1; }'
