# `make help` lists the usual targets, and `make help-all` the rest too. Each one starts the servers that it needs.
.DEFAULT_GOAL := help
.NOTPARALLEL:
SHELL := /bin/bash -o pipefail
# It would redirect the `cd` of a script.
unexport CDPATH
# Debian installs PgBouncer in /usr/sbin, which only root has on its PATH.
# .ci/tools installs programs from conda-forge in the user's cache.
TOOLS := $(or $(XDG_CACHE_HOME),$(HOME)/.cache)/ordered-outbox
export PATH := $(PATH):/usr/sbin:$(TOOLS)/oauth2-proxy/bin:$(TOOLS)/helm/bin:$(TOOLS)/kubernetes/bin:$(TOOLS)/opentofu/bin:$(TOOLS)/actionlint/bin:$(TOOLS)/mdbook/bin:$(TOOLS)/lychee/bin
WITH_SERVICES := . localstack/env &&
IMAGE ?= ordered-outbox
# The latest release, 0.10.0.
BASELINE ?= c938d5f1
# Most tests wait for I/O, so run more of them than there are cores.
TEST_THREADS := export RUST_TEST_THREADS=$${RUST_TEST_THREADS:-8} &&
DIST_TARGET := target$(if $(RUST_IMAGE),/container)
DIST_PROGRAM := $(or $(PROGRAM),$(DIST_TARGET)/release/outbox)
# Packages hold their own OpenSSL and zlib. The Dockerfile and deploy/dist name the same features.
DIST_FEATURES := kafka,opentelemetry,rdkafka/ssl-vendored,rdkafka/libz-static
LYCHEE := lychee --offline --include-fragments --no-progress --no-ignore --files-from -
CLIENTS ?= typescript python java go
BENCHES := workloads claim dispatch producers memory

# $(call missing,TOOL): a failure in CI, a warning elsewhere.
missing = { echo "NOT TESTED with $(1): it is not installed; run 'make tools'" >&2; [ -z "$$CI" ]; }
# These targets share the build of `make test`, which has no Kafka. The others share that of `make test-all`.
TEST_FEATURES := --all-features
quick conformance chaos chaos-service test-browser: TEST_FEATURES := --features demo
# The same build as that of the tests, unless PROGRAM names a binary.
BUILD_PROGRAM = $(if $(PROGRAM),,cargo build $(TEST_FEATURES) --bin outbox --test project)
# The library and the program of `make test`, without compiling a dev-dependency: see tests/features.
BUILD_DEMO := cargo build --package ordered-outbox --package test-features --features demo,internals --bin outbox
WITH_METRICS := $(filter-out 0,$(METRICS))
DEBUG_PROGRAM := $(or $(PROGRAM),target/debug/outbox)

USUAL_TARGETS := up down demo shop tools quick test test-all bench-claim clients conformance lint prepare migration help-all

.PHONY: help
help: ## List the usual targets
	@$(MAKE) --no-print-directory help-all | grep $(foreach target,$(USUAL_TARGETS),-e '^  $(target) ')

.PHONY: help-all
help-all: ## List all targets
	@awk -F ':.*## ' '/^##@/ { print "\n" substr($$0, 5) } \
		/^[a-z-]+:.*## / { printf "  %-17s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)

##@ Try it

.PHONY: up
up: ## Start PostgreSQL 18 and LocalStack (idempotent)
	@localstack/up

.PHONY: down
down: ## Stop the servers and delete their data
	@localstack/down

.PHONY: prerequisites
prerequisites:
	@localstack/prerequisites $(if $(WITH_METRICS),--with-prometheus)

.PHONY: demo
demo: prerequisites up ## Deliver 1,200 messages in order despite a loss, a pause, two crashes and two gates [METRICS=1 FLOOD=1]
	@$(BUILD_DEMO) --bin demo
	@$(WITH_SERVICES) target/debug/demo $(if $(WITH_METRICS),--metrics) $(if $(filter-out 0,$(FLOOD)),--flood)

.PHONY: topic
topic: up ## Deliver through an SNS topic to two consumers, one with a filter
	@$(BUILD_DEMO) --bin topic
	@$(WITH_SERVICES) target/debug/topic

.PHONY: console
console: up ## Open the console on a running pipeline with gates to resolve [GATES=6 PROGRAM=]
	@examples/console/install
	@$(BUILD_PROGRAM)
	@$(WITH_SERVICES) GATES=$(GATES) LISTEN=$(LISTEN) exec node examples/console/main.mjs "$(DEBUG_PROGRAM)"

.PHONY: shop
shop: ## Run three services in three languages with `outbox dev` [PROGRAM=]
	@examples/shop/build
	@$(BUILD_PROGRAM)
	@cd examples/shop && exec ./run "$(abspath $(DEBUG_PROGRAM))"

# Selecting a test resolves the same dependency features as `make test-all`, so both share a build.
.PHONY: recipes
recipes: up ## Run the example services in examples/recipes [RECIPES=rails,inbox-rails]
	@cargo build --all-features --bin outbox --test project
	@$(WITH_SERVICES) RECIPES=$(RECIPES) examples/recipes/run

.PHONY: providers
providers: up ## Test the recipes for Stripe, Adyen and a provider that sends only ids [PROGRAM=]
	@$(BUILD_PROGRAM)
	@$(MAKE) --silent -C clients/python service
	@$(WITH_SERVICES) OUTBOX_PROGRAM="$(abspath $(DEBUG_PROGRAM))" \
		target/clients/python/venv/bin/python -B -m pytest -p no:cacheprovider -q tests/providers

##@ Develop

.PHONY: tools
tools: ## Install missing system packages for lint and test-all (Debian, Ubuntu)
	@.ci/tools

# What `make quick` samples and leaves out; docs/internals/testing.md explains each.
QUICK_SAMPLES := MODEL_STATES=200000 INTERLEAVINGS=20 CONSUMER_SEEDS=1
QUICK_SKIPS := localstack interleavings::pairs_race plans:: check::drift:: hundred_thousand

.PHONY: quick
quick: ## Run the unit, model and store tests on one PostgreSQL, without the slowest
	@url=$$(localstack/up --without-localstack --without-fsync) && $(TEST_THREADS) \
		env -u CI -u DATABASE_URL_PG15 DATABASE_URL="$$url" $(QUICK_SAMPLES) \
		cargo test $(TEST_FEATURES) --no-fail-fast --lib --test model --test store -- --quiet $(addprefix --skip ,$(QUICK_SKIPS))

# Tests of version-sensitive SQL repeat on PostgreSQL 15 on request, and in CI's `make test-all`.
ALSO_OLDEST := $(filter 15,$(POSTGRES))
WITH_TEST_SERVICES = $(WITH_SERVICES) $(if $(ALSO_OLDEST),,unset DATABASE_URL_PG15 &&)

.PHONY: test
test: prerequisites ## Test the engine on PostgreSQL 18 and LocalStack; also on 15 with [POSTGRES=15]
	@localstack/up $(if $(ALSO_OLDEST),--with-postgres15) --without-fsync
	@$(WITH_TEST_SERVICES) .ci/test

.PHONY: test-slow
test-slow: prerequisites ## Run the tests in tests/slow.txt, on the build of `make test` [POSTGRES=15]
	@localstack/up $(if $(ALSO_OLDEST),--with-postgres15) --without-fsync
	@$(WITH_TEST_SERVICES) .ci/test --slow

.PHONY: test-all
test-all: ALSO_OLDEST := $(or $(CI),$(ALSO_OLDEST))
test-all: prerequisites ## Also test Kafka, the console, upgrades, alerts and the chart; needs `make tools` [POSTGRES=15]
	@localstack/up $(if $(ALSO_OLDEST),--with-postgres15) --without-fsync
	@localstack/up --with-kafka --without-fsync || [ -z "$$CI" ]
	@$(WITH_TEST_SERVICES) .ci/test --all
	@$(WITH_SERVICES) tests/browser/run target/debug/outbox
	@tests/helm/run
	@if command -v node >/dev/null; then node --test benches/peers/*/*.test.mjs; else $(call missing,Node.js); fi
	@$(if $(ALSO_OLDEST),,echo "NOT TESTED with PostgreSQL 15: CI does that, and so does 'make test-all POSTGRES=15'" >&2)
	@$(WITH_SERVICES) [ -n "$$KAFKA_BROKERS" ] || $(call missing,Kafka)
	@$(WITH_SERVICES) [ -z "$$KAFKA_BROKERS" ] || [ -n "$$KAFKA_FILES" ] || { \
		echo "NOT TESTED with Kafka's TLS and SASL: run 'make down', and set ORDERED_OUTBOX_NO_DOCKER=1" >&2; [ -z "$$CI" ]; }
	@{ python3 -c 'import psycopg' || /usr/bin/python3 -c 'import psycopg'; } 2>/dev/null || $(call missing,psycopg)
	@command -v pgbouncer >/dev/null || $(call missing,PgBouncer)
	@command -v promtool >/dev/null || $(call missing,promtool)

.PHONY: test-browser
test-browser: up ## Test the console in Chromium [TEST=pattern CHROMIUM= PROGRAM=]
	@$(BUILD_PROGRAM)
	@$(WITH_SERVICES) tests/browser/run "$(DEBUG_PROGRAM)" $(if $(TEST),--test-name-pattern="$(TEST)")

.PHONY: test-chart
test-chart: ## Test what the Helm chart renders
	@tests/helm/run

.PHONY: clients
clients: up ## Lint and test the client packages [CLIENTS="python go"]
	@$(WITH_SERVICES) for client in $(CLIENTS); do $(MAKE) --no-print-directory -C clients/$$client lint test || exit; done

.PHONY: conformance
conformance: up ## Run the client packages against the program [ADAPTERS=all TEST=pattern PROGRAM=]
	@$(if $(PROGRAM),,$(BUILD_PROGRAM) --example conformance)
	@$(WITH_SERVICES) tests/conformance/run "$(DEBUG_PROGRAM)" $(or $(ADAPTERS),$(CLIENTS) rust) -- -k "$(TEST)"

# Only the command line names the account: a variable of the environment does not count.
named = $(if $(filter command line,$(origin $(1))),$($(1)))
.PHONY: test-aws
test-aws: ## Test the assumptions about SQS and SNS in your AWS account: ACCOUNT= REGION= [PARTS=]
	@exec tests/aws/run --account "$(call named,ACCOUNT)" --region "$(call named,REGION)" $(PARTS)

.PHONY: screenshot
screenshot: up ## Regenerate docs/console.png, or picture every page in target/screenshots [ALL=1]
	@tests/browser/install
	@$(BUILD_PROGRAM)
	@$(WITH_SERVICES) node tests/browser/screenshot.mjs "$(DEBUG_PROGRAM)" $(if $(filter-out 0,$(ALL)),0 3 50000)

.PHONY: chaos
chaos: ## Inject random faults, then verify [SECONDS=180 SEED=7 DESTINATION=topic]
	@localstack/up $(if $(filter 15,$(POSTGRES)),--with-postgres15)
	@$(WITH_SERVICES) CHAOS_SECONDS=$(SECONDS) CHAOS_SEED=$(SEED) CHAOS_POSTGRES=$(POSTGRES) \
		cargo test $(TEST_FEATURES) --test chaos -- --ignored --nocapture

.PHONY: chaos-service
chaos-service: up ## Inject faults into Rust services, through SQS and with `handle_own` [SECONDS=180 SEED=7 SHARING=1]
	@$(WITH_SERVICES) CHAOS_SECONDS=$(SECONDS) CHAOS_SEED=$(SEED) \
		cargo test $(TEST_FEATURES) --test ledger -- --ignored --nocapture a_service_survives_chaos_both_ways

.PHONY: chaos-inbox
chaos-inbox: up ## Inject faults from the producers to a consumer's ledger [SECONDS=180 SEED=7 DESTINATION=inbox|kafka|once HANDLER=service PROGRAM=]
	@$(WITH_SERVICES) CHAOS_SECONDS=$(SECONDS) CHAOS_SEED=$(SEED) \
		cargo test --all-features --test ledger -- --ignored --nocapture the_ledger_survives_chaos

.PHONY: chaos-chain
chaos-chain: up ## Let the second of three services lose commits [SECONDS=180 SEED=7 DESTINATION=inbox|kafka HANDLER=service SHARING=1]
	@$(WITH_SERVICES) CHAOS_SECONDS=$(SECONDS) CHAOS_SEED=$(SEED) \
		cargo test --all-features --test ledger -- --ignored --nocapture the_chain_survives_lost_commits

.PHONY: chaos-failover
chaos-failover: up ## Promote lagging standbys along direct routes, with no operator [SECONDS=180 SEED=7 DESTINATION=pgbouncer HANDLER=service]
	@$(WITH_SERVICES) CHAOS_SECONDS=$(SECONDS) CHAOS_SEED=$(SEED) \
		cargo test --all-features --test ledger -- --ignored --nocapture the_chain_survives_unattended_failovers

.PHONY: fuzz
fuzz: up ## Feed the readers of input random and damaged samples (Linux) [SECONDS=60 SEED=7]
	@$(WITH_SERVICES) FUZZ_SECONDS=$(SECONDS) FUZZ_SEED=$(SEED) .ci/fuzz

.PHONY: lint
lint: code ## Run the linters of `make code`, then clippy on the default features
	@cargo clippy --package ordered-outbox --package macro-features -- -D warnings

.PHONY: lint-workspaces
lint-workspaces: ## Run clippy on the driver recipes and the benchmark's worker, which have their own dependencies
	@SQLX_OFFLINE=true cargo clippy --manifest-path examples/drivers/Cargo.toml --target-dir target/drivers --workspace --all-targets -- -D warnings
	@SQLX_OFFLINE=true cargo clippy --manifest-path benches/peers/handler/rust/Cargo.toml --target-dir target/peers -- -D warnings

.PHONY: lint-clients
lint-clients: ## Lint the client packages, without their tests [CLIENTS="python go"]
	@for client in $(CLIENTS); do $(MAKE) --no-print-directory -C clients/$$client lint || exit; done

.PHONY: format
format: ## Run rustfmt --check, shellcheck, tsc, gofmt, go vet, ruff and mypy, and check the manual's links and quoted code
	@cargo fmt --all --check
	@git ls-files 'benches/peers/*.rs' 'examples/drivers/*.rs' | xargs rustfmt --edition 2024 --check
	@if command -v lychee >/dev/null; then git ls-files --cached --others --exclude-standard '*.md' | $(LYCHEE); else $(call missing,lychee); fi
	@if command -v shellcheck >/dev/null; then \
		git grep --untracked -lE '^#(!.*[/ ](ba)?sh$$| shellcheck shell=)' -- ':!*.md' ':!*.rs' | xargs shellcheck -x; \
	else $(call missing,shellcheck); fi
	@if command -v npm >/dev/null; then \
		$(MAKE) --silent -C clients/typescript dist/.built && \
		examples/shop/build orders && (cd examples/shop/orders && node_modules/.bin/biome ci --error-on-warnings) && \
		benches/peers/install && npm --prefix benches/peers run --silent check && \
		tests/browser/install && npm --prefix tests/browser run --silent check && \
		tests/browser/node_modules/.bin/tsc --project deploy/npm; \
	else $(call missing,npm); fi
	@if command -v go >/dev/null; then \
		for module in benches/peers/handler/go examples/shop/shipping; do \
			(cd $$module && gofmt -d . | { ! grep ''; } && go vet .) || exit; \
		done; \
	else $(call missing,Go); fi
	@if command -v python3 >/dev/null; then .ci/python && .ci/snippets; else $(call missing,Python); fi

.PHONY: code
code: format ## Run format, then clippy on all targets
	@cargo clippy --locked --workspace --lib --bins --examples --tests --bench '*' --all-features -- -D warnings

.PHONY: features
features: ## Run rustdoc, and clippy on each feature separately
	@cargo clippy --no-default-features --features cli -- -D warnings
	@RUSTDOCFLAGS="-D warnings" cargo doc --no-deps --no-default-features --features cli
	@for features in "" dispatcher config-file config-file,sqs sqs sns webhook monitoring; do \
		cargo clippy --lib --no-default-features --features "$$features" -- -D warnings || exit; \
	done

.PHONY: prepare
prepare: up ## Regenerate .sqlx/ after changing a statement or a table
	@$(WITH_SERVICES) .ci/prepare

.PHONY: check-sqlx
check-sqlx: up ## Fail if .sqlx/ is stale
	@$(WITH_SERVICES) .ci/prepare --check

.PHONY: schema
schema: up ## Regenerate schema.sql and the packages' SQL; `make test` fails if they are stale
	@$(WITH_SERVICES) UPDATE_SCHEMA=1 cargo test --all-features --test store --test project schema_sql_is_current

.PHONY: migration
migration: up ## Write the changed SQL functions into the newest migration, or into a new one [NAME=]
	@$(WITH_SERVICES) .ci/functions $(call named,NAME)
	@$(MAKE) --no-print-directory schema reference

.PHONY: reference
reference: ## Regenerate the generated pages in docs/reference; `make test-all` fails if they are stale
	@UPDATE_REFERENCE=1 cargo test --all-features --test project reference::

.PHONY: manual
manual: ## Build the manual as a site with search, in target/manual
	@if command -v mdbook >/dev/null; then mdbook build docs; else echo "mdbook is missing; run 'make release-tools'" >&2; false; fi

##@ Measure

.PHONY: bench
ifneq ($(filter-out 0,$(PEERS)),)
bench:
	@benches/peers/install
	@localstack/up
	@$(WITH_SERVICES) export QUICK=$(QUICK) PEERS=$(PEERS) && cargo bench --bench peers
else
bench: up ## Run the benchmarks [QUICK=1], or compare with other projects [PEERS=1]
	@rm -rf target/bench
	@$(WITH_SERVICES) export QUICK=$(QUICK) && { \
		cargo bench --no-fail-fast $(addprefix --bench ,$(BENCHES)); measured=$$?; \
		cargo bench --bench report || measured=1; \
		[ "$$(uname)" != Linux ] || $(MAKE) --no-print-directory --keep-going bench-live bench-handler PROGRAM=target/release/outbox || measured=1; \
		exit $$measured; }
endif

.PHONY: bench-claim
bench-claim: prerequisites up ## Measure claim throughput under hot aggregates, beside a plain NOT EXISTS claim [QUICK=1]
	@$(WITH_SERVICES) QUICK=$(QUICK) cargo bench --bench claim -- '^throughput/'

.PHONY: bench-live
bench-live: up ## Measure the database's cost per event in live traffic [QUICK=1 RATES=500 PROGRAM=]
	@benches/peers/install
	@$(if $(PROGRAM),,cargo build --release --bin outbox)
	@$(WITH_SERVICES) QUICK=$(QUICK) node benches/peers/live.mjs "$(or $(PROGRAM),target/release/outbox)" $(RATES)

.PHONY: bench-handler
bench-handler: up ## Measure the way to a handler, through SQS and beside job queues [QUICK=1 PARTS=sqs-hot LANGUAGES=go CONTENDERS= RATE= ROUNDS= PROGRAM=]
	@$(if $(PROGRAM),,cargo build --release --bin outbox)
	@$(WITH_SERVICES) exec benches/peers/handler/run "$(or $(PROGRAM),target/release/outbox)" $(PARTS)

.PHONY: bench-interfaces
bench-interfaces: up ## Time the commands, pages, SQL functions and packages on small and large inputs (Linux) [QUICK=1 PARTS=commands PROGRAM=]
	@$(if $(PROGRAM),,cargo build --release --bin outbox --example conformance)
	@$(WITH_SERVICES) QUICK=$(QUICK) exec benches/interfaces/run "$(or $(PROGRAM),target/release/outbox)" $(PARTS)

.PHONY: bench-capacity
bench-capacity: up ## Compare the adaptive concurrency with fixed ones [PARTS=1s POOLS=4 DISPATCHERS=1 ROUNDS= PROGRAM=]
	@benches/peers/install
	@$(MAKE) --silent -C clients/typescript dist/.built
	@$(if $(PROGRAM),,cargo build --release --bin outbox)
	@$(WITH_SERVICES) node benches/peers/capacity/main.mjs "$(or $(PROGRAM),target/release/outbox)" $(PARTS)

.PHONY: bench-provider
bench-provider: up ## Measure calls to a slow provider, outside and inside the transaction [QUICK=1 PARTS=suspects]
	@$(WITH_SERVICES) QUICK=$(QUICK) cargo bench --bench slow_provider -- $(PARTS)

.PHONY: bench-consumer
bench-consumer: up ## Measure a consumer's deduplication cost per message
	@$(WITH_SERVICES) benches/consumer.py

.PHONY: bench-inbox
bench-inbox: up ## Compare the inbox with sqs-consumer [QUICK=1 PARTS=gates PROGRAM=]
	@benches/peers/install
	@$(if $(PROGRAM),,cargo build --release --bin outbox)
	@$(WITH_SERVICES) QUICK=$(QUICK) node benches/peers/inbox/main.mjs "$(or $(PROGRAM),target/release/outbox)" $(PARTS)

.PHONY: bench-kafka
bench-kafka: up ## Compare with Debezium's outbox router on Kafka (Linux) [QUICK=1 PROGRAM=]
	@$(if $(PROGRAM),,cargo build --release --bin outbox --features kafka)
	@$(WITH_SERVICES) QUICK=$(QUICK) exec python3 -B benches/kafka/main.py "$(or $(PROGRAM),target/release/outbox)"

.PHONY: bench-reconcile
bench-reconcile: up ## Reconcile 1,000,000 and 10,000,000 messages [MESSAGES= PROGRAM=]
	@$(if $(PROGRAM),,cargo build --release --bin outbox)
	@$(WITH_SERVICES) benches/reconcile.py "$(or $(PROGRAM),target/release/outbox)" $(MESSAGES)

.PHONY: bench-resend
bench-resend: up ## Measure live latency during a resend [MESSAGES= RATE= PARTS=again PROGRAM=]
	@benches/peers/install
	@$(if $(PROGRAM),,cargo build --release --bin outbox)
	@$(WITH_SERVICES) MESSAGES=$(MESSAGES) RATE=$(RATE) \
		node benches/peers/resend.mjs "$(or $(PROGRAM),target/release/outbox)" $(PARTS)

.PHONY: bench-sizing
bench-sizing: up ## Measure the cost per message, and calculate shards [QUICK=1 PARTS=wal PROGRAM=]
	@benches/peers/install
	@$(if $(PROGRAM),,cargo build --release --bin outbox)
	@$(WITH_SERVICES) QUICK=$(QUICK) node benches/peers/sizing.mjs "$(or $(PROGRAM),target/release/outbox)"

.PHONY: soak
soak: up ## Check for leaks and bloat under steady load [SECONDS=600 DESTINATION=topic]
	@$(WITH_SERVICES) SOAK_SECONDS=$(SECONDS) cargo bench --bench soak

##@ Release

# A --build-arg without a value comes from the environment, or else from the Dockerfile.
.PHONY: image
image: ## Build the container image [IMAGE= RUST_IMAGE= BASE_IMAGE= FEATURES=]
	@docker build $(addprefix --build-arg ,RUST_IMAGE BASE_IMAGE FEATURES) --tag $(IMAGE) \
		--label org.opencontainers.image.version=$$(sed -n 's/^version = "\(.*\)"/\1/p' Cargo.toml) \
		--label org.opencontainers.image.revision=$$(git rev-parse HEAD) .

# A build in RUST_IMAGE links against another glibc, so it has its own target directory.
.PHONY: dist
dist: export MACOSX_DEPLOYMENT_TARGET := 11.0
dist: ## Build the wheel, npm and Debian packages, archive and image in target/dist [RUST_IMAGE= PROGRAM=]
ifeq ($(PROGRAM),)
	@$(if $(RUST_IMAGE),docker run --rm --user $$(id -u):$$(id -g) --volume "$(CURDIR)":/build --workdir /build $(RUST_IMAGE)) \
		cargo build --release --locked --bin outbox --features $(DIST_FEATURES) --target-dir $(DIST_TARGET)
endif
	@deploy/dist "$(DIST_PROGRAM)"

.PHONY: release-check
release-check: export CI := true
release-check: ## Run all recipes and the targets below (as root on Debian 12)
release-check: release-tools lint lint-workspaces features clients chaos chaos-inbox
release-check: check-workflows check-manual check-tutorial check-semver check-upgrade check-resend check-postgres19
release-check: check-package check-registries check-install check-clients check-drivers check-shop check-independence recipes providers
release-check: check-direct check-kafka check-debezium check-chain check-healing check-failover check-service check-provider
release-check: check-containers check-image check-chart check-shards check-terraform check-emulators fuzz

.PHONY: release-tools
release-tools: ## Install missing tools for release-check
	@.ci/tools --release

.PHONY: check-workflows
check-workflows: ## Run actionlint on the GitHub workflows
	@if command -v actionlint >/dev/null; then actionlint; else echo "actionlint is missing; run 'make release-tools'" >&2; false; fi

# The site's 404 page has links from the server's root.
.PHONY: check-manual
check-manual: manual ## Check the links and anchors in the site
	@find target/manual -name '*.html' ! -name 404.html | $(LYCHEE)

.PHONY: check-semver
check-semver: ## Fail for an API break since the latest release that .ci/api-breaks.txt does not list [BASELINE=]
	@.ci/semver $(BASELINE)

.PHONY: check-upgrade
check-upgrade: up ## Upgrade the latest release under load, and roll it back
	@cargo build --all-features --bin outbox --test project
	@$(WITH_SERVICES) .ci/upgrade

.PHONY: check-postgres19
check-postgres19: ## Run the Rust tests on PostgreSQL 19 [POSTGRES_BIN=]
	@localstack/up --with-postgres15 --with-kafka --without-fsync
	@$(WITH_SERVICES) .ci/postgres19

.PHONY: check-resend
check-resend: up ## Check that a resend waits out SQS's five-minute deduplication window
	@$(WITH_SERVICES) cargo test --all-features --test incidents -- --ignored

.PHONY: check-direct
check-direct: ## Inject faults between an outbox and three inboxes without a queue, and before its own handler
	@$(MAKE) --no-print-directory chaos-inbox DESTINATION=inbox SECONDS=120
	@$(MAKE) --no-print-directory chaos-inbox DESTINATION=once SECONDS=120

.PHONY: check-kafka
check-kafka: ## Inject faults from the producers to a ledger through three Kafka brokers
	@$(MAKE) --no-print-directory chaos-inbox DESTINATION=kafka SECONDS=300

.PHONY: check-debezium
check-debezium: up ## Cut over from Debezium and back, in front of an inbox (Linux) [PROGRAM=]
	@$(BUILD_PROGRAM)
	@$(WITH_SERVICES) exec python3 -B benches/kafka/cutover.py "$(DEBUG_PROGRAM)"

.PHONY: check-chain
check-chain: ## Let a service in a chain lose commits, with each route behind it
	@for route in inbox queue kafka; do $(MAKE) --no-print-directory chaos-chain DESTINATION=$$route SECONDS=120 || exit; done

.PHONY: check-healing
check-healing: up ## Let the second of three services lose 30 s in a failover, and heal by itself [SECONDS=30 DESTINATION=pgbouncer]
	@$(WITH_SERVICES) CHAOS_SECONDS=$(or $(SECONDS),30) CHAOS_SEED=$(SEED) \
		cargo test --all-features --test ledger -- --ignored --nocapture the_middle_service_heals_by_itself

.PHONY: check-failover
check-failover: ## Fail over each side of a direct route, with and without PgBouncer
	@for route in inbox pgbouncer; do $(MAKE) --no-print-directory chaos-failover DESTINATION=$$route SECONDS=120 || exit; done

.PHONY: check-service
check-service: ## Run the ledger's chaos, the lost commits and the failovers on Rust services
	@$(MAKE) --no-print-directory chaos-service SECONDS=300 TEST_FEATURES=--all-features
	@$(MAKE) --no-print-directory chaos-service SECONDS=300 TEST_FEATURES=--all-features SHARING=1
	@$(MAKE) --no-print-directory chaos-chain HANDLER=service SECONDS=120 SHARING=1
	@for route in queue inbox; do $(MAKE) --no-print-directory chaos-chain HANDLER=service DESTINATION=$$route SECONDS=120 || exit; done
	@$(MAKE) --no-print-directory chaos-failover HANDLER=service SECONDS=120
	@$(MAKE) --no-print-directory check-healing HANDLER=service

.PHONY: check-package
check-package: up dist ## Install the package on a booted Debian 12 and deliver a message
	@$(WITH_SERVICES) .ci/dist "$(DIST_PROGRAM)"

.PHONY: check-registries
check-registries: dist ## Install the wheel and the npm packages without Rust, and deliver a message [PROGRAM=]
	@.ci/registries target/dist

.PHONY: check-clients
check-clients: up ## Install each client package into a service, and test every adapter
	@$(BUILD_PROGRAM)
	@$(WITH_SERVICES) for client in $(CLIENTS); do \
		$(MAKE) --no-print-directory -C clients/$$client docs release-check PROGRAM="$(abspath $(DEBUG_PROGRAM))" || exit; \
	done
	@$(MAKE) --no-print-directory conformance ADAPTERS=all TEST_FEATURES=--all-features

.PHONY: check-drivers
check-drivers: up ## Test the recipes for other Rust drivers, and an application's `cargo sqlx prepare` [PROGRAM=]
	@$(BUILD_PROGRAM)
	@$(WITH_SERVICES) examples/drivers/run "$(DEBUG_PROGRAM)"

# The same build as that of the checkout's tests in `make test-all`.
.PHONY: check-tutorial
check-tutorial: up ## Run the shell blocks of docs/tutorial.md, with Prometheus [PROGRAM=]
	@cargo test --all-features --no-run --package ordered-outbox --package checkout --test checkout
	@$(BUILD_PROGRAM)
	@$(MAKE) --silent -C clients/python service
	@$(WITH_SERVICES) OUTBOX_PROGRAM="$(abspath $(DEBUG_PROGRAM))" CHECKOUT_PROGRAMS="$(abspath target/debug)" \
		target/clients/python/venv/bin/python -B -m pytest -p no:cacheprovider --tb=short -q tests/shop/test_tutorial.py

.PHONY: check-provider
check-provider: up ## Run the checkout through SQS, while its provider fails for longer than it keeps its keys
	@$(WITH_SERVICES) cargo test --all-features --package ordered-outbox --package checkout --test checkout \
		-- --ignored --nocapture bad_day | grep -E '^(bad day|test |thread )| was charged '

.PHONY: check-shop
check-shop: ## Kill the processes of examples/shop, with and without Kafka, and run docs/other-languages.md [TEST=pattern PROGRAM=]
	@localstack/up --with-kafka --without-fsync
	@$(BUILD_PROGRAM)
	@$(WITH_SERVICES) tests/shop/run "$(DEBUG_PROGRAM)" -k "$(TEST)"

.PHONY: check-independence
check-independence: up ## Measure the shop's latency while one consumer is down and restored, and one joins [OPTIONS=--help PROGRAM=]
	@examples/shop/build
	@$(BUILD_PROGRAM)
	@$(WITH_SERVICES) OUTBOX_PROGRAM="$(abspath $(DEBUG_PROGRAM))" \
		target/clients/python/venv/bin/python -B -u tests/shop/independence.py $(OPTIONS)

.PHONY: check-install
check-install: up dist ## Compare CPU per message of `cargo install --git` and the package
	@$(WITH_SERVICES) .ci/install

.PHONY: check-containers
check-containers: ## Test against containerized servers that are paused and killed
	@.ci/containers

.PHONY: check-image
check-image: up ## Build the image from the Dockerfile and test it
	@$(WITH_SERVICES) .ci/image

.PHONY: check-chart
check-chart: up ## Install, upgrade and roll back the chart on a real API server [PROGRAM=]
	@$(BUILD_PROGRAM)
	@$(WITH_SERVICES) tests/cluster/run chart "$(DEBUG_PROGRAM)"

.PHONY: check-shards
check-shards: up ## Run four shards from the chart; stop one, and move an aggregate [PROGRAM=]
	@$(BUILD_PROGRAM)
	@$(WITH_SERVICES) tests/cluster/run shards "$(DEBUG_PROGRAM)"

.PHONY: check-terraform
check-terraform: up ## Apply the OpenTofu module to LocalStack, and test its policies [PROGRAM=]
	@$(BUILD_PROGRAM)
	@$(WITH_SERVICES) tests/terraform/run "$(DEBUG_PROGRAM)"

.PHONY: check-emulators
check-emulators: up ## Test the script of test-aws on loopback, against LocalStack and moto
	@$(WITH_SERVICES) tests/aws/run --check
