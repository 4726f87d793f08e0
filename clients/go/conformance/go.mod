// A module of its own, so that these dependencies are not those of the package's users.
module github.com/ordered-outbox/ordered-outbox/clients/go/conformance

go 1.25.0

require (
	cloud.google.com/go v0.121.6
	github.com/golang-migrate/migrate/v4 v4.19.1
	github.com/jackc/pgx/v5 v5.13.0
	github.com/lib/pq v1.12.3
	github.com/ordered-outbox/ordered-outbox/clients/go v0.10.0
	github.com/pressly/goose/v3 v3.27.0
	github.com/shopspring/decimal v1.6.0
	go.opentelemetry.io/otel v1.41.0
)

require (
	github.com/cespare/xxhash/v2 v2.3.0 // indirect
	github.com/jackc/pgerrcode v0.0.0-20220416144525-469b46aa5efa // indirect
	github.com/jackc/pgpassfile v1.0.0 // indirect
	github.com/jackc/pgservicefile v0.0.0-20240606120523-5a60cdf6a761 // indirect
	github.com/jackc/puddle/v2 v2.2.3 // indirect
	github.com/mfridman/interpolate v0.0.2 // indirect
	github.com/sethvargo/go-retry v0.3.0 // indirect
	github.com/standard-webhooks/standard-webhooks/libraries v1.3.0 // indirect
	go.opentelemetry.io/otel/trace v1.41.0 // indirect
	go.uber.org/multierr v1.11.0 // indirect
	golang.org/x/sync v0.22.0 // indirect
	golang.org/x/text v0.41.0 // indirect
)

replace github.com/ordered-outbox/ordered-outbox/clients/go => ../

tool github.com/ordered-outbox/ordered-outbox/clients/go/cmd/outbox-sql
