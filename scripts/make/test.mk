# The tests have two tiers. `basic` needs only memory, SQLite, one Redis server, Python and Node, and
# `rest` is everything else that CI runs. Each suite is one row of the summary. A suite whose tools are missing is
# reported as left out, or fails if REQUIRE lists it.

##@ Tests

.PHONY: test-rest test-extra
test-rest: preflight ## Test the other stores, languages and integrations, which `make test` leaves out
	@$(call summarize,rest-suites)

test-extra: preflight-check ## Run what CI leaves out: lints for other platforms and features, the site, optimized WebAssembly
	@$(call summarize,extra-suites)

# Where the fault tests record the histories for the linearizability check.
HISTORIES := $(CARGO_TARGET_DIR)/histories

.PHONY: basic-suites rest-suites extra-suites
basic-suites: basic-set-up
	@rm -rf $(HISTORIES)
	@TIER=basic $(call together,test-rust,test-python test-node,basic-set-up)

BINDINGS := test-python test-node test-kotlin test-wasm test-swift
# The two lists take about equally long.
REST_FIRST := test-rust-shared test-simulate test-demo test-ops test-dashboard test-c test-go
REST_SECOND := $(BINDINGS) test-samples $(addprefix test-frameworks-,python node jvm)
rest-suites: rest-set-up
	@TIER=rest $(call together,$(REST_FIRST),$(REST_SECOND),$(REST_SET_UP)) || code=$$?; \
	  TIER=rest $(SUBMAKE) --keep-going $(addprefix -o ,$(REST_SET_UP)) test-rust-faults test-porcupine; \
	  exit $${code:-0}

extra-suites:
	@$(SUBMAKE) --keep-going $(EXTRA_CHECKS) test-wasm test-docs WASM_PROFILE=wasm

# Set-up: the compiler runs while the downloads do. Large downloads belong here, because unpacking
# them during the tests would keep the disk busy and cause timeouts.

LANGUAGES_SET_UP := compile-languages place-wasm place-kotlin place-swift place-go
REST_SET_UP := basic-set-up rest-set-up servers peers chromium $(LANGUAGES_SET_UP)

BASIC_DOWNLOADS := server-redis $(VENV)/for-test node/node_modules/ready
REST_DOWNLOADS := fetch-swift servers peers chromium

.PHONY: basic-set-up rest-set-up set-up
basic-set-up: preflight $(VENV)/ready
	@$(call together,build-rust,$(BASIC_DOWNLOADS))
	@$(SUBMAKE) place-python place-node

rest-set-up: basic-set-up
	@$(call together,languages-suite,$(REST_DOWNLOADS))

# The downloads start at once, instead of after the first tier.
set-up: preflight $(VENV)/ready ## Build and download what both tiers need
	@$(call summarize,builds-and-downloads)
.PHONY: builds-and-downloads
builds-and-downloads:
	@$(call together,build-rust compile-languages,$(BASIC_DOWNLOADS) $(REST_DOWNLOADS))

.PHONY: languages-suite fetch-swift
languages-suite:
	@$(SUITE) run build-languages -- $(SUBMAKE) $(LANGUAGES_SET_UP)
# A failure is reported by the targets that need the toolchain.
fetch-swift:
	@$(TOOLCHAIN) swift || true

SERVERS := valkey redis6 redis8 valkey9 twemproxy zookeeper postgresql pgbouncer mariadb mysql etcd \
  kubernetes minio seaweedfs dynalite
.PHONY: servers peers
servers: $(addprefix server-,$(SERVERS)) ## Download the servers that `make test` does not need
server-%:
	@$(SUITE) run $* --absent 2 -- $(FETCH_SERVER) $*

peers: ## Download and build the third-party lock libraries for the interoperability tests
	@$(SUITE) run peers --absent 2 -- scripts/peers $(LEASEHOLD_PEERS) python node go jvm

# Most tests wait more than they compute, so they use more workers than there are cores.
export RUST_TEST_THREADS ?= 4
CARGO_TEST := env LEASEHOLD_PROGRAMS=$(PROGRAMS) cargo test $(TESTED) --no-fail-fast
PYTEST := $(VENV)/bin/python -m pytest -p no:cacheprovider
PYTEST_WORKERS := --numprocesses 3 --dist worksteal

##@ Suites with tests in both tiers (TIER=basic, which is the default, rest or all)

TIER ?= basic
ifeq ($(TIER),basic)
  TIER_SET_UP := basic-set-up
  IN_TIER := env LEASEHOLD_TIER=basic
else ifeq ($(TIER),rest)
  TIER_SET_UP := rest-set-up
  IN_TIER := env LEASEHOLD_TIER=rest
  TIER_SUFFIX := -rest
  # These packages select by tier in the test binaries that have their own harness. All other tests are `basic`.
  TESTS := $(shell awk -F '"' '/^name = / { name = $$2 } /^harness = false/ { print "--test", name }' \
    core/Cargo.toml testkit/Cargo.toml)
else ifeq ($(TIER),all)
  TIER_SET_UP := rest-set-up
else
  $(error TIER must be basic, rest or all, not "$(TIER)")
endif

.PHONY: test-rust test-python test-node test-demo
test-rust: $(TIER_SET_UP) ## Test the Rust crates, the CLI and the examples (TESTS="--test api" ARGS=model::)
	@$(SUITE) run rust$(TIER_SUFFIX) -- $(IN_TIER) $(CARGO_TEST) $(TESTS) -- --show-output $(ARGS)

# The two halves of `make test-rust TIER=rest`. The tests that load or disturb a server get the machine to
# themselves, because beside a compiler they lose leases that they expect to keep. Most of them wait, so
# their harnesses run more at once than RUST_TEST_THREADS says.
FAULT_TESTS := stores system
.PHONY: test-rust-shared test-rust-faults
test-rust-shared: $(TIER_SET_UP)
	@$(SUITE) run rust$(TIER_SUFFIX) -- $(IN_TIER) $(CARGO_TEST) \
	  $(addprefix --test ,$(filter-out --test $(FAULT_TESTS),$(TESTS))) -- --show-output
test-rust-faults: $(TIER_SET_UP)
	@$(SUITE) run rust-faults -- $(IN_TIER) $(CARGO_TEST) $(addprefix --test ,$(FAULT_TESTS)) -- --show-output

test-python: $(TIER_SET_UP) ## Test the Python package (ARGS="-k fork")
	@$(SUITE) run python$(TIER_SUFFIX) -- $(IN_TIER) $(PYTEST) $(PYTEST_WORKERS) python $(ARGS)

test-node: $(TIER_SET_UP) ## Test the Node package (ARGS="lock exit")
	@$(SUITE) run node$(TIER_SUFFIX) --needs '$(TOOLCHAIN) node node' -- $(IN_TIER) npm test --silent --prefix node $(ARGS)

# Every language that has been built takes part, so `rest` adds Kotlin, Swift, Go and WebAssembly.
test-demo: $(TIER_SET_UP)
	@$(SUITE) run demo$(TIER_SUFFIX) -- $(PROGRAMS)/demo

# A short version of `make simulate`, with a fixed seed.
.PHONY: test-simulate
test-simulate: basic-set-up
	@$(SUITE) run simulate -- $(PROGRAMS)/simulate --schedules 2000 --seconds 20 --seed 1 --jobs 2

# The URL may contain a password, so it is neither printed nor passed as an argument.
.PHONY: test-behaviour-at-url require-url
unexport URL
test-behaviour-at-url: export LEASEHOLD_TEST_URL := $(value URL)
test-behaviour-at-url: require-url build-rust
	@$(SUITE) run store -- $(CARGO_TEST) --test behaviour -- $(ARGS)
require-url:
	$(if $(value URL),,$(error name the store to test: make test-store URL=redis://localhost))

##@ Suites of `make test-rest`

.PHONY: test-kotlin test-wasm test-swift test-c test-go
test-kotlin: basic-set-up servers compile-languages place-kotlin ## Test the Kotlin package (ARGS=-Dtest=LossTest)
	@$(SUITE) run kotlin --needs '$(TOOLCHAIN) kotlin' --absent 2 -- $(MAVEN) surefire:test $(ARGS)

# Runs a command with the downloaded Chromium in PATH, after any installed one.
WITH_CHROMIUM := PATH=$$PATH:$(TOOLS)/chromium/bin
.PHONY: chromium
chromium:
	@command -v chromium >/dev/null || $(SUITE) run chromium --absent 2 -- $(FETCH_TOOL) chromium

test-wasm: basic-set-up compile-languages place-wasm chromium ## Test the WebAssembly package in Node, workerd and Chromium
	@$(WITH_CHROMIUM) $(SUITE) run wasm --needs '$(TOOLCHAIN) wasm' -- npm test --silent --prefix bindings/wasm $(ARGS)

test-swift: basic-set-up compile-languages place-swift ## Test the Swift package
	@$(SUITE) run swift --needs '$(TOOLCHAIN) swift' -- bindings/swift/scripts/swift test $(ARGS)

test-c: compile-languages ## Test the C library, also under AddressSanitizer
	@$(SUITE) run c -- bindings/c/tests/run $(PROGRAMS)

test-go: basic-set-up compile-languages place-go ## Test the Go package and its gocron example, with the race detector (ARGS="-run Loss")
	@$(SUITE) run go --needs '$(TOOLCHAIN) go' -- $(GO) test $(ARGS)

.PHONY: test-samples test-ops test-dashboard
test-samples: rest-set-up ## Run the code samples under docs/ (ARGS="-k 'tutorial and python'")
	@$(SUITE) run samples --needs '$(FETCH_SERVER) redis' -- $(PYTEST) --numprocesses 2 docs/tests $(ARGS)

test-ops: basic-set-up ## Test the alerts with Prometheus and Alertmanager
	@$(SUITE) run ops --needs '$(TOOLCHAIN) node node && $(FETCH_SERVER) prometheus alertmanager' -- $(PYTEST) ops/tests

test-dashboard: basic-set-up server-prometheus chromium cli/tests/dashboard/node_modules/ready ## Test the dashboard in Chromium
	@$(WITH_CHROMIUM) $(SUITE) run dashboard --needs '$(TOOLCHAIN) node cli/tests/dashboard' --absent 2 -- \
	  npm test --silent --prefix cli/tests/dashboard

# The frameworks have their own environment, so that the package is tested and checked without them.
FRAMEWORKS := examples/frameworks
FRAMEWORKS_VENV := $(CURDIR)/.cache/frameworks-python
$(FRAMEWORKS_VENV)/ready: $(FRAMEWORKS)/python/requirements.txt $(VENV)/ready
	$(PYTHON) -m venv --clear $(@D)
	$(@D)/bin/python -m pip install --quiet --requirement $<
	echo $(CURDIR)/python/python >"$$(echo $(@D)/lib/*/site-packages)/leasehold.pth"
	@touch $@

.PHONY: test-frameworks-python test-frameworks-node test-frameworks-jvm
test-frameworks-python: basic-set-up $(FRAMEWORKS_VENV)/ready ## Test the FastAPI, Django, Celery, APScheduler and shutdown examples
	@$(SUITE) run frameworks-python --needs '$(FETCH_SERVER) redis' -- \
	  $(FRAMEWORKS_VENV)/bin/python -m pytest -p no:cacheprovider $(PYTEST_WORKERS) $(FRAMEWORKS)/python/tests $(ARGS)

test-frameworks-node: basic-set-up $(FRAMEWORKS)/node/node_modules/ready ## Test the Express, NestJS, BullMQ and shutdown examples
	@[ ! -d $(FRAMEWORKS)/node/node_modules ] || ln -sfn $(CURDIR)/node $(FRAMEWORKS)/node/node_modules/leasehold
	@$(SUITE) run frameworks-node --needs '$(TOOLCHAIN) node node $(FRAMEWORKS)/node && $(FETCH_SERVER) redis' -- \
	  npm test --silent --prefix $(FRAMEWORKS)/node

test-frameworks-jvm: basic-set-up compile-languages place-kotlin ## Test the Spring Boot example
	@$(SUITE) run frameworks-jvm --needs '$(TOOLCHAIN) kotlin && $(FETCH_SERVER) redis' --absent 2 -- \
	  env MAVEN_PROJECT=$(FRAMEWORKS)/jvm/spring-boot $(MAVEN) verify

# This checks what the fault tests have recorded, so it must run after them.
.PHONY: test-porcupine
test-porcupine:
	@$(SUITE) run porcupine --absent 2 -- scripts/porcupine .cache/porcupine $(HISTORIES)
