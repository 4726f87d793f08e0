// The Makefile's tools.
module github.com/ordered-outbox/ordered-outbox/clients/go/tools

go 1.27.0

require golang.org/x/mod v0.44.0
