package main

import (
	"os"
	"testing"

	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/ordered-outbox/ordered-outbox/clients/go/outboxpgx"
	"github.com/ordered-outbox/ordered-outbox/clients/go/outboxtest"
)

func TestPaymentIsBookedOnce(t *testing.T) {
	pool, err := pgxpool.New(t.Context(), os.Getenv("DATABASE_URL"))
	must(t, err)
	t.Cleanup(pool.Close) // not defer, which would wait for tx forever
	db := outboxpgx.New(pool)
	box, inbox, err := setUp(db)
	must(t, err)
	tx := outboxtest.Begin(t, db) // rolled back when the test ends
	paid := OrderPaid.Message("order-7", Payment{Cents: 1999})
	must(t, pay(t.Context(), box, tx, "order-7", 1999))
	outboxtest.RequireEnqueued(t, box, tx, paid)
	outboxtest.RequireApplied(t, inbox, tx, paid) // also finds a write outside tx

	var cents int64
	must(t, tx.QueryRow(t.Context(), "SELECT sum(cents) FROM ledger WHERE order_id = 'order-7'").Scan(&cents))
	if cents != 1999 {
		t.Errorf("booked %d cents, want 1999", cents)
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
