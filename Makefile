# `make help` lists the targets. Each one does its own set-up: nothing has to be started by hand.
.DEFAULT_GOAL := help
SHELL := /bin/bash -o pipefail
WITH_SERVICES := . localstack/env &&
IMAGE ?= ordered-outbox
# Most tests wait most of the time.
TEST_THREADS := export RUST_TEST_THREADS=$${RUST_TEST_THREADS:-8} &&
DIST_TARGET := target$(if $(RUST_IMAGE),/container)
SCRIPTS := benches/peers/install .ci/clippy .ci/containers .ci/dist .ci/docker.sh .ci/image .ci/prepare .ci/run deploy/dist deploy/debian/p* localstack/down localstack/prometheus localstack/up localstack/ready.d/10-queues.sh

.PHONY: help
help: ## List the targets
	@awk -F ':.*## ' '/^[a-z-]+:.*## / { printf "  %-10s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)

.PHONY: up
up: ## Start PostgreSQL 18 and LocalStack (idempotent)
	@localstack/up

.PHONY: down
down: ## Stop what `make up` started and remove its data
	@localstack/down

.PHONY: demo
demo: up ## 12,000 messages, 3 dispatchers, one killed, one gate: watch order hold; METRICS=1: in Prometheus, too
	@cargo build --features demo --bin outbox --bin demo
	@$(WITH_SERVICES) target/debug/demo $(if $(filter-out 0,$(METRICS)),--metrics)

.PHONY: topic
topic: up ## One SNS topic, two consumers, one with a filter: see both get their messages in order
	@cargo build --features demo --bin outbox --bin topic
	@$(WITH_SERVICES) target/debug/topic

.PHONY: recipes
recipes: up ## Run a small service in each language and framework of examples/recipes; RECIPES=prisma,django: only these
	@cargo build --bin outbox
	@$(WITH_SERVICES) RECIPES=$(RECIPES) examples/recipes/run

.PHONY: bench-consumer
bench-consumer: up ## Measure what deduplication costs a consumer per message
	@$(WITH_SERVICES) benches/consumer.py

.PHONY: test
test: ## Run every test on PostgreSQL 15 and 18 and LocalStack
	@localstack/up --with-postgres15 --without-fsync || { [ -z "$$CI" ] && localstack/up --without-fsync; }
	@$(WITH_SERVICES) $(TEST_THREADS) cargo test --all-features --no-fail-fast && cargo test --all-features --test dispatcher -- --ignored
	@$(WITH_SERVICES) if [ -z "$$DATABASE_URL_PG15" ]; then echo "NOT TESTED on PostgreSQL 15: it is not on this machine"; fi
	@if ! { python3 -c 'import psycopg' || /usr/bin/python3 -c 'import psycopg'; } 2>/dev/null; then echo "NOT TESTED with psycopg: it is not on this machine"; fi
	@if ! command -v pgbouncer >/dev/null; then echo "NOT TESTED with PgBouncer: it is not on this machine"; fi
	@if ! command -v promtool >/dev/null; then echo "NOT TESTED with Prometheus: it is not on this machine"; fi

.PHONY: chaos
chaos: ## Break everything at random for SECONDS (180), then check the record; SEED: the same troubles again; DESTINATION=topic
	@localstack/up $(if $(filter 15,$(POSTGRES)),--with-postgres15)
	@$(WITH_SERVICES) CHAOS_SECONDS=$(SECONDS) CHAOS_SEED=$(SEED) CHAOS_POSTGRES=$(POSTGRES) \
		cargo test --all-features --test chaos -- --ignored --nocapture

# A --build-arg without a value is that of the environment, or else the Dockerfile's.
.PHONY: image
image: ## Build the container image IMAGE; RUST_IMAGE, BASE_IMAGE: what to build with and on; FEATURES
	@docker build $(addprefix --build-arg ,RUST_IMAGE BASE_IMAGE FEATURES) --tag $(IMAGE) \
		--label org.opencontainers.image.version=$$(sed -n 's/^version = "\(.*\)"/\1/p' Cargo.toml) \
		--label org.opencontainers.image.revision=$$(git rev-parse HEAD) .

# What was compiled for another glibc must not be linked into it, so the image has a folder of its own.
.PHONY: dist
dist: ## Build what people install without a compiler, in target/dist; RUST_IMAGE: compile in it, where glibc is too new
	@$(if $(RUST_IMAGE),docker run --rm --user $$(id -u):$$(id -g) --volume "$(CURDIR)":/build --workdir /build $(RUST_IMAGE)) \
		cargo build --profile production --locked --bin outbox --target-dir $(DIST_TARGET)
	@deploy/dist $(DIST_TARGET)/production/outbox

.PHONY: bench
ifneq ($(filter-out 0,$(PEERS)),)
bench:
	@benches/peers/install
	@localstack/up
	@$(WITH_SERVICES) export QUICK=$(QUICK) PEERS=$(PEERS) && cargo bench --bench peers
else
bench: up ## Measure everything; QUICK=1: smaller tables, in under 5 minutes; PEERS=1: only beside what others use; DESTINATION=topic
	@rm -rf target/bench
	@$(WITH_SERVICES) export QUICK=$(QUICK) && { \
		cargo bench --no-fail-fast $(addprefix --bench ,claim dispatch retention hot_aggregate latency producers memory metrics_cost baseline); measured=$$?; \
		cargo bench --bench report && exit $$measured; }
endif

.PHONY: soak
soak: up ## Keep up a steady load for SECONDS (600), or for hours: does anything grow? Plot and figures in target/soak; DESTINATION=topic
	@$(WITH_SERVICES) SOAK_SECONDS=$(SECONDS) cargo bench --bench soak

.PHONY: lint
lint: code features ## Everything that looks at code without running it: `make code features`

.PHONY: format
format: ## rustfmt; tsc and shellcheck if npm and shellcheck are installed
	@cargo fmt --all --check
	@if command -v npm >/dev/null; then benches/peers/install && npm --prefix benches/peers run --silent check; fi
	@if command -v shellcheck >/dev/null; then shellcheck -x $(SCRIPTS); fi

.PHONY: code
code: format ## The same, and clippy of everything (warnings are errors)
	@cargo clippy --workspace --all-targets --all-features -- -D warnings

.PHONY: features
features: ## rustdoc, and clippy with each feature by itself
	@cargo clippy -- -D warnings
	@RUSTDOCFLAGS="-D warnings" cargo doc --no-deps
	@for features in "" dispatcher sqs sns monitoring; do cargo clippy --lib --no-default-features --features "$$features" -- -D warnings || exit; done

# The checked queries are compiled against a database of their own that is migrated first.
.PHONY: prepare
prepare: up ## Renew .sqlx/ after a change of a statement or a migration
	@$(WITH_SERVICES) .ci/prepare

.PHONY: schema
schema: up ## Renew schema.sql after a change of migrations
	@$(WITH_SERVICES) UPDATE_SCHEMA=1 cargo test --all-features --test store schema_sql_is_current
