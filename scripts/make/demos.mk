##@ Demos and benchmarks

.PHONY: demo-bank demo-dashboard demo-flash-sale
demo-bank: preflight $(VENV)/ready ## Run bank transfers while workers are killed and paused, and verify the ledger (ARGS="--store redis")
	$(if $(filter redis --store=redis,$(ARGS)),@$(FETCH_SERVER) redis || [ $$? = 2 ])
	$(CARGO_BUILD) $(FEATURES) -p leasehold-examples -p leasehold-python --lib --bin demo-bank
	@$(SUBMAKE) place-python
	@$(NATIVE)/demo-bank $(ARGS)

demo-dashboard: preflight ## Run a small contended workload, and serve its dashboard (ARGS="--listen 127.0.0.1:8080")
	cargo build -p leasehold-cli -p leasehold-examples --bin leasehold --bin demo-dashboard
	@$(PROGRAMS)/demo-dashboard $(ARGS)

demo-flash-sale: PROFILE := release
demo-flash-sale: preflight ## Chart four designs of a flash sale, then kill and pause its workers (release build)
	@$(FETCH_SERVER) redis
	$(CARGO_BUILD) -p leasehold-examples --bin flash-sale
	@$(NATIVE)/flash-sale $(ARGS)

.PHONY: run-bench bench-chart
run-bench: PROFILE := dist
run-bench: preflight server-redis servers peers $(VENV)/for-bench
	$(CARGO_BUILD) $(WORKSPACE) --lib --bin bench --bin leasehold-bindgen --bin leasehold-wasm-bindgen
	@$(SUBMAKE) place-python place-node place-kotlin place-wasm place-swift place-go PROFILE=$(PROFILE) WASM_PROFILE=wasm
	$(NATIVE)/bench $(ARGS)

bench-chart: $(VENV)/for-bench ## Draw the benchmark's charts from the tables in bench/README.md
	$(VENV)/bin/python bench/chart.py
