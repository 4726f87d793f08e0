package main

import (
	"context"
	"os"
	"testing"

	"github.com/jackc/pgx/v4"
)

func TestAnOrderLeadsToItsMessage(t *testing.T) {
	ctx := context.Background()
	url := os.Getenv("TEST_DATABASE_URL")
	if url == "" {
		t.Fatal("set TEST_DATABASE_URL")
	}
	connection, err := pgx.Connect(ctx, url)
	if err != nil {
		t.Fatal(err)
	}
	defer connection.Close(ctx) // which rolls back
	tx, err := connection.Begin(ctx)
	if err != nil {
		t.Fatal(err)
	}
	placed, err := placeOrder(ctx, tx, "customer-8", 1999)
	if err != nil {
		t.Fatal(err)
	}
	var event string
	var payload order
	read := "SELECT event_type, payload FROM messages.outbox ORDER BY id"
	if err := tx.QueryRow(ctx, read).Scan(&event, &payload); err != nil {
		t.Fatal(err)
	}
	if event != "OrderPlaced" || payload != placed {
		t.Errorf("got %s %v, not %v", event, payload, placed)
	}
}
