##@ Documentation

CARGO_DOC := env RUSTDOCFLAGS=-Dwarnings cargo doc $(WORKSPACE) --no-deps --lib --examples \
  $(addprefix --exclude leasehold-,python node uniffi c wasm)
SITE_TOOLS := .cache/site/ready docs/site/node_modules/ready

.cache/site/ready: docs/site/requirements.txt
	$(create_venv)
	@touch $@

.PHONY: docs-rust build-site test-docs
docs-rust: preflight $(VENV)/ready ## Build only the Rust API reference, into target/doc
	$(CARGO_DOC)

build-site: preflight $(SITE_TOOLS) docs-rust build-languages
	docs/site/build rust node wasm kotlin swift
	@echo "To read the site: $(PYTHON) -m http.server --bind 127.0.0.1 --directory $(CARGO_TARGET_DIR)/site"

# Leaves out the Kotlin reference, because Dokka needs about a minute.
test-docs: basic-set-up compile-languages place-wasm place-swift $(SITE_TOOLS) docs-rust ## Build the documentation site, and check its links
	@$(SUITE) run site -- bash -ec '$(PYTEST) --quiet docs/site; docs/site/build rust node wasm swift'
