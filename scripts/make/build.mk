##@ Building

.PHONY: preflight
preflight: ## List any missing build tools
	@scripts/preflight

# Recreate the virtual environment if it no longer works, for example because its Python was removed.
$(shell [ ! -e $(VENV)/ready ] || $(VENV)/bin/python -c 'import pip' >/dev/null 2>&1 || rm -f $(VENV)/ready)

$(VENV)/ready: python/requirements/build.txt
	@scripts/preflight
	@if [ ! -e $@ ] && [ -e $(VENV)/pyvenv.cfg ] && ! grep -q "^prompt = 'leasehold'" $(VENV)/pyvenv.cfg; then \
	  echo "$(VENV) was not created by this Makefile and would be overwritten: move or remove it" >&2; exit 1; fi
	$(PYTHON) -m venv --clear --prompt leasehold $(VENV)
	$(VENV)/bin/python -m pip install --quiet --requirement $<
	@touch $@

# Each of these adds packages to the virtual environment.
$(VENV)/for-test: python/requirements/test.txt $(VENV)/ready
$(VENV)/for-check: python/requirements/check.txt $(VENV)/for-test
$(VENV)/for-bench: bench/requirements.txt $(VENV)/ready
$(VENV)/for-test $(VENV)/for-check $(VENV)/for-bench:
	$(VENV)/bin/python -m pip install --quiet --requirement $(filter %.txt,$^)
	@touch $@

# The recipe of a separate virtual environment, whose first prerequisite lists its packages.
define create_venv
$(PYTHON) -m venv --clear $(@D)
$(@D)/bin/python -m pip install --quiet --no-compile --requirement $<
endef

# The file is not created if Node is missing, or if npm cannot download the dependencies.
%/node_modules/ready: %/package-lock.json
	@! $(TOOLCHAIN) node >/dev/null || node/scripts/fetch $*

# `--all-targets` would also link an empty test binary for each program, and build the code generators.
# `--tests` builds only the programs of packages that have integration tests, so `oracle-step` is named.
.PHONY: build build-rust
build: build-rust place-python place-node ## Build the Rust libraries, programs and tests, and the Python and Node packages
build-rust: preflight $(VENV)/ready
	@$(SUITE) run build -- cargo build $(TESTED) --lib --tests --bin oracle-step

# The test kit is left out. It is a development dependency, so `--examples` still selects the features of
# the tests, which then reuse all of this build.
DEMO_PACKAGES := $(TESTED) --exclude leasehold-testkit
DEMO_TARGETS := --lib --examples $(addprefix --bin ,leasehold demo demo-contender oracle-step)
.PHONY: build-demo compile-demo
build-demo: preflight $(VENV)/ready ## Build only what the demo runs: the command, and the Python, Node and Go packages
	@$(call together,compile-demo,node/node_modules/ready)
	@$(SUBMAKE) place-python place-node place-go PROFILE=dev
compile-demo:
	cargo build $(DEMO_PACKAGES) $(DEMO_TARGETS)

.PHONY: build-languages compile-languages
build-languages: compile-languages place-python place-node place-kotlin place-wasm place-swift place-go ## Build every package whose tools are available
compile-languages: preflight $(VENV)/ready
	cargo build $(WORKSPACE) --lib --examples $(addprefix --bin ,leasehold-bindgen leasehold-wasm-bindgen rust-peer)

.PHONY: stubs
stubs: preflight $(VENV)/ready ## Generate each language's records and message encoders from bindings/ffi, and the C header
	cargo build $(WORKSPACE) --examples --bin stubs
	$(PROGRAMS)/stubs
	LEASEHOLD_WRITE_HEADER=1 cargo test $(WORKSPACE) --test header

# The next targets build one package, and fail if its tools are missing.

# The cargo profile of the native modules. `dev` builds much faster. Use `release` for production.
PROFILE ?= dev
NATIVE = $(CARGO_TARGET_DIR)/$(if $(filter dev,$(PROFILE)),debug,$(PROFILE))
CARGO_BUILD = cargo build --profile $(PROFILE)

.PHONY: python build-node build-kotlin build-wasm build-swift build-c build-go
python: preflight $(VENV)/ready ## Build the Python package into the virtual environment (PROFILE=release)
	$(CARGO_BUILD) $(FEATURES) -p leasehold-python
	@$(SUBMAKE) place-python

build-node: preflight $(VENV)/ready node/node_modules/ready ## Build the Node package
	@$(TOOLCHAIN) node node
	$(CARGO_BUILD) $(FEATURES) -p leasehold-node
	@$(SUBMAKE) place-node

build-kotlin: preflight $(VENV)/ready ## Build the Kotlin package
	@$(TOOLCHAIN) kotlin
	$(CARGO_BUILD) $(FEATURES) -p leasehold-uniffi -p leasehold-bindgen
	@$(SUBMAKE) place-kotlin

build-wasm: preflight bindings/wasm/node_modules/ready ## Build the WebAssembly package
	@$(TOOLCHAIN) wasm
	$(CARGO_BUILD) -p leasehold-wasm-bindgen
	@$(SUBMAKE) place-wasm WASM_PROFILE=wasm

build-swift: preflight $(VENV)/ready ## Build the Swift package
	@$(TOOLCHAIN) swift
	$(CARGO_BUILD) $(FEATURES) -p leasehold-uniffi -p leasehold-bindgen
	@$(SUBMAKE) place-swift

build-c: preflight $(VENV)/ready ## Build the shared and the static C library
	$(CARGO_BUILD) $(FEATURES) -p leasehold-c

build-go: ## Build the Go package
	@$(TOOLCHAIN) go
	@$(SUBMAKE) build-c place-go

# The next targets make a package from what cargo has put into $(NATIVE). If the package's tools are
# missing, they print the reason and skip it.

.PHONY: place-python place-node place-kotlin place-wasm place-swift place-go
place-python:
	@python/scripts/place $(NATIVE) $(VENV)

place-node: node/node_modules/ready
	@if $(TOOLCHAIN) node node; then \
	  node node/scripts/place.mjs $(NATIVE); \
	  npm run --silent --prefix node build; \
	fi

# Maven's wrapper exits with 2 if it cannot download a dependency.
place-kotlin:
	@if $(TOOLCHAIN) kotlin; then \
	  bindings/kotlin/scripts/place $(NATIVE); \
	  $(MAVEN) --quiet install dependency:build-classpath -DskipTests \
	    -DincludeScope=runtime -Dmdep.outputFile=target/classpath || [ $$? = 2 ]; \
	fi

WASM_TARGET := wasm32-unknown-unknown
# Fully optimizing the module takes minutes, so only `make test-extra` tests that one. Without any
# optimization, the module is too large for Chromium.
WASM_PROFILE ?= dev
place-wasm: bindings/wasm/node_modules/ready
	@if $(TOOLCHAIN) wasm; then \
	  cargo build --target $(WASM_TARGET) --profile $(WASM_PROFILE) --config profile.dev.opt-level=1 -p leasehold-wasm; \
	  node bindings/wasm/scripts/build.mjs $(NATIVE)/leasehold-wasm-bindgen \
	    $(CARGO_TARGET_DIR)/$(WASM_TARGET)/$(WASM_PROFILE:dev=debug)/leasehold_wasm.wasm; \
	fi

place-swift:
	@if $(TOOLCHAIN) swift; then bindings/swift/scripts/swift build $(NATIVE) $(if $(filter dev,$(PROFILE)),debug,release); fi

place-go:
	@if $(TOOLCHAIN) go; then $(GO) build $(NATIVE); fi
