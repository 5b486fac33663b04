# `make` lists the steps, and docs/development.md explains them. Each step has a tier in .ci/tiers.
# Keep this file within what GNU make 3.81 knows, which is the make of a Mac.

# Steps that would wait for each other's lock on target/ gain nothing from -j.
.NOTPARALLEL:
.PHONY: $(shell sed -n 's/^\([a-z-]*\):.*/\1/p' Makefile)

TARGET := $(or $(CARGO_TARGET_DIR),target)

# The programs under test. If you name others, as in `make redis-files SERVER=...`, nothing is built.
SERVER = $(TARGET)/debug/ferrokit-server
LITE_SERVER = $(TARGET)/debug/ferrokit-server-lite
NODE = $(TARGET)/debug/ferrokit-node

# Cargo builds anew for each selection of packages and features. So the steps share these three.
FEATURES = ferrokit-engines/cli ferrokit-hybridlog/cli ferrokit-lsm/cli \
  ferrokit-server/object-store ferrokit-server/opentelemetry
WORKSPACE = --workspace --locked
WITH_FEATURES = $(WORKSPACE) --features "$(FEATURES)"
LINTED = --locked --workspace --all-features --keep-going
LINTER = RUSTC_WORKSPACE_WRAPPER="$(CURDIR)/.cargo/clippy"

help:
	@awk -F ':.*## ' '/^##/ { print "\n" substr($$0, 4) } /^[a-z]/ && NF == 2 { printf "  %-22s %s\n", $$1, $$2 }' Makefile

## While you work

# CRATE is the name or the folder of a crate. Only that crate is built incrementally, so the others
# are reused from earlier builds wherever they have the same features.
MANIFEST = $(wildcard $(CRATE)/Cargo.toml)
PACKAGE = $(if $(MANIFEST),$(shell awk -F '"' '/^name/ { print $$2; exit }' $(MANIFEST)),$(CRATE))
ONE_CRATE = --package $(PACKAGE) \
  --config profile.dev.package.$(PACKAGE).incremental=true \
  --config profile.dev.package.$(PACKAGE).codegen-units=256

check: commits ## format, lints and tests of one crate: make check CRATE=engines/lsm [TEST=filter]
	$(if $(CRATE),,$(error Name a crate, as in `make check CRATE=engines/lsm`))
	cargo fmt --package $(PACKAGE) --check
	cargo clippy $(ONE_CRATE) --all-targets --no-deps -- -D warnings
	cargo test $(ONE_CRATE) --quiet $(TEST)

commits: ## the form of the commit messages that are not pushed
	scripts/check-commits

references: ## renew the generated pages in docs/reference
	FERROKIT_WRITE_DOCS=1 cargo test --workspace --tests reference

locks: ## adapt every Cargo.lock after a change of dependencies or of the version
	cargo update --workspace
	scripts/check-nested --update-locks

ci: ## all that a change must pass
	.ci/run

thorough: ## all other checks, or some parts of .ci/tiers: make thorough [PARTS="redis node"]
	.ci/run --thorough $(PARTS)

## Lints

lint: tiers format links python-lint dependencies clippy rustdoc ## all of this group

tiers: ## each step is in a tier
	scripts/check-tiers

format: ## rustfmt, and one name per binding
	cargo fmt --all --check
	scripts/check-bindings

links: ## links and anchors in Markdown
	scripts/check-docs

python-lint: ## ruff and mypy
	scripts/check-python

dependencies: ## licences, bans, sources and advisories
	scripts/check-dependencies

# The steps lean and nested find the checked libraries in the list.
clippy: ## all crates, with tests and benchmarks
	mkdir -p "$(TARGET)"
	$(LINTER) cargo check $(LINTED) --all-targets --message-format json-render-diagnostics >"$(TARGET)/linted.jsonl"

# With an example, the dependencies get the features that they had for clippy. No program has pages of its own.
rustdoc: ## the documentation of all crates
	$(LINTER) RUSTDOCFLAGS="-D warnings" .cargo/huge-pages cargo doc $(LINTED) --lib --example bank --no-deps

## Tests in Rust

build: ## the tests, examples and programs
	cargo test $(WORKSPACE) --no-run

$(addprefix $(TARGET)/debug/ferrokit-,server server-lite node): build ;

test: ## the README's test command: default features, few seeds and crash points
	cargo test --workspace --locked

# Its programs take the place of those of `build`, until that step runs again.
build-features: ## as build, with the optional features
	cargo test $(WITH_FEATURES) --no-run

# Without the variables, the benchmark's tests would put the programs of `build` back.
test-features: ## all tests, with the optional features
	FERROKIT_SERVER=$(abspath $(SERVER)) FERROKIT_NODE=$(abspath $(NODE)) \
	  cargo test $(WITH_FEATURES) --no-fail-fast

test-thorough: ## all tests, with more seeds, rounds and crash points
	FERROKIT_THOROUGH=1 PROPTEST_CASES=256 cargo test $(WORKSPACE) --tests --no-fail-fast

# --doc overrides `doctest = false`, so it also finds the first example of such a crate.
test-docs: ## the examples in the documentation
	cargo test $(WORKSPACE) --doc

test-conformance: ## conformance under further options and on real files; more random histories
	cargo test $(WORKSPACE) --test conformance -- --ignored --quiet
	FERROKIT_CASES=36 cargo test $(WORKSPACE) --test conformance -- model::

test-threads: ## files through threads, as without io_uring; kill -9 under synced writes
	FERROKIT_IO=threads FERROKIT_KILL9_ROUNDS=5 cargo test $(WORKSPACE) \
	  --test kill9 --test files
	FERROKIT_IO=threads cargo test $(WORKSPACE) --test suite -- \
	  failures:: recovery:: checkpoints:: keyspaces:: ingest:: saves:: lifecycle:: faults::

test-scaling: ## the model of scaling against the calls of a simulated cluster
	FERROKIT_NODES=16 cargo test $(WORKSPACE) --lib -- --ignored a_hundred_nodes

## Other builds, each in a directory of its own

LEAN = --locked --profile unoptimized --target-dir $(TARGET)/lean --no-default-features

lean: clippy ## the library without zstd and encryption, and the server without modules
	cargo check $(LEAN) -p ferrokit --features "lsm-lean hybridlog-lean"
	scripts/check-lean-server
	cargo test $(LEAN) -p ferrokit-storage -p ferrokit-lsm --lib missing_feature

nested: clippy ## type-check the crates outside the workspace, such as fuzz and the benchmark's peers
	scripts/check-nested --linted

# The models do not run the storage layer, so optimizing it would only cost time.
loom: ## the loom models of the hybrid log
	RUSTC_WRAPPER="$(CURDIR)/.cargo/own-loom" RUSTFLAGS="--cfg loom" \
	  cargo test --locked --target-dir $(TARGET)/loom --no-default-features \
	  --config profile.dev.package.ferrokit-storage.opt-level=0 -p ferrokit-hybridlog --lib models

MODEL = --locked --manifest-path frontends/node/model/Cargo.toml --target-dir $(TARGET)/nested

node-model: ## the model of the node's commit protocol
	cargo clippy $(MODEL) --all-targets -- -D warnings
	cargo test $(MODEL)

# With clippy as the compiler, the lints and the tests share one build of the dependencies.
OPERATOR_BUILD = --locked --manifest-path operator/Cargo.toml --target-dir $(TARGET)/operator
OPERATOR = $(TARGET)/operator/debug/ferrokit-operator

operator-build:
	$(LINTER) cargo build $(OPERATOR_BUILD)

operator: operator-build ## the lints and unit tests of the Kubernetes operator
	cargo fmt --manifest-path operator/Cargo.toml --check
	$(LINTER) cargo test $(OPERATOR_BUILD)

operator-crds: operator-build ## renew the definitions in its chart, after a change in operator/src/api
	$(OPERATOR) crds >packaging/helm/ferrokit-operator/crds/ferrokit.yaml

miri: ## Miri on the unsafe code
	scripts/miri

## The server beside Redis and its clients

redis-suite: $(SERVER) ## Redis' own tests, on hybridlog
	scripts/redis-suite --server $(SERVER) --jobs 4 --engine hybridlog

redis-suite-lite: $(LITE_SERVER) ## the same against the server without modules and features
	scripts/redis-suite --server $(LITE_SERVER) --jobs 4 --engine hybridlog

lite-beside-full: $(SERVER) $(LITE_SERVER) ## the lite server as a replica and a successor of the full one
	scripts/lite-beside-full --server $(SERVER) --lite $(LITE_SERVER)

redis-suite-engines: $(SERVER) ## the quicker of those tests, on memory, lsm and dash
	scripts/redis-suite --server $(SERVER) --jobs 4 --quick --engine memory
	scripts/redis-suite --server $(SERVER) --jobs 4 --quick --engine lsm
	scripts/redis-suite --server $(SERVER) --jobs 4 --quick --engine dash

redis-suite-tenant: $(SERVER) ## the quicker of Redis' tests as a tenant, while two others look for its traces
	scripts/redis-suite --server $(SERVER) --jobs 4 --quick --engine hybridlog --tenant

redis-compare: $(SERVER) ## the same random commands to Redis and to our server
	scripts/redis-compare --server $(SERVER)

redis-files: $(SERVER) ## RDB files and MIGRATE, with Redis and Valkey
	scripts/redis-files --server $(SERVER)

redis-replication: $(SERVER) ## following and leading Redis and Valkey; failover by Sentinel
	scripts/redis-replication --server $(SERVER) --seed 1
	scripts/redis-following --server $(SERVER) --seed 1
	scripts/redis-leading --server $(SERVER) --seed 1

pipelines: $(SERVER) ## Kafka and webhooks, with kills and a sink that stays down
	scripts/pipelines --server $(SERVER)

feeds: $(SERVER) ## copies that are built from feeds, with kills, failovers and moves of slots
	scripts/feeds --server $(SERVER) --seed 1 --rounds 3
	scripts/sqlite-mirror --server $(SERVER)

regions: $(SERVER) ## regions that all take writes: the manual's timelines, and random commands under faults
	scripts/regions --server $(SERVER) --seed 1

redis-programs: $(SERVER) ## BullMQ, Celery, RQ, Sidekiq, redis-py and redis-rs at work
	scripts/redis-programs --server $(SERVER)

redis-modules: $(SERVER) ## redis-py's tests of the modules
	scripts/redis-module-clients --server $(SERVER) --no-asyncio --protocol default \
	  json probabilistic search timeseries vector-sets

graph-tck: $(SERVER) ## the test suite of openCypher
	scripts/graph-tck --server $(SERVER)

graph-compare: $(SERVER) ## the same random queries to FalkorDB and to our server, with and without indexes
	scripts/graph-compare --server $(SERVER)

redis-cluster: $(SERVER) ## cluster mode: the manual's procedures, redis-cli, and faults while slots move
	scripts/redis-cluster-procedures $(SERVER)
	scripts/redis-cluster-clients --server $(SERVER) redis-cli
	scripts/redis-cluster-faults $(SERVER) --rounds 6

## The studio and the terminal

NPM = npm --prefix server/studio/web --no-audit --no-fund

studio: $(SERVER) ## the page's types and build, and its tests in Chromium
	$(NPM) ci --ignore-scripts
	$(NPM) run check
	FERROKIT_SERVER=$(abspath $(SERVER)) $(NPM) test

terminal: $(SERVER) ## top and cli in tmux
	scripts/terminal --server $(SERVER)

studio-assets: ## build the page after a change in server/studio/web
	$(NPM) ci --ignore-scripts
	$(NPM) run format
	$(NPM) run build

pictures: ## renew the pictures of the studio in the manual
	cargo build --locked --release -p ferrokit-server
	$(NPM) ci --ignore-scripts
	FERROKIT_SERVER=$(abspath $(TARGET)/release/ferrokit-server) $(NPM) run pictures

## The node, and the packages

proto: ## the node's API against the released one
	scripts/check-proto

node-examples: $(NODE) ## the examples in Rust and Python
	scripts/node-examples --node $(NODE)

python-client: $(NODE) ## build the Python client, and test it
	scripts/python-client --node $(NODE)

node-procedures: $(NODE) ## the manual's procedures for a cluster
	scripts/node-procedures --node $(NODE)

node-partitions: ## transactions while the network is partitioned
	scripts/node-partitions $(WORKSPACE)

packaging: $(SERVER) $(NODE) ## the Debian packages, the Helm chart and the alert rules (as root)
	scripts/check-packaging --server $(SERVER) --node $(NODE)

## Compatibility, further clients and long checks

macos: ## the library, the server and the node compile for a Mac
	scripts/check-macos

own-features: ## as lean and nested, but each crate gets only the features that it asks for
	cargo check $(LEAN) -p ferrokit-server
	scripts/check-nested

script-tests: ## the tests of check-api, check-tiers and .ci/run
	python3 -m unittest discover --start-directory scripts/tests

api: ## no public item of the last release is missing, and no closed type has grown
	scripts/check-api

installation: ## install from packages and from git outside the checkout, and run
	scripts/check-install

# Its archives are in S3, so the server needs the feature object-store.
FEATURES_BUILD = $(if $(filter file,$(origin SERVER) $(origin NODE)),build-features)

operator-on-pods: $(FEATURES_BUILD) operator-build ## the operator on a local Kubernetes, with kills (as root)
	scripts/operator-on-pods --operator $(OPERATOR) --server $(SERVER) --node $(NODE)

cloud-tier: $(if $(filter file,$(origin SERVER)),build-features) ## the object tier on a real S3 server, with an outage and counted requests
	scripts/cloud-tier --server $(SERVER)

chart-on-pods: $(SERVER) ## the Helm chart in a local Kubernetes (as root; a gigabyte)
	scripts/chart-on-pods --server $(SERVER)

all-module-clients: $(SERVER) ## redis-py with each protocol, redisvl and LangChain (gigabytes)
	scripts/redis-module-clients --server $(SERVER)

graph-clients: $(SERVER) ## falkordb-py, Graphiti and LangChain on graphs
	scripts/graph-clients --server $(SERVER)

graph-kills: $(SERVER) ## kill -9 during small and very large queries that write
	scripts/graph-kills --server $(SERVER)

release-build:
	cargo build --locked --release -p ferrokit-server

# An unoptimized server is too slow for so much data.
RELEASE_BUILD = $(if $(filter file,$(origin SERVER)),release-build)

beyond-memory: $(RELEASE_BUILD) ## 30 minutes on three times the data that the server has memory for (as root; 10 GB)
	scripts/beyond-memory --server $(if $(RELEASE_BUILD),$(TARGET)/release/ferrokit-server,$(SERVER)) --seed 1

careless-tenants: $(RELEASE_BUILD) ## 10 minutes of tenants that ask for too much, beside a quiet one (as root)
	scripts/careless-tenants --server $(if $(RELEASE_BUILD),$(TARGET)/release/ferrokit-server,$(SERVER))

command-counts: build ## whether a core load takes 5 % more instructions, cache misses or locks than recorded
	cargo build --locked --release -p ferrokit-server-lite
	scripts/command-counts --server $(TARGET)/release/ferrokit-server-lite --bench $(TARGET)/debug/ferrokit-bench

guided-build: ## the fastest server, with profile-guided optimization, as target/guided/ferrokit-server
	scripts/guided-build

guided-suite: ## Redis' own tests on that server
	scripts/redis-suite --server $(TARGET)/guided/ferrokit-server --jobs 4 --engine hybridlog

local-embeddings: ## a model in the process: beside sentence-transformers, and in an example (gigabytes)
	cargo build --locked --release -p ferrokit-server -p ferrokit-embedding --features ferrokit-server/local-embeddings \
	  --bin ferrokit-server --example embed
	scripts/local-embeddings --embed $(TARGET)/release/examples/embed --server $(TARGET)/release/ferrokit-server

wasm-guest: $(SERVER) ## build the examples of the guest crate, and run them (a further Rust toolchain)
	scripts/wasm-guest --server $(SERVER)

redis-py-suite: $(SERVER) ## all tests of redis-py that need one server without modules
	scripts/redis-py-suite --server $(SERVER)

all-cluster-clients: $(SERVER) ## redis-py, ioredis and BullMQ on a cluster
	scripts/redis-cluster-clients --server $(SERVER)

node-upgrade: $(NODE) ## a rolling upgrade under load: make node-upgrade OLD_NODE=path
ifdef OLD_NODE
	PYTHONPATH=frontends/python/src "$$(scripts/python-tools)" \
	  scripts/node-upgrade --old $(OLD_NODE) --new $(NODE)
else
	@echo "SKIPPED: the node's rolling upgrade; it needs the released program in OLD_NODE"
endif

planted-faults: ## the node's simulation finds each fault that is put in
	cargo test $(WORKSPACE) --lib -- --ignored is_found

# Three of the scenarios have seven unoptimized servers each. Together they overload two cores.
regions-planted: ## the scenarios of regions find each fault that is put in (as root)
	cargo build $(LEAN) -p ferrokit-server -p ferrokit-regions --bin ferrokit-server \
	  --features ferrokit-server/json,ferrokit-regions/planted-faults
	scripts/regions --server $(TARGET)/lean/unoptimized/ferrokit-server --seed 1 --planted all --jobs 1

slowdown: ## whether the benchmark notices a slower engine (on an idle machine)
	cargo bench --locked -p ferrokit-bench --bench slowdown

fuzz-sample: ## each fuzz target for 15 seconds
	scripts/fuzz 15

fuzz: ## each fuzz target for ten minutes
	scripts/fuzz
