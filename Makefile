# The verbs of weft, the same here and in CI. Each one installs what it needs (xtask/setup.sh) and asks no questions.
# Logic longer than a line is Rust, in xtask/.

SETUP := xtask/setup.sh
# The files that weft is compiled from.
SOURCES := $(shell find Cargo.toml Cargo.lock */Cargo.toml */src examples/quickstart manifests/chart/profiles.yaml -type f -not -path 'bench/*' -not -path 'e2e/*' -not -path 'lab/*' -not -path 'simulator/*' -not -path 'xtask/*')

.DEFAULT_GOAL := help
.PHONY: help demo build plugin test test-kernel cases e2e e2e-faults e2e-upgrade e2e-migration e2e-policy-only e2e-release e2e-kernel e2e-machines e2e-neutron conformance images kind install render manifests release bench bench-scale bench-ovn bench-proxy fuzz fmt lint api docs nightly clean

help: ## list the verbs
	@awk -F ':.*## ' '/^[a-z0-9-]+:.*## / { printf "  make %-12s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)
	@printf '\n  Pass arguments like this: DEMO="--nodes 5 --keep" make demo, CASES=overlay make cases\n'

demo: target/release/weft ## three nodes with a real Open vSwitch each, pods from YAML, and which of them reach each other
	@$(SETUP) fabric -- xtask/as-root.sh target/release/weft demo $(DEMO)

# Compiles only if a source is newer than the program. It does not optimise, because that is quicker. `make build` optimises.
target/release/weft: $(SOURCES)
	@echo 'Compiling weft without optimisation. The first time takes about 4 minutes on two fast cores.'
	@$(SETUP) build fabric -- cargo build --profile demo --locked --package weft-cli --target-dir target
	@mkdir -p target/release && cp --remove-destination target/demo/weft $@

build: ## the optimised weft program, into target/release/weft
	@$(SETUP) build -- cargo build --release --locked --package weft-cli --target-dir target

plugin: ## the static weft-cni program that nodes run, into target/plugin/weft-cni
	@$(SETUP) build -- cargo xtask plugin

test: ## the tests that need no virtual machine, container engine or browser, except the heavy ones
	@$(SETUP) build fabric test -- xtask/root-runner.sh cargo test --workspace --locked --no-fail-fast
	@$(SETUP) build -- cargo test --package xtask --features api --bin xtask --locked -- api::

test-kernel: ## make test in a virtual machine whose kernel has Open vSwitch's datapath
	@$(SETUP) build fabric test vm -- cargo test --workspace --locked --no-run
	@$(SETUP) build -- cargo test --package xtask --features api --bin xtask --locked --no-run
	@$(SETUP) build -- cargo xtask vm $(VM) -- env RUST_TEST_THREADS=2 make test

cases: ## only the cases that send packets through real switches (CASES=word selects some)
	@$(SETUP) build fabric test browser -- xtask/root-runner.sh cargo test --workspace --test cases --locked -- $(CASES)

e2e: ## tests on a Kubernetes cluster of three nodes on this machine, created with kind (CASES=word selects some)
	@$(SETUP) build kind -- cargo xtask e2e $(CASES)

e2e-faults: ## the same cluster, while replicas, switches, nodes and the API server stop and restart
	@$(SETUP) build kind -- cargo xtask e2e --faults $(CASES)

e2e-upgrade: ## the same cluster, upgraded from commit 7a71c02e to this tree without packet loss (FROM=COMMIT for another start)
	@$(SETUP) build kind -- cargo xtask e2e --upgrade-from=$(FROM)

e2e-migration: ## the same cluster, moved from a routed network with kube-proxy to weft without a failed request
	@$(SETUP) build kind -- cargo xtask e2e --migration $(CASES)

e2e-policy-only: ## the same cluster with Flannel, and with a routed network, while weft only enforces policy (CASES=ptp:: selects one)
	@$(SETUP) build kind conformance flannel -- cargo xtask e2e --policy-only $(CASES)

e2e-release: release ## the same cluster, with the images, the chart and the programs of make release
	@$(SETUP) build kind -- cargo xtask e2e --release

e2e-machines: ## tests on Kubernetes clusters of virtual machines, with the released manifest and the kernel datapath (CASES=word selects some)
	@$(SETUP) build kind vm machines -- cargo xtask e2e-machines $(VM) $(CASES)

e2e-neutron: ## OpenStack's Neutron drives weft on three nodes, and packets check what it has created
	@$(SETUP) build fabric test vm neutron -- env WEFT_CASES=neutron cargo xtask e2e-kernel $(VM)

conformance: ## the same cluster, with the suites of the Kubernetes project for networks and their policies (docs/design/tooling.md)
	@$(SETUP) build kind conformance -- cargo xtask e2e --conformance $(CASES)

images: ## the container images, with the tag local
	@$(SETUP) build images -- cargo xtask-light images

kind: ## a Kubernetes cluster of three nodes on this machine, with weft as its network
	@$(SETUP) build images -- cargo xtask-light kind $(VALUES)

install: ## build, push and install on kubectl's current cluster (REGISTRY=registry.example.com/weft, VALUES="config.mtu=1400")
	@$(SETUP) build images -- cargo xtask-light install --registry='$(REGISTRY)' $(if $(FORCE),--force) $(VALUES)

render: ## the manifests with values of the chart, into target/manifests (VALUES="profile=talos")
	@$(SETUP) build -- cargo xtask-light render $(VALUES)

manifests: ## manifests/weft.yaml, all of manifests/base in one file, and the Helm chart
	@$(SETUP) build -- cargo xtask manifests

release: ## the files of a release for this architecture, into target/release-files (IMAGES=no leaves out the images, which need docker)
	@$(SETUP) build $(if $(filter no,$(IMAGES)),-- cargo xtask release,images -- cargo xtask release --images)

e2e-kernel: ## the packet cases on the kernel datapath, in small virtual machines (CASES=word selects some)
	@$(SETUP) build fabric test vm $(if $(CASES)$(WEFT_CASES),browser) -- cargo xtask e2e-kernel $(VM) $(CASES)

bench: build plugin ## the measurements behind the numbers in docs/performance (BENCH=added-pod selects one)
	@$(SETUP) build -- cargo build --release --locked --quiet --package weft-bench --target-dir target
	@$(if $(filter ovn,$(BENCH)),,$(SETUP) fabric test browser -- xtask/as-root.sh target/release/weft-bench $(BENCH))
	@$(if $(filter-out ovn,$(BENCH)),,$(SETUP) fabric ovn -- xtask/as-root.sh target/release/weft-bench ovn)
	@$(if $(filter-out ovn,$(BENCH)),,$(SETUP) build fabric ovn vm -- cargo xtask vm --count-instructions -- target/release/weft-bench ovn)
	@$(if $(filter-out underlay,$(BENCH)),,$(SETUP) build fabric test vm -- cargo xtask vm --count-instructions -- target/release/weft-bench underlay)
	@$(if $(filter-out policy-only,$(BENCH)),,$(SETUP) build fabric test vm -- cargo xtask vm --count-instructions -- target/release/weft-bench policy-only)
	@$(if $(filter-out record,$(BENCH)),,$(SETUP) build fabric test vm -- cargo xtask vm --count-instructions -- target/release/weft-bench record)
	@$(if $(filter-out peers,$(BENCH)),,$(SETUP) build fabric test vm -- cargo xtask vm --count-instructions -- target/release/weft-bench peers)
	@$(if $(filter largest,$(BENCH)),$(SETUP) build fabric test vm -- cargo xtask vm -- target/release/weft-bench largest)
	@$(if $(BENCH),,$(MAKE) --no-print-directory bench-proxy)

bench-proxy: ## the processor time and the latency of the proxy for HTTP rules, beside HAProxy
	@$(SETUP) build servers -- cargo run --release --locked --package weft-proxy --example beside_haproxy --target-dir target

bench-scale: build ## how weft grows from 125 to 5,000 simulated nodes (SCALE="--nodes 125,250" passes options, SCALE=--help lists them)
	@$(SETUP) build -- cargo build --release --locked --quiet --package weft-bench-scale --target-dir target
	@$(SETUP) fabric $(if $(filter --real%,$(SCALE))$(if $(filter --nodes% --from% --help -h,$(SCALE)),,default),apiserver) -- xtask/as-root.sh target/release/weft-bench-scale $(SCALE)

COMPARE = target/release/weft-bench compare $(OVN)
# These options need neither OVN nor root.
ONLY_PRINTS = $(filter --from% --dry-run --help -h,$(OVN))
WITH_OVN = $(if $(filter host,$(OVN_FROM)),fabric ovn -- xtask/as-root.sh,build debian -- cargo xtask-light with-ovn $(OVN_FROM:%=--suite=%) --)

bench-ovn: build ## the same work on weft and on Debian's newest OVN, with ratios (OVN="--nodes 3 --pods 30" passes options, OVN=--help lists them)
	@$(SETUP) build -- cargo build --release --locked --quiet --package weft-bench --target-dir target
	@$(COMPARE) $(if $(ONLY_PRINTS),,--dry-run)
	@$(if $(ONLY_PRINTS),,$(SETUP) $(WITH_OVN) $(COMPARE))

fuzz: ## every decoder with hostile bytes (FUZZ_SECONDS=30 for each, FUZZ_TARGETS=word selects some)
	@$(SETUP) build fuzz -- cargo xtask fuzz

fmt: ## format the code
	@$(SETUP) lint -- cargo fmt --all

lint: ## formatting, tidy, clippy, documentation, the public API and dependencies; warnings are errors
	@$(SETUP) build lint -- cargo xtask lint

api: ## write the lists of the public API into compat/api; refuses a change that breaks users
	@$(SETUP) build -- cargo xtask api

docs: ## write the generated documents, and the API documentation into target/doc
	@$(SETUP) build -- cargo xtask docs

nightly: ## the steps that are too slow for every change and have not passed on this tree (STEPS=a,b selects some, STEPS=--list lists them)
	@$(SETUP) build -- cargo xtask nightly $(STEPS)

clean: ## remove everything that was built
	rm -rf target fuzz/target
