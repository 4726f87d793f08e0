package outbox_test

import (
	"context"
	"testing"

	"github.com/jackc/pgx/v5"

	outbox "github.com/ordered-outbox/ordered-outbox/clients/go"
	"github.com/ordered-outbox/ordered-outbox/clients/go/outboxtest"
)

type maskedNumber string

func (n maskedNumber) MarshalText() ([]byte, error) { return []byte("****" + n[len(n)-4:]), nil }

type charge struct {
	Card maskedNumber `json:"card"`
}

var (
	charged  = outbox.Define[charge]("order", "Charged")
	testCard = charge{"4242424242424242"}
)

func TestEnqueueAcceptsADeclaredConversion(t *testing.T) {
	tx := outboxtest.Begin(t, pgxDB)
	ids, err := box.Enqueue(t.Context(), tx, charged.Inexact().Message(newID(), testCard))
	must(t, err)
	equal(t, scalar[string](t, tx, "SELECT payload ->> 'card' FROM outbox WHERE id = $1", ids[0]), "****4242")
}

func TestEnqueueRefusesALoss(t *testing.T) {
	failed := outbox.Define[map[string]error]("order", "Failed")
	_, err := box.EnqueueWithoutTransaction(t.Context(), failed.Message(newID(), map[string]error{"a": context.Canceled}))
	fails(t, err, outbox.ErrInvalidMessage, "would be written as {}")
}

func TestDeliveryRejectsAConversion(t *testing.T) {
	_, err := received(t, charged, charged.Message(newID(), testCard))
	fails(t, err, outbox.ErrInvalidMessage, "payload.card does not come back equal")
	contains(t, err.Error(), "call Inexact")
}

func TestInexactEventIsDeliveredConverted(t *testing.T) {
	event, err := received(t, charged, charged.Inexact().Message(newID(), testCard))
	must(t, err)
	equal(t, event.Payload.Card, "****4242")
}

func enqueuedIn(t *testing.T, message outbox.Message) pgx.Tx {
	t.Helper()
	tx := outboxtest.Begin(t, pgxDB)
	_, err := box.Enqueue(t.Context(), tx, message)
	must(t, err)
	return tx
}

func TestEnqueueRejectsAConversion(t *testing.T) {
	_, err := box.EnqueueWithoutTransaction(t.Context(), charged.Message(newID(), testCard))
	fails(t, err, outbox.ErrInvalidMessage, "payload.card does not come back equal")
}

func TestEnqueuedAcceptsAnInexactEvent(t *testing.T) {
	message := charged.Inexact().Message(newID(), testCard)
	outboxtest.RequireEnqueued(t, box, enqueuedIn(t, message), message)
}
