##@ Parts of `make soak`

.PHONY: soak-features soak-rust soak-model soak-bindings soak-clusters soak-fuzz simulate mutants mutants-lock
soak-rust soak-model soak-bindings: export LEASEHOLD_SOAK := 1

soak-features: preflight-check $(VENV)/ready ## Run Clippy with each Cargo feature alone that is not a store
	$(call clippy_each,leasehold,native redis-transport recipes manager prometheus opentelemetry)
	$(call clippy_each,leasehold-cli,serve top sql zookeeper kubernetes s3 dynamodb)

soak-rust: rest-set-up ## Run the Rust tests, except the model tests, with full matrices and iteration counts
	cargo build --release $(WORKSPACE) --bins --examples
	LEASEHOLD_PROGRAMS=$(CARGO_TARGET_DIR)/release cargo test --release $(WORKSPACE) --no-fail-fast --test '*' -- --skip model:: $(ARGS)
	cargo test -p leasehold --features zookeeper-tls --test stores -- zookeeper::tls

soak-model: preflight $(VENV)/ready ## Check 20,000 random histories of each lock mode on each store (PROPTEST_CASES=2000)
	cargo test --release $(WORKSPACE) --test api -- --show-output model:: $(ARGS)

soak-bindings: rest-set-up ## Test the bindings on every store, with full iteration counts
	@TIER=all $(call together,test-python test-node,test-kotlin test-wasm test-swift test-go,$(REST_SET_UP))

# The clients use the wheel from `make package`, in an environment of their own.
WHEEL_VENV := $(CURDIR)/.cache/cluster-faults
soak-clusters: server-redis servers $(VENV)/ready ## Apply random faults to real clusters for 10 minutes each; needs root, iproute2 and nftables (ARGS="etcd sentinel")
	@[ -d dist/wheel ] || $(SUBMAKE) package PACKAGES=wheel TARGETS="$$(rustc --print host-tuple)"
	$(PYTHON) -m venv --clear $(WHEEL_VENV)
	$(WHEEL_VENV)/bin/python -m pip install --quiet --no-index --find-links dist/wheel leasehold-lock
	cargo build $(WORKSPACE) --examples --bin cluster-faults
	LEASEHOLD_SOAK=1 LEASEHOLD_WHEEL_VENV=$(WHEEL_VENV) $(PROGRAMS)/cluster-faults $(ARGS)

soak-fuzz: preflight ## Fuzz each parser for FUZZ_SECONDS, by default 120 (ARGS="url ticket")
	@$(SUITE) run fuzz -- scripts/fuzz $(ARGS)

simulate: preflight ## Simulate 112,500 Redis fault schedules, to get 100,000 that count (ARGS="--schedules 1000")
	cargo run --release -p leasehold-testkit --bin simulate -- --schedules 112500 --seed $$(date +%s) --jobs 2 $(ARGS)

mutants: server-redis servers ## Inject known bugs of other lock libraries, one at a time, and check that tests detect each
	@$(SUITE) run mutants -- scripts/mutants $(ARGS)

mutants-lock: preflight ## Mutation-test the lock state machine with cargo-mutants (ARGS="--re 'in admits'")
	@$(SUITE) run mutants-lock --absent 2 -- scripts/mutants-lock $(ARGS)
