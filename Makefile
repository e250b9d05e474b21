# The project's main commands. Each does its own set-up, in target, .venv and .cache.
# The steps are in scripts/make, by subject, and `make help-all` lists them.

.DEFAULT_GOAL := help
include scripts/make/environment.mk

##@ Main targets
.PHONY: demo test test-all test-store check fix docs package bench soak clean help-all help

demo: build-demo ## Run the demo: several languages contend for one lock; one holder is killed and one is paused
	@$(PROGRAMS)/demo

test: preflight ## Test the core, the recipes, the CLI, Python and Node, on memory, SQLite and Redis
	@$(call summarize,basic-suites)
	@echo "\`make test-all\` also tests the other stores, languages and integrations."

test-all: preflight-check ## Also test the other stores, languages, integrations and platforms (downloads over 1 GB)
	@$(call summarize,basic-suites rest-suites extra-suites)

test-store: test-behaviour-at-url ## Run the tests that every store must pass on your own server (URL=redis://host)

check: preflight-check ## Check formatting, lints, types, documentation and licences
	@$(call summarize,checks)

fix: fix-rust fix-python fix-node fix-go ## Format the code, and apply lint suggestions

docs: build-site ## Build the documentation site and the API references into target/site

package: package-native package-assemble ## Build the release packages into dist (PACKAGES="wheel npm")

bench: run-bench ## Compare each language with its usual library and with the raw protocol

soak: soak-features soak-rust soak-model soak-bindings soak-clusters soak-fuzz simulate mutants mutants-lock ## Run the long tests: full matrices, simulations, mutants and fuzzing

clean: ## Remove build output, downloads and the virtual environment
	rm -rf $(CARGO_TARGET_DIR) $(VENV) .cache dist
	git ls-files -z --others --ignored --directory --exclude-from=.gitignore | xargs -0 rm -rf --

help-all: ## List every target, by subject
	@$(call list_targets,$(MAKEFILE_LIST),23)

help:
	@$(call list_targets,Makefile,10)

include $(addprefix scripts/make/,build.mk test.mk check.mk demos.mk docs.mk package.mk soak.mk)
