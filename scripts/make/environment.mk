# The variables and functions that all other files use.

# Reject a checkout path that make or the shell would split or expand, because `rm -rf` in a recipe
# could then delete the wrong directory.
UNSAFE_CHARS := & ; | < > ( ) [ ] { } ' " ` \ : * ? ! ^ $$ \#
ifneq ($(words $(CURDIR))$(strip $(foreach c,$(UNSAFE_CHARS),$(findstring $c,$(CURDIR)))),1)
$(error make can't handle "$(CURDIR)": move the checkout to a path without spaces and without $(UNSAFE_CHARS))
endif

# macOS has make 3.81 and bash 3.2. That make ignores .SHELLFLAGS, so the options are part of SHELL.
SHELL := bash -euo pipefail
.DELETE_ON_ERROR:
# Parallel cargo invocations would only block on the target directory's lock. See `together` below.
.NOTPARALLEL:

# All builds share one target directory, so that nothing is compiled twice.
export CARGO_TARGET_DIR := $(CURDIR)/target
PROGRAMS := $(CARGO_TARGET_DIR)/debug
VENV := $(CURDIR)/.venv
# Ignore a Python that is too old, even if it was specified on the command line.
override PYTHON := $(shell PYTHON='$(PYTHON)' scripts/preflight --python)
# make does not export an overridden variable automatically.
export PYTHON
export VIRTUAL_ENV := $(VENV)
export PIP_DISABLE_PIP_VERSION_CHECK := 1
# Builds and lints of the extension module must use the same Python, or cargo rebuilds pyo3 each time.
export PYO3_PYTHON := $(VENV)/bin/python
# Builds the extension module without linking libpython, as maturin does.
export PYO3_BUILD_EXTENSION_MODULE := 1
export PROTOC := $(VENV)/bin/protoc

# The executables that cross-language tests run.
export LEASEHOLD_PYTHON := $(VENV)/bin/python
export LEASEHOLD_CLI := $(PROGRAMS)/leasehold
# The servers and the third-party lock libraries that tests use.
export LEASEHOLD_SERVERS := $(CURDIR)/.cache/servers
export LEASEHOLD_PEERS := $(CURDIR)/.cache/peers
# Linters, the Swift toolchain and the browser.
TOOLS := $(CURDIR)/.cache/tools
# Keep Maven's and npm's downloads in .cache, because the home directory may be read-only.
MAVEN := bindings/kotlin/scripts/maven $(CURDIR)/.cache/maven
export npm_config_cache := $(CURDIR)/.cache/npm

# maturin fails if both CONDA_PREFIX and VIRTUAL_ENV are set.
unexport CONDA_PREFIX
# This variable would move cargo's output to a directory where the recipes do not expect it.
unexport CARGO_BUILD_TARGET
# The caller's environment must select neither a store nor a part of the tests.
unexport LEASEHOLD_URL LEASEHOLD_TEST_URL LEASEHOLD_TIER
# The demo and scripts/suite parse program output, so it must not contain colour codes.
unexport FORCE_COLOR PY_COLORS CARGO_TERM_COLOR

# The etcd client needs protoc, so the feature is off for a plain `cargo build`.
FEATURES := --features etcd
# Cargo unifies features over the selected packages, and compiles a crate again if they differ. Tests and
# checks therefore select the whole workspace, and narrow it down by target. Development dependencies only
# count if a test or an example is selected, so a command that needs neither adds `--examples`.
WORKSPACE := --workspace $(FEATURES)
# The basic build has only memory, SQLite and Redis, and the command lacks `serve` and `top`.
BASIC_WORKSPACE := --workspace --no-default-features \
  $(addprefix --exclude leasehold-,sql etcd zookeeper record http kubernetes aws) \
  $(addprefix --exclude leasehold-,bench fuzz uniffi bindgen wasm wasm-bindgen testkit-peer one-store)

# `make demo` and the tier `basic` share the basic build. Together with any other goal, or with
# TEST_BUILD=full, they use the full one, so that nothing is compiled twice.
BASIC_GOALS := demo test test-rust test-python test-node test-demo
ifndef TEST_BUILD
  TEST_BUILD := $(if $(filter-out $(BASIC_GOALS) basic,$(MAKECMDGOALS) $(TIER)),full,basic)
endif
export TEST_BUILD
ifeq ($(TEST_BUILD),basic)
  TESTED := $(BASIC_WORKSPACE)
else ifeq ($(TEST_BUILD),full)
  TESTED := $(WORKSPACE)
else
  $(error TEST_BUILD must be basic or full, not "$(TEST_BUILD)")
endif

SUITE := scripts/suite
TOOLCHAIN := scripts/toolchain
GO := bindings/go/scripts/go
FETCH_SERVER := scripts/servers $(LEASEHOLD_SERVERS)
FETCH_TOOL := scripts/servers $(TOOLS)
SUBMAKE := $(MAKE) --no-print-directory

# $(call summarize,TARGETS) makes the targets, continues after a failure, and prints a table of their suites.
summarize = $(SUITE) summarize $@ -- $(SUBMAKE) --keep-going $1

# $(call together,FIRST,SECOND,DONE) makes two lists of targets at the same time. DONE lists prerequisites
# that have been made already. One list should mostly wait, for a download or for a lease to expire.
together = scripts/together $(foreach list,1 2,"$(SUBMAKE) --keep-going $(addprefix -o ,$3) $($(list))")

# $(call list_targets,MAKEFILES,WIDTH) prints the targets that have a description.
list_targets = awk 'BEGIN { FS = ":.*\#\# " } \
  /^\#\#@/ { printf "\n%s\n", substr($$0, 5) } \
  /^[a-z0-9-]+:.*\#\# / { printf "  make %-$2s  %s\n", $$1, $$2 }' $1
