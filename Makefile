# All of the project's commands. `make` lists them. `make demo` and `make test` do their own set-up,
# and need only Rust, Python, a C compiler and make.

# Reject a checkout path that make or the shell would split or expand, because `rm -rf` in a recipe
# could then delete the wrong directory.
UNSAFE_CHARS := & ; | < > ( ) [ ] { } ' " ` \ : * ? ! ^ $$ \#
ifneq ($(words $(CURDIR))$(strip $(foreach c,$(UNSAFE_CHARS),$(findstring $c,$(CURDIR)))),1)
$(error make can't handle "$(CURDIR)": move the checkout to a path without spaces and without $(UNSAFE_CHARS))
endif

SHELL := bash
.SHELLFLAGS := -euo pipefail -c
.DEFAULT_GOAL := help
.DELETE_ON_ERROR:
# Parallel cargo invocations would only block on the target directory's lock.
.NOTPARALLEL:

# All builds share one target directory, so that nothing is compiled twice.
export CARGO_TARGET_DIR := $(CURDIR)/target
# Ignore a Python that is too old, even if it was specified on the command line.
override PYTHON := $(shell PYTHON='$(PYTHON)' scripts/preflight --python)
# make does not export an overridden variable automatically.
export PYTHON
VENV := $(CURDIR)/.venv
# The cargo profile of the bindings' native modules. `dev` builds much faster and is meant for tests.
# Use `release` for production.
PROFILE ?= dev
NATIVE = $(CARGO_TARGET_DIR)/$(if $(filter dev,$(PROFILE)),debug,$(PROFILE))
# Builds and lints of the extension module must use the same Python, or cargo rebuilds pyo3 each time.
export PYO3_PYTHON := $(VENV)/bin/python
# Builds the extension module without linking libpython, as maturin does.
export PYO3_BUILD_EXTENSION_MODULE := 1
export VIRTUAL_ENV := $(VENV)
# The etcd client compiles its protocol definitions, so the feature is off for a plain `cargo build`.
export PROTOC := $(VENV)/bin/protoc
FEATURES := --features etcd
# maturin fails if both CONDA_PREFIX and VIRTUAL_ENV are set.
unexport CONDA_PREFIX
# This variable would move cargo's output to a directory where the recipes do not expect it.
unexport CARGO_BUILD_TARGET
# Recreate the virtual environment if it no longer works, for example because its Python was removed.
$(shell [ ! -e $(VENV)/ready ] || $(VENV)/bin/python -c 'import pip' >/dev/null 2>&1 || rm -f $(VENV)/ready)
export PIP_DISABLE_PIP_VERSION_CHECK := 1
# The executables that cross-language tests run.
export LEASEHOLD_PYTHON := $(VENV)/bin/python
export LEASEHOLD_CLI := $(CARGO_TARGET_DIR)/debug/leasehold
# Where `make servers` puts the servers that tests use.
export LEASEHOLD_SERVERS := $(CURDIR)/.cache/servers
# Toolchains and the browser.
TOOLS := $(CURDIR)/.cache/tools
# Where `make peers` puts the third-party lock libraries that tests use.
export LEASEHOLD_PEERS := $(CURDIR)/.cache/peers
# Keep Maven's and npm's downloads in .cache, because the home directory may be read-only.
MAVEN := bindings/kotlin/scripts/maven $(CURDIR)/.cache/maven
export npm_config_cache := $(CURDIR)/.cache/npm
# Tests must not use a store that is configured in the caller's environment.
unexport LEASEHOLD_URL
# The demo and scripts/suite parse program output, so it must not contain colour codes.
unexport FORCE_COLOR PY_COLORS CARGO_TERM_COLOR

SUITE := scripts/suite
# Cargo unifies features per invocation. All tests therefore select the whole workspace, so that no crate is
# built twice with different features.
CARGO_TEST := LEASEHOLD_PROGRAMS=$(CARGO_TARGET_DIR)/debug cargo test --workspace $(FEATURES) --no-fail-fast
CARGO_DOC := RUSTDOCFLAGS="-D warnings" cargo doc --workspace $(FEATURES) --no-deps --lib \
  $(addprefix --exclude leasehold-,python node uniffi wasm)
# Most tests wait more than they compute, so they use more workers than there are cores.
export RUST_TEST_THREADS ?= 4
PYTEST := $(VENV)/bin/python -m pytest --numprocesses 3 --dist worksteal
# Where the scenario runners record their results.
SCENARIO_RESULTS := $(CARGO_TARGET_DIR)/scenarios
SCRIPTS := docs/site/build scripts/apple scripts/fuzz scripts/mutants scripts/mutants-lock scripts/peers scripts/porcupine scripts/preflight scripts/servers scripts/suite scripts/wasm32 bindings/kotlin/scripts/maven bindings/kotlin/scripts/place bindings/swift/scripts/swift bindings/swift/scripts/xcframework node/scripts/fetch python/scripts/place .ci/run $(wildcard examples/*.sh testkit/contenders/*.sh)
SCRIPTS += packaging/common.sh $(filter-out %.txt %.json %.swift %/node_modules,$(wildcard packaging/*/*))

##@ Main targets

.PHONY: help
help: ## Show this list
	@awk 'BEGIN { FS = ":.*## " } \
	  /^##@/ { printf "\n%s\n", substr($$0, 5) } \
	  /^[a-z-]+:.*## / { printf "  make %-14s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)

.PHONY: demo
demo: build-demo ## Run the demo: all built languages contend for one lock; one holder is killed and one is paused
	@$(CARGO_TARGET_DIR)/debug/demo

.PHONY: demo-bank
demo-bank: preflight $(VENV)/ready ## Run bank transfers while workers are killed and paused, and verify the ledger (ARGS="--store redis")
	$(if $(filter redis --store=redis,$(ARGS)),@scripts/servers $(LEASEHOLD_SERVERS) redis || [ $$? = 2 ])
	$(CARGO_BUILD) -p leasehold-examples -p leasehold-python --lib --bin demo-bank
	@$(MAKE) --no-print-directory python CARGO_BUILD=true
	@$(NATIVE)/demo-bank $(ARGS)

.PHONY: demo-dashboard
demo-dashboard: preflight ## Run a small contended workload, and serve its dashboard (ARGS="--listen 127.0.0.1:8080")
	cargo build -p leasehold-cli -p leasehold-examples --bin leasehold --bin demo-dashboard
	@$(CARGO_TARGET_DIR)/debug/demo-dashboard $(ARGS)

.PHONY: demo-flash-sale
demo-flash-sale: PROFILE := release
demo-flash-sale: preflight ## Chart four designs of a flash sale, then kill and pause its workers (release build)
	@scripts/servers $(LEASEHOLD_SERVERS) redis
	cargo build --profile $(PROFILE) -p leasehold-examples --bin flash-sale
	@$(NATIVE)/flash-sale $(ARGS)

.PHONY: test-quick
test-quick: preflight $(VENV)/ready ## Run the unit, model and contract tests on the memory, SQLite and Redis stores
	@scripts/servers $(LEASEHOLD_SERVERS) redis || [ $$? = 2 ]
	cargo build --workspace $(FEATURES) --bins --tests
	$(CARGO_TEST) --quiet --lib --test api
	$(CARGO_TEST) --quiet --test contract -- $(QUICK_SKIPS)
# Skips the contract suite's other server variants and its real-time cases.
QUICK_SKIPS := $(addprefix --skip ,redis- redis6 redis8 valkey nolua etcd postgres mariadb mysql universal)

.PHONY: test
test: export SUITE_SUMMARY := test
test: preflight ## Build, test every store and language, run the demo, and print a summary of each suite
	@rm -rf $(SCENARIO_RESULTS)
	@$(SUITE) begin
	@code=0; $(MAKE) --no-print-directory -k servers peers test-build test-rust test-simulate test-porcupine test-bindings test-scenarios test-demo || code=$$?; \
	  $(SUITE) end $$code || code=$$?; exit $$code

.PHONY: test-integration
test-integration: export SUITE_SUMMARY := test-integration
test-integration: preflight ## Test with other systems: Prometheus, Alertmanager and a browser
	@$(SUITE) begin
	@code=0; $(MAKE) --no-print-directory -k test-samples test-docs test-ops test-frameworks-python test-dashboard test-frameworks-node test-frameworks-jvm || code=$$?; \
	  $(SUITE) end $$code || code=$$?; exit $$code

.PHONY: soak
soak: soak-rust soak-model soak-bindings soak-clusters soak-fuzz simulate mutants mutants-lock ## Run the long tests: full matrices, fuzzing, simulations and mutants (each part is also a target)

.PHONY: check
check: export SUITE_SUMMARY := check
check: preflight-check ## Check formatting, lints, types, documentation, licences, each cargo feature, WebAssembly and macOS
	@$(SUITE) begin
	@code=0; $(MAKE) --no-print-directory -k check-format check-lints check-features check-docs check-workflows \
	  check-wasm32 check-apple check-types check-frameworks-python check-node check-scripts check-licenses || code=$$?; \
	  $(SUITE) end $$code || code=$$?; exit $$code

.PHONY: fix
fix: preflight-check $(VENV)/ready ## Format the code and apply lint suggestions
	cargo fmt --all
	cargo clippy --workspace $(FEATURES) --all-targets --fix --allow-dirty --allow-staged
	cd python && $(VENV)/bin/ruff check --quiet --fix . && $(VENV)/bin/ruff format --quiet .
	@[ ! -e node/node_modules/ready ] || npm run --silent --prefix node fix

# The Rust targets to package for, and the packages: the names of the scripts in packaging/build and packaging/test.
TARGETS ?= $(shell rustc --print host-tuple | sed '/-gnu$$/{p;s/gnu$$/musl/;}')
PACKAGES ?= cli wheel sdist npm wasm jar swift crate

.PHONY: package
package: package-native package-assemble ## Build the release packages into dist (TARGETS="..." PACKAGES="wheel npm")

.PHONY: test-packages
test-packages: export SUITE_SUMMARY := test-packages
test-packages: .cache/packaging-test/ready packaging/test/node_modules/ready node/node_modules/ready ## Install each package from dist into an empty project, and test it there
	@[ -d dist ] || { echo "there are no packages to test: run \`make package\` first" >&2; exit 1; }
	@scripts/servers $(LEASEHOLD_SERVERS) redis
	$(if $(filter swift,$(PACKAGES)),@swift --version >/dev/null 2>&1 || scripts/servers $(TOOLS) swift)
	@$(SUITE) begin
	@code=0; for package in $(PACKAGES); do $(SUITE) run package-$$package -- packaging/test/$$package || code=$$?; done; \
	  $(SUITE) end $$code || code=$$?; exit $$code

.PHONY: bench
bench: PROFILE := release
bench: preflight servers peers $(VENV)/bench ## Compare each language with its usual library and with the raw protocol (release build)
	$(CARGO_BUILD) --workspace --lib --bin bench --bin leasehold-bindgen --bin leasehold-wasm-bindgen
	@$(MAKE) --no-print-directory python build-node build-kotlin build-wasm build-swift PROFILE=$(PROFILE) CARGO_BUILD=true
	$(NATIVE)/bench $(ARGS)

.PHONY: bench-chart
bench-chart: $(VENV)/bench ## Draw the benchmark's charts from the tables in bench/README.md
	$(VENV)/bin/python bench/chart.py

.PHONY: simulate
simulate: preflight ## Simulate 112,500 Redis fault schedules, to get 100,000 that count (ARGS="--schedules 1000")
	cargo run --release -p leasehold-testkit --bin simulate -- --schedules 112500 --jobs 2 $(ARGS)

.PHONY: soak-rust soak-model soak-bindings
soak-rust soak-model soak-bindings: export LEASEHOLD_SOAK := 1
soak-rust: servers peers test-build ## Run the Rust tests, except the model tests, with full matrices and iteration counts
	cargo build --release --workspace $(FEATURES) --bins
	LEASEHOLD_PROGRAMS=$(CARGO_TARGET_DIR)/release cargo test --release --workspace $(FEATURES) --no-fail-fast --test '*' -- --skip model:: $(ARGS)
	cargo test -p leasehold --features zookeeper-tls --test stores -- zookeeper::tls

soak-model: preflight $(VENV)/ready ## Check 20,000 random histories of each lock mode on each store (PROPTEST_CASES=2000)
	cargo test --release --workspace $(FEATURES) --test api -- --show-output model:: $(ARGS)

soak-bindings: test-bindings ## Test the bindings on every store

.PHONY: soak-clusters
soak-clusters: servers $(VENV)/ready ## Partition, pause and kill real clusters; needs root, iproute2 and nftables (ARGS="etcd sentinel")
	cargo build --release --workspace $(FEATURES) --bin cluster-faults
	$(CARGO_TARGET_DIR)/release/cluster-faults $(ARGS)

.PHONY: soak-fuzz
soak-fuzz: preflight ## Fuzz each parser for FUZZ_SECONDS, by default 120 (ARGS="url ticket")
	@$(SUITE) run fuzz -- scripts/fuzz $(ARGS)

.PHONY: stubs
stubs: preflight $(VENV)/ready ## Generate each language's records and message encoders from bindings/ffi
	cargo build --workspace $(FEATURES) --bin stubs
	$(CARGO_TARGET_DIR)/debug/stubs

.PHONY: docs
docs: docs-tools docs-rust build-node build-wasm build-kotlin build-swift ## Build the documentation site and the API references into target/site
	docs/site/build rust node wasm kotlin swift
	@echo "To read the site: $(PYTHON) -m http.server --bind 127.0.0.1 --directory $(CARGO_TARGET_DIR)/site"

.PHONY: clean
clean: ## Remove build output, downloads and the virtual environment
	rm -rf $(CARGO_TARGET_DIR) $(VENV) .cache dist packaging/test/node_modules
	find . -name __pycache__ -prune -exec rm -rf {} +
	rm -rf examples/frameworks/node/node_modules node/node_modules node/dist node/build node/binaries node/binaries.* node/LICENSE-*
	rm -rf bindings/kotlin/target bindings/kotlin/generated bindings/kotlin/generated.* bindings/kotlin/binaries bindings/kotlin/binaries.*
	rm -rf examples/frameworks/jvm/spring-boot/target
	git clean -dfqX bindings/wasm bindings/swift cli/tests/dashboard
	rm -rf docs/site/node_modules
	rm -rf python/.pytest_cache python/.mypy_cache python/python/leasehold/*.so examples/frameworks/python/django/db.sqlite3

##@ Individual steps

.PHONY: preflight preflight-check
preflight: ## List any missing build tools
	@scripts/preflight
preflight-check:
	@scripts/preflight --check

.PHONY: build
build: preflight $(VENV)/ready ## Build the Rust libraries, programs and tests (dev profile)
	cargo build --workspace $(FEATURES) --all-targets

# Builds only what the demo runs, in one invocation, so that a first run skips the test kit's dependencies.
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
	  echo "$(VENV) was not created by this Makefile and would be overwritten: move or remove it" >&2; exit 1; fi
	$(PYTHON) -m venv --clear --prompt leasehold $(VENV)
	$(VENV)/bin/python -m pip install --quiet --requirement python/requirements-dev.txt
	@touch $@

$(VENV)/bench: $(VENV)/ready bench/requirements.txt
	$(VENV)/bin/python -m pip install --quiet --requirement bench/requirements.txt
	@touch $@

.PHONY: docs-tools docs-rust
docs-tools: preflight .cache/site/ready docs/site/node_modules/ready
docs-rust: preflight $(VENV)/ready ## Build only the Rust API reference, into target/doc
	$(CARGO_DOC)

.cache/site/ready: docs/site/requirements.txt
	$(PYTHON) -m venv --clear $(@D)
	$(@D)/bin/python -m pip install --quiet --no-compile --requirement $<
	@touch $@

# Skips the package, with a message, if Node is missing or npm cannot download the dependencies.
.PHONY: build-node
build-node: preflight $(VENV)/ready node/node_modules/ready ## Build the Node package and its native module, if Node is installed
	@if scripts/preflight --node && [ -e node/node_modules/ready ]; then \
	  $(CARGO_BUILD) -p leasehold-node && node node/scripts/place.mjs $(NATIVE) && \
	  npm run --silent --prefix node build; \
	fi

# The target file is not created if npm cannot download the dependencies.
%/node_modules/ready: %/package-lock.json
	@! scripts/preflight --node >/dev/null || node/scripts/fetch $*

# A command that fails and prints the reason if the Node package was skipped.
NODE_BUILT := scripts/preflight --node && { [ -e node/node_modules/ready ] || \
  { echo "npm could not download the dependencies of the Node package"; false; }; }
NODE_BUILT_QUIETLY := { $(NODE_BUILT); } >/dev/null

# Skips the package, with a message, if Java or Maven is missing or Maven cannot download the dependencies.
.PHONY: kotlin build-kotlin
kotlin: build-kotlin test-kotlin ## Build and test the Kotlin package, if Java and Maven are installed
build-kotlin: preflight $(VENV)/ready
	@if scripts/preflight --kotlin; then \
	  $(CARGO_BUILD) -p leasehold-uniffi -p leasehold-bindgen && \
	  bindings/kotlin/scripts/place $(NATIVE) && \
	  { $(MAVEN) --quiet install dependency:build-classpath -DskipTests \
	    -DincludeScope=runtime -Dmdep.outputFile=target/classpath || [ $$? = 2 ]; }; \
	fi

# The next two targets download their toolchains into the cache. If a toolchain is unavailable, the
# package is skipped and the reason is written to $(SKIPPED)/NAME.
SKIPPED := $(CARGO_TARGET_DIR)/skipped

.PHONY: build-wasm
build-wasm: preflight $(VENV)/ready bindings/wasm/node_modules/ready ## Build the WebAssembly package
	@mkdir -p $(SKIPPED); rm -f $(SKIPPED)/wasm; \
	if [ ! -e bindings/wasm/node_modules/ready ]; then echo "Node or the npm dependencies are missing" >$(SKIPPED)/wasm; \
	elif ! reason=$$(scripts/wasm32 --fetch); then echo "$$reason" >$(SKIPPED)/wasm; \
	else \
	  scripts/wasm32 build --profile wasm -p leasehold-wasm; \
	  $(filter-out $(FEATURES),$(CARGO_BUILD)) -p leasehold-wasm-bindgen; \
	  node bindings/wasm/scripts/build.mjs $(NATIVE)/leasehold-wasm-bindgen \
	    $(CARGO_TARGET_DIR)/wasm/wasm32-unknown-unknown/wasm/leasehold_wasm.wasm; \
	fi

.PHONY: build-swift
build-swift: preflight $(VENV)/ready ## Build the Swift package
	@mkdir -p $(SKIPPED); rm -f $(SKIPPED)/swift; \
	if ! swift --version 2>&1 | grep -qE 'Swift version ([6-9]|[1-9][0-9])\.' && \
	  ! reason=$$(scripts/servers $(TOOLS) swift 2>&1); then echo "$${reason##*$$'\n'}" >$(SKIPPED)/swift; \
	else \
	  $(CARGO_BUILD) -p leasehold-uniffi -p leasehold-bindgen; \
	  bindings/swift/scripts/swift build $(NATIVE) $(notdir $(NATIVE)); \
	fi

# The two halves of `make package`. A release runs the first on a machine for each target, and the second once.
.PHONY: package-native package-assemble
package-native: preflight .cache/packaging/ready
	packaging/build/native $(TARGETS)
package-assemble: .cache/packaging/ready node/node_modules/ready $(if $(filter wasm,$(PACKAGES)),build-wasm)
	@for package in $(PACKAGES); do echo "== $$package"; packaging/build/$$package $(TARGETS); done
	@wc -c dist/*/* | awk '$$2 != "total" { printf "%6.1f MB  %s\n", $$1 / 1e6, $$2 }'

.cache/packaging/ready: packaging/build/requirements.txt
.cache/packaging-test/ready: packaging/test/requirements.txt
.cache/packaging/ready .cache/packaging-test/ready:
	$(PYTHON) -m venv --clear $(@D)
	$(@D)/bin/python -m pip install --quiet --no-compile --requirement $<
	@touch $@

# The suites of `make test` and the steps of `make check`. Each is one row of the final summary.

# If a server is unavailable, its tests are ignored, unless REQUIRE lists it.
SERVERS := redis valkey redis6 redis8 valkey9 twemproxy etcd zookeeper postgresql pgbouncer mariadb mysql
.PHONY: servers
servers: ## Download the servers that tests run against
	@code=0; for server in $(SERVERS); do \
	  $(SUITE) run $$server --absent 2 -- scripts/servers $(LEASEHOLD_SERVERS) $$server || code=$$?; \
	done; exit $$code

.PHONY: peers
peers: ## Download and build the third-party lock libraries for the interoperability tests
	@$(SUITE) run peers --absent 2 -- scripts/peers $(LEASEHOLD_PEERS) python node go rust jvm

.PHONY: test-build
test-build: preflight $(VENV)/ready
	@$(SUITE) run build -- $(MAKE) --no-print-directory build python build-node build-kotlin build-wasm build-swift \
	  CARGO_BUILD=true

.PHONY: test-rust
test-rust: servers peers test-build ## Test the Rust crates, the CLI and the examples
	@rm -rf $(CARGO_TARGET_DIR)/histories
	@$(SUITE) run rust -- env $(CARGO_TEST) -- --show-output

# A short version of `make simulate`, with a fixed seed.
.PHONY: test-simulate
test-simulate: test-build
	@$(SUITE) run simulate -- $(CARGO_TARGET_DIR)/debug/simulate --schedules 2000 --seconds 20 --seed 1 --jobs 2

# Checks the histories that the Rust tests record.
.PHONY: test-porcupine
test-porcupine: test-rust
	@$(SUITE) run porcupine --absent 2 -- scripts/porcupine .cache/porcupine $(CARGO_TARGET_DIR)/histories

.PHONY: test-python
test-python: servers test-build ## Test the Python package
	@rm -f $(SCENARIO_RESULTS)/python.tsv
	@$(SUITE) run python -- $(PYTEST) python

.PHONY: test-node
test-node: servers test-build ## Test the Node package
	@rm -f $(SCENARIO_RESULTS)/node.tsv
	@if reason=$$($(NODE_BUILT)); then \
	  $(SUITE) run node -- npm test --silent --prefix node; \
	else $(SUITE) absent node "$$reason"; fi

.PHONY: test-kotlin
test-kotlin: servers test-build ## Test the Kotlin package
	@if reason=$$(scripts/preflight --kotlin); then \
	  $(SUITE) run kotlin --absent 2 -- $(MAVEN) surefire:test; \
	else $(SUITE) absent kotlin "$$reason"; fi

.PHONY: test-wasm
test-wasm: servers test-build ## Test the WebAssembly package in Node, workerd and Chromium
	@rm -f $(SCENARIO_RESULTS)/wasm*.tsv
	@if [ -e $(SKIPPED)/wasm ]; then $(SUITE) absent wasm "$$(cat $(SKIPPED)/wasm)"; else \
	  command -v chromium >/dev/null || $(SUITE) run chromium --absent 2 -- scripts/servers $(TOOLS) chromium; \
	  PATH=$$PATH:$(TOOLS)/chromium/bin $(SUITE) run wasm -- npm test --silent --prefix bindings/wasm; \
	fi

.PHONY: test-dashboard
test-dashboard: build cli/tests/dashboard/node_modules/ready ## Test the dashboard in Chromium
	@if [ ! -e cli/tests/dashboard/node_modules/ready ]; then $(SUITE) absent dashboard "Node or the npm dependencies are missing"; else \
	  for server in redis prometheus; do $(SUITE) run $$server --absent 2 -- scripts/servers $(LEASEHOLD_SERVERS) $$server; done; \
	  command -v chromium >/dev/null || $(SUITE) run chromium --absent 2 -- scripts/servers $(TOOLS) chromium; \
	  PATH=$$PATH:$(TOOLS)/chromium/bin $(SUITE) run dashboard --absent 2 -- npm test --silent --prefix cli/tests/dashboard; \
	fi

.PHONY: test-frameworks-node
test-frameworks-node: test-build examples/frameworks/node/node_modules/ready ## Test the Express and BullMQ examples
	@if [ ! -e examples/frameworks/node/node_modules/ready ]; then $(SUITE) absent frameworks-node "Node or the npm dependencies are missing"; \
	elif reason=$$({ $(NODE_BUILT); } && scripts/servers $(LEASEHOLD_SERVERS) redis 2>&1); then \
	  ln -sfn ../../../../node examples/frameworks/node/node_modules/leasehold; \
	  $(SUITE) run frameworks-node -- npm test --silent --prefix examples/frameworks/node; \
	else $(SUITE) absent frameworks-node "$${reason##*$$'\n'}"; fi

.PHONY: test-frameworks-jvm
test-frameworks-jvm: test-build ## Test the Spring Boot example
	@if reason=$$(scripts/preflight --kotlin && scripts/servers $(LEASEHOLD_SERVERS) redis 2>&1); then \
	  MAVEN_PROJECT=examples/frameworks/jvm/spring-boot $(SUITE) run frameworks-jvm --absent 2 -- $(MAVEN) verify; \
	else $(SUITE) absent frameworks-jvm "$${reason##*$$'\n'}"; fi

.PHONY: test-swift
test-swift: servers test-build ## Test the Swift package
	@if [ -e $(SKIPPED)/swift ]; then $(SUITE) absent swift "$$(cat $(SKIPPED)/swift)"; else \
	  $(SUITE) run swift -- bindings/swift/scripts/swift test; \
	fi

# The suites run in parallel because they mostly wait. Their output is buffered so that it does not
# interleave. This uses xargs because jobs started with the shell's `&` ignore Ctrl-C.
BINDINGS := python node kotlin wasm swift
.PHONY: test-bindings
test-bindings: servers test-build
	@echo "== in parallel: $(BINDINGS)"; logs=$(CARGO_TARGET_DIR)/suites code=0; \
	printf '%s\n' $(BINDINGS) | xargs -P 3 -I BINDING $(SHELL) -c \
	  "$(MAKE) --no-print-directory -o servers -o test-build test-BINDING >$$logs/BINDING.out 2>&1" || code=1; \
	cat $(patsubst %,$$logs/%.out,$(BINDINGS)); exit $$code

# Compares FEATURES.md with the results of the other suites, so it must run after them.
.PHONY: test-scenarios
test-scenarios:
	@$(SUITE) run scenarios --absent 2 -- $(PYTHON) scripts/scenarios check $(SCENARIO_RESULTS)

.PHONY: scenarios
scenarios: servers test-build ## Run the scenarios in all languages, and update the tables in FEATURES.md
	rm -rf $(SCENARIO_RESULTS)
	$(CARGO_TEST) --test contract --test scenarios
	$(PYTEST) --quiet python/tests/test_scenarios.py
	npm test --silent --prefix node scenarios
	npm test --silent --prefix bindings/wasm scenarios
	bindings/swift/scripts/swift test Scenario
	$(MAVEN) surefire:test -Dtest=ScenariosTest
	$(PYTHON) scripts/scenarios write $(SCENARIO_RESULTS)

.PHONY: test-ops
test-ops: test-build
	@if reason=$$({ $(NODE_BUILT); } && scripts/servers $(LEASEHOLD_SERVERS) prometheus alertmanager 2>&1); then \
	  $(SUITE) run ops -- $(VENV)/bin/python -m pytest -p no:cacheprovider ops/tests; \
	else $(SUITE) absent ops "$${reason##*$$'\n'}"; fi

.PHONY: test-samples
test-samples: peers test-build ## Run the code samples under docs/ (ARGS="-k 'tutorial and python'")
	@scripts/servers $(LEASEHOLD_SERVERS) redis
	@$(SUITE) run samples -- $(VENV)/bin/python -m pytest -p no:cacheprovider --numprocesses 2 docs/tests $(ARGS)

# The frameworks have their own environment, so that the package is tested and checked without them.
FRAMEWORKS_VENV := $(CURDIR)/.cache/frameworks-python
$(FRAMEWORKS_VENV)/ready: examples/frameworks/python/requirements.txt $(VENV)/ready
	$(PYTHON) -m venv --clear $(FRAMEWORKS_VENV)
	$(FRAMEWORKS_VENV)/bin/python -m pip install --quiet --requirement $<
	echo $(CURDIR)/python/python >"$$(echo $(FRAMEWORKS_VENV)/lib/*/site-packages)/leasehold.pth"
	@touch $@

.PHONY: test-frameworks-python
test-frameworks-python: test-build $(FRAMEWORKS_VENV)/ready ## Test the FastAPI, Django, Celery and APScheduler examples
	@if reason=$$(scripts/servers $(LEASEHOLD_SERVERS) redis 2>&1); then \
	  $(SUITE) run frameworks-python -- $(FRAMEWORKS_VENV)/bin/python -m pytest -p no:cacheprovider \
	    --numprocesses 3 --dist worksteal examples/frameworks/python/tests $(ARGS); \
	else $(SUITE) absent frameworks-python "$${reason##*$$'\n'}"; fi

.PHONY: check-frameworks-python
check-frameworks-python: $(FRAMEWORKS_VENV)/ready
	@$(SUITE) run frameworks-python-types -- bash -c 'cd examples/frameworks/python && \
	  $(VENV)/bin/ruff check --no-cache . && $(VENV)/bin/ruff format --no-cache --check . && \
	  for project in */; do (cd $$project && $(FRAMEWORKS_VENV)/bin/python -m mypy --config-file ../mypy.ini \
	    --cache-dir $(FRAMEWORKS_VENV)/mypy .) || exit; done'

# Leaves out the Kotlin reference, because Dokka needs about a minute.
.PHONY: test-docs
test-docs: test-build docs-tools docs-rust ## Build the documentation site, and check its links
	@$(SUITE) run site -- bash -c '$(VENV)/bin/python -m pytest --quiet -p no:cacheprovider docs/site && \
	  docs/site/build rust node wasm swift'

.PHONY: test-demo
test-demo: test-build
	@$(SUITE) run demo -- $(CARGO_TARGET_DIR)/debug/demo

.PHONY: mutants
mutants: servers ## Inject known bugs of other lock libraries, one at a time, and check that tests detect each
	@$(SUITE) run mutants -- scripts/mutants $(ARGS)

.PHONY: mutants-lock
mutants-lock: preflight ## Mutation-test the lock state machine with cargo-mutants (ARGS="--re 'in admits'")
	@$(SUITE) run mutants-lock --absent 2 -- scripts/mutants-lock $(ARGS)

.PHONY: check-format
check-format: preflight-check
	@$(SUITE) run format -- cargo fmt --all --check

.PHONY: check-lints
check-lints: preflight-check $(VENV)/ready
	@$(SUITE) run lints -- cargo clippy --workspace $(FEATURES) --all-targets -- -D warnings

.PHONY: check-features
check-features: preflight-check $(VENV)/ready
	@$(SUITE) run features -- bash -c 'for feature in native sqlite redis etcd zookeeper postgres mysql manager opentelemetry; do (set -x; \
	  cargo clippy -p leasehold --lib --no-default-features --features $$feature -- -D warnings) || exit; done; \
	  for feature in "" serve top; do (set -x; \
	  cargo clippy -p leasehold-cli --no-default-features --features "$$feature" -- -D warnings) || exit; done'

.PHONY: check-docs
check-docs: preflight-check $(VENV)/ready
	@$(SUITE) run docs -- env $(CARGO_DOC)

.PHONY: check-wasm32
check-wasm32: preflight-check
	@$(SUITE) run wasm32 --absent 2 -- scripts/wasm32 clippy -p leasehold-wasm -- -D warnings

# No macOS Python is available, so pyo3 is configured for the oldest supported version.
.PHONY: check-apple
check-apple: preflight-check
	@env -u PYO3_PYTHON PYO3_NO_PYTHON=1 $(SUITE) run apple --absent 2 -- scripts/apple \
	  -p leasehold-cli -p leasehold-python -p leasehold-node -p leasehold-uniffi

.PHONY: check-types
check-types: preflight-check python
	@$(SUITE) run types -- bash -c 'cd python && $(VENV)/bin/python -m mypy --strict . && \
	  $(VENV)/bin/ruff check . && $(VENV)/bin/ruff format --check . && \
	  $(VENV)/bin/python -m mypy.stubtest leasehold && cd .. && $(VENV)/bin/python -m mypy --strict --exclude frameworks examples && \
	  $(VENV)/bin/python -m mypy --strict scripts/scenarios && $(VENV)/bin/python -m mypy --strict docs/site ops/tests && $(VENV)/bin/python -m mypy --strict docs/tests && \
	  $(VENV)/bin/ruff check --config python/pyproject.toml scripts/scenarios docs/site docs/tests ops/tests'

.PHONY: check-node
check-node: preflight-check build-node
	@if reason=$$($(NODE_BUILT)); then \
	  $(SUITE) run node-types -- npm run --silent --prefix node check; \
	else $(SUITE) absent node-types "$$reason"; fi

# cargo-deny reports failed checks as bits of its exit status, so 2 would look like a missing tool.
.PHONY: check-licenses
check-licenses: ## Check the licences and sources of the Rust dependencies against deny.toml
	@$(SUITE) run licenses --absent 2 -- bash -c 'scripts/servers $(TOOLS) cargo-deny && \
	  { $(TOOLS)/cargo-deny/bin/cargo-deny --locked check licenses bans sources || exit 1; }'

.PHONY: check-workflows
check-workflows:
	@$(SUITE) run actionlint --absent 2 -- bash -c 'PATH+=:$(LEASEHOLD_SERVERS)/actionlint/bin:$(LEASEHOLD_SERVERS)/shellcheck/bin; \
	  for tool in actionlint shellcheck; do command -v $$tool >/dev/null || scripts/servers $(LEASEHOLD_SERVERS) $$tool || exit; done; \
	  actionlint .github/workflows/*.yml || exit 1'

.PHONY: check-scripts
check-scripts:
	@$(SUITE) run shellcheck --absent 2 -- bash -c 'found=$$(command -v shellcheck) || \
	  { scripts/servers $(LEASEHOLD_SERVERS) shellcheck && found=$(LEASEHOLD_SERVERS)/shellcheck/bin/shellcheck; } && \
	  { "$$found" --severity=warning $(SCRIPTS) || exit 1; }'
