# `test` and `release-check` need DATABASE_URL: a superuser of a PostgreSQL for tests.
export CHECKPOINT_DISABLE := 1
export PRISMA_HIDE_UPDATE_MESSAGE := 1

BIN := node_modules/.bin
EXTRAS := extras/node_modules/.bin
DIST := ../../target/dist/clients/typescript
NODE_TEST := node --enable-source-maps --test --test-reporter=spec --test-timeout=120000

.DELETE_ON_ERROR:
.PHONY: lint format test service extras test-extras dist docs release-check

lint: build/.built
	$(BIN)/biome ci --error-on-warnings

format: node_modules/.installed
	$(BIN)/biome check --write

test: build/.built
	$(NODE_TEST) build/tests/*.test.js

service: build/.built

# Prisma and the release tools are too large for every CI run, so they have a package of their own.
extras: build/.built extras/generated/client.ts

test-extras: extras
	$(BIN)/tsc --project extras
	$(EXTRAS)/tsx --test --test-reporter=spec extras/prisma.test.ts

dist: dist/.built
	cp ../../LICENSE-APACHE ../../LICENSE-MIT .
	rm -rf $(DIST) && mkdir -p $(DIST)
	npm pack --loglevel=warn --pack-destination $(DIST)

docs: dist/.built extras/node_modules/.installed
	$(EXTRAS)/typedoc --out ../../target/docs/typescript

release-check: dist test-extras
	$(if $(PROGRAM),,$(error set PROGRAM to the path of outbox))
	$(EXTRAS)/publint --strict $(DIST)/*.tgz
	$(EXTRAS)/attw --format ascii $(DIST)/*.tgz
	scripts/release-check $(PROGRAM) $(DIST)/*.tgz
	scripts/check-versions $(DIST)/*.tgz

node_modules/.installed: package-lock.json
	npm ci --ignore-scripts
	touch $@

extras/node_modules/.installed: extras/package-lock.json
	cd extras && npm ci
	touch $@

extras/generated/client.ts: extras/prisma/schema.prisma extras/node_modules/.installed
	cd extras && $(BIN)/prisma generate
	touch $@

src/sql.generated.ts: scripts/embed-sql.js $(wildcard ../go/sql/*.sql)
	node $<

dist/.built: node_modules/.installed src/sql.generated.ts tsconfig.base.json $(wildcard src/*.* src/*/*.ts)
	rm -rf dist
	$(BIN)/tsc --project src
	$(BIN)/tsc --project src --module commonjs --moduleResolution bundler --outDir dist/cjs
	echo '{"type": "commonjs"}' > dist/cjs/package.json
	touch $@

build/.built: dist/.built tsconfig.json $(wildcard tests/*.ts conformance/*.ts conformance/*/*.ts)
	rm -rf build
	$(BIN)/tsc
	touch $@
