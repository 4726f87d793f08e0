MVN := mvn --batch-mode --no-transfer-progress
DIST := $(abspath ../../target/dist/clients/java)
DOCS := $(abspath ../../target/docs/java)
SOURCES := pom.xml $(wildcard */pom.xml ../go/sql/*) $(shell find core/src spring-boot-starter/src conformance/src tests/src)
VERSION := $(shell sed -n 's|^    <version>\(.*\)</version>|\1|p' pom.xml)

# $(call copy,ARTIFACT,MODULE,JARS)
copy = to=$(DIST)/io/github/ordered-outbox/$(1)/$(VERSION) && mkdir -p $$to \
	&& cp $(2)/pom.xml $$to/$(1)-$(VERSION).pom $(if $(3),&& cp $(3) $$to)

.PHONY: lint format test service dist docs release-check

# The compiler is the linter: the profile `checks` turns on every warning and doclint, as errors.
lint: target/compiled
	$(MVN) --quiet --non-recursive spotless:check

format:
	$(MVN) --quiet --non-recursive spotless:apply

test:
	$(MVN) -Pchecks --projects tests --also-make test

service: target/compiled

target/compiled: $(SOURCES)
	$(MVN) -Pchecks test-compile
	mkdir -p target && touch $@

# The layout of a Maven repository. Copied, because `mvn deploy` would also write to ~/.m2.
dist:
	rm -rf $(DIST) */target/*.jar
	$(MVN) --quiet package source:jar-no-fork javadoc:jar
	$(call copy,ordered-outbox-parent,.)
	$(call copy,ordered-outbox,core,core/target/*.jar)
	$(call copy,ordered-outbox-spring-boot-starter,spring-boot-starter,spring-boot-starter/target/*.jar)

docs:
	rm -rf $(DOCS) && mkdir -p $(dir $(DOCS))
	$(MVN) --quiet compile javadoc:aggregate
	cp -R target/reports/apidocs $(DOCS)

release-check: dist
	./release-check "$(or $(PROGRAM),$(error set PROGRAM to the path of outbox))" $(DIST)
	./versions $(DIST)
