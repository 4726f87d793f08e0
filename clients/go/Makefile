# `test` and `release-check` need DATABASE_URL, the URL of a PostgreSQL superuser.
VERSION := v0.11.0
TARGET := $(abspath ../../target)
BIN := $(TARGET)/clients/go
STATICCHECK_VERSION := v0.8.2
STATICCHECK := $(BIN)/staticcheck-$(STATICCHECK_VERSION)/bin/staticcheck
DIST := $(TARGET)/dist/clients/go
DOCS := $(TARGET)/docs/go
PACKAGES := outboxpgx outboxsql outboxotel outboxtest cmd/outbox-sql

export GOTOOLCHAIN := local
export GOWORK := off

.PHONY: lint test service dist docs release-check

lint: $(STATICCHECK)
	@unformatted=$$(gofmt -l .) && [ -z "$$unformatted" ] || { echo "run gofmt -w on: $$unformatted"; exit 1; }
	@for license in LICENSE*; do cmp $$license ../../$$license || exit; done
	for module in . conformance example; do (cd $$module && go vet ./... && $(STATICCHECK) ./...) || exit; done
	go -C tools vet ./...

test:
	go test -count=1 ./...
	go -C conformance test -count=1 .

service:
	go -C conformance build -o $(BIN)/service ./service

dist:
	rm -rf $(DIST)
	go -C tools run ./modzip $(CURDIR) $(VERSION) $(DIST)

docs:
	mkdir -p $(DOCS)
	go doc -all . > $(DOCS)/outbox.txt
	for package in $(PACKAGES); do go doc -all ./$$package > $(DOCS)/$${package##*/}.txt || exit; done

# The race detector, other versions and the tidiness check are too slow for `test` and `lint`.
release-check: dist
	$(if $(PROGRAM),,$(error set PROGRAM to the path of outbox))
	for module in . conformance example tools; do go -C $$module mod tidy -diff || exit; done
	go test -race -count=1 ./...
	tools/versions
	tools/release-check $(abspath $(PROGRAM)) $(DIST)

$(STATICCHECK):
	GOBIN=$(@D) go install honnef.co/go/tools/cmd/staticcheck@$(STATICCHECK_VERSION)
