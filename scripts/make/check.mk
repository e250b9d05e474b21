##@ Steps of `make check`

# The first list keeps cargo busy, and the second downloads and runs the other tools.
CARGO_CHECKS := check-format check-lints check-docs check-wasm32
OTHER_CHECKS := check-mutants check-scripts check-workflows check-tooling check-licenses check-python check-frameworks-python check-node \
  check-go
# Each of these checks most dependencies again, so `make test-extra` runs them instead of `make check`.
EXTRA_CHECKS := check-features check-windows check-apple
.PHONY: checks preflight-check $(CARGO_CHECKS) $(OTHER_CHECKS) $(EXTRA_CHECKS) check-stubs
checks: $(VENV)/ready
	@code=0; $(call together,$(CARGO_CHECKS),$(OTHER_CHECKS)) || code=$$?; $(SUBMAKE) check-stubs; exit $$code

preflight-check:
	@scripts/preflight --check

check-format: preflight-check ## Check the formatting of the Rust code
	@$(SUITE) run format -- cargo fmt --all --check

# `--all-targets` would check each program a second time, as a test.
CLIPPY_TARGETS := --lib --bins --tests
check-lints: preflight-check $(VENV)/ready ## Run Clippy
	@$(SUITE) run lints -- cargo clippy $(WORKSPACE) $(CLIPPY_TARGETS) -- -D warnings

check-docs: preflight-check $(VENV)/ready ## Check the Rust documentation, and compare the API with core/public-api.txt
	@$(SUITE) run docs -- $(CARGO_DOC)
	@$(SUITE) run public-api -- bash -ec '$(PUBLIC_API) | diff -u core/public-api.txt - || \
	  { echo "the API has changed: if that is intended, run make public-api"; exit 1; }'

PUBLIC_API := $(PYTHON) scripts/public-api $(CARGO_TARGET_DIR)/doc/leasehold
.PHONY: public-api
public-api: docs-rust ## Update core/public-api.txt
	$(PUBLIC_API) >core/public-api.txt

# $(call clippy_each,PACKAGE,FEATURES) is a script that runs Clippy with each feature alone.
clippy_each = for feature in $2; do \
  cargo clippy -p $1 --no-default-features --features "$$feature" -- -D warnings; done

STORE_FEATURES := sqlite redis postgres mysql etcd zookeeper kubernetes s3 dynamodb
check-features: preflight-check $(VENV)/ready ## Run Clippy on the README's example with each store alone, and on the basic build
	@$(SUITE) run features -- bash -exc '$(call clippy_each,leasehold-one-store,$(addprefix leasehold/,$(STORE_FEATURES))); \
	  cargo clippy $(BASIC_WORKSPACE) $(CLIPPY_TARGETS) -- -D warnings'

check-wasm32: preflight-check ## Run Clippy for WebAssembly
	@$(SUITE) run wasm32 --needs '$(TOOLCHAIN) rust $(WASM_TARGET)' -- \
	  cargo clippy --target $(WASM_TARGET) -p leasehold-wasm -- -D warnings

# $(call check_target,SUITE,TARGET,PACKAGES) runs Clippy for another platform. Nothing is linked, so `true`
# replaces the C tools, and pyo3 needs no Python.
check_target = $(SUITE) run $1 --needs '$(TOOLCHAIN) rust $2' -- \
  env -u PYO3_PYTHON PYO3_NO_PYTHON=1 SDKROOT=$(CURDIR) LIBNODE_PATH=$(CURDIR)/packaging/build/libnode \
  $(addsuffix _$(subst -,_,$2)=true,CC CXX AR RANLIB) \
  cargo clippy --target $2 $(addprefix -p leasehold-,$3) -- -D warnings

check-windows: preflight-check ## Type-check for Windows
	@$(call check_target,windows,x86_64-pc-windows-gnu,cli python node uniffi c)

check-apple: preflight-check ## Type-check for macOS
	@$(call check_target,apple,aarch64-apple-darwin,cli python node uniffi c)

# `make test-platforms` runs this.
.PHONY: check-mobile
check-mobile: preflight-check ## Type-check for Android and iOS (not part of `make check`)
	@$(call check_target,android,aarch64-linux-android,uniffi)
	@$(call check_target,ios,aarch64-apple-ios,uniffi)

WITH_VENV := PATH=$(VENV)/bin:$$PATH
check-python: $(VENV)/for-check ## Check the types, lints and formatting of the Python code
	@$(WITH_VENV) MYPYPATH=$(CURDIR)/python/python $(SUITE) run python-types -- bash -exc ' \
	  mypy --strict --exclude frameworks examples; \
	  mypy --strict scripts/public-api; \
	  mypy --strict scripts/version; \
	  mypy --strict packaging/notices; \
	  mypy --strict docs/site ops/tests scripts/tests; \
	  mypy --strict docs/tests; \
	  ruff check --config python/pyproject.toml scripts/{public-api,version,tests} packaging/notices \
	    docs/site docs/tests ops/tests; \
	  cd python; mypy --strict .; mypy --strict --platform win32 --no-warn-unreachable python; \
	  ruff check .; ruff format --check .'

# `make test TEST_BUILD=full` reuses this build.
check-stubs: preflight $(VENV)/for-check ## Compare the Python package with its type annotations
	@$(WITH_VENV) $(SUITE) run python-stubs -- bash -exc ' \
	  cargo build $(WORKSPACE) --lib --examples; \
	  python/scripts/place $(PROGRAMS) $(VENV); \
	  cd python; stubtest leasehold'

check-frameworks-python: $(VENV)/for-check $(FRAMEWORKS_VENV)/ready ## Check the Python framework examples
	@$(WITH_VENV) $(SUITE) run frameworks-python-types -- bash -exc ' \
	  cd $(FRAMEWORKS)/python; ruff check --no-cache .; ruff format --no-cache --check .; \
	  for project in */; do \
	    (cd $$project; $(FRAMEWORKS_VENV)/bin/mypy --config-file ../mypy.ini --cache-dir $(FRAMEWORKS_VENV)/mypy .); \
	  done'

# The tests import the package by its name, so its declarations must be built first.
check-node: node/node_modules/ready ## Check the types and formatting of the TypeScript and JavaScript code
	@$(SUITE) run node-types --needs '$(TOOLCHAIN) node node' -- bash -exc ' \
	  npm run --silent --prefix node build; \
	  npm run --silent --prefix node check'

check-go: ## Check the formatting and the lints of the Go code
	@$(SUITE) run go-lints --needs '$(TOOLCHAIN) go' -- $(GO) check

check-licenses: ## Check the licences and sources of the Rust dependencies against deny.toml
	@$(SUITE) run licenses --needs '$(FETCH_TOOL) cargo-deny' -- \
	  $(TOOLS)/cargo-deny/bin/cargo-deny --locked check licenses bans sources

check-mutants: ## Check that the planted bugs in testkit/mutants still apply to the code
	@$(SUITE) run mutant-patches -- scripts/mutants --check

check-tooling: $(VENV)/for-test ## Check that all files have one version, and test the build and release scripts
	@$(SUITE) run tooling -- $(PYTEST) --quiet scripts/tests

# actionlint also runs shellcheck, on the workflows' scripts.
WITH_LINTERS := PATH=$$PATH:$(TOOLS)/shellcheck/bin:$(TOOLS)/actionlint/bin
need_linter = command -v $1 || $(FETCH_TOOL) $1
check-workflows: ## Check the GitHub workflows
	@$(WITH_LINTERS) $(SUITE) run actionlint --needs '$(call need_linter,actionlint)' -- actionlint .github/workflows/*.yml

SCRIPT_DIRS := .ci scripts docs/site packaging packaging/build packaging/test examples testkit/contenders \
  $(addsuffix /scripts,python node bindings/kotlin bindings/swift bindings/go) bindings/c/tests
SCRIPTS = $(shell grep -lsE '^(.!.*[ /](ba)?sh$$|. shellcheck shell=)' $(wildcard $(addsuffix /*,$(SCRIPT_DIRS))))
check-scripts: ## Check the shell scripts
	@$(WITH_LINTERS) $(SUITE) run shellcheck --needs '$(call need_linter,shellcheck)' -- shellcheck --severity=warning $(SCRIPTS)

.PHONY: fix-rust fix-python fix-node fix-go
fix-rust: preflight-check $(VENV)/ready
	cargo fmt --all
	cargo clippy $(WORKSPACE) $(CLIPPY_TARGETS) --fix --allow-dirty --allow-staged

fix-python: $(VENV)/for-check
	cd python && $(VENV)/bin/ruff check --quiet --fix . && $(VENV)/bin/ruff format --quiet .

fix-node: node/node_modules/ready
	@if $(TOOLCHAIN) node node; then npm run --silent --prefix node fix; fi

fix-go:
	@if $(TOOLCHAIN) go; then $(GO) format; fi
