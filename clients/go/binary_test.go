package outbox_test

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	outbox "github.com/ordered-outbox/ordered-outbox/clients/go"
	"github.com/ordered-outbox/ordered-outbox/clients/go/outboxtest"
)

var scanned = outbox.DefineBinary("order", "Scanned", "image/png")

// received returns what a function for the definition gets.
func received[T any](t *testing.T, definition outbox.Definition[T], message outbox.Message) (got outbox.Event[T], err error) {
	t.Helper()
	inbox, err := outbox.NewInbox(pgxDB, outbox.InboxConfig{Secrets: []string{secret}})
	must(t, err)
	outbox.Handle(inbox, definition, func(_ context.Context, event outbox.Event[T], _ pgx.Tx) error {
		got = event
		return nil
	})
	err = outboxtest.Deliver(t.Context(), inbox, outboxtest.Begin(t, pgxDB), message)
	return got, err
}

func TestDeliveryPassesTheBytes(t *testing.T) {
	all := make([]byte, 256)
	for i := range all {
		all[i] = byte(i)
	}
	for name, data := range map[string][]byte{"nil": nil, "empty": {}, "all": all} {
		t.Run(name, func(t *testing.T) {
			event, err := received(t, scanned.OrTombstone(), scanned.Message(newID(), data))
			must(t, err)
			equal(t, event.Type, "Scanned")
			equal(t, string(event.Payload), string(data))
			equal(t, event.IsTombstone, false)
		})
	}
}

func TestBytesOfJSONStayBytes(t *testing.T) {
	definition := outbox.DefineBinary("order", "Scanned", "application/json")
	event, err := received(t, definition, definition.Message(newID(), []byte(" {} ")))
	must(t, err)
	equal(t, string(event.Payload), " {} ")
}

func TestEnqueuedComparesTheBytes(t *testing.T) {
	tx, s := outboxtest.Begin(t, pgxDB), &spy{TB: t}
	_, err := box.Enqueue(t.Context(), tx, scanned.Message("order-a", []byte{0xff}))
	must(t, err)
	outboxtest.RequireEnqueued(t, box, tx, scanned.Message("order-a", []byte{0xff}))
	outboxtest.RequireEnqueued(s, box, tx, scanned.Message("order-a", []byte{0xfe}))
	contains(t, s.failure, `"/w=="`)
}

func TestTraceCountsTheBinaryHeader(t *testing.T) {
	box, tx := outbox.NewOutbox(pgxDB, outbox.OutboxConfig{Propagator: fixedTrace{}}), outboxtest.Begin(t, pgxDB)
	headers := map[string]string{}
	for name := range strings.FieldsSeq("a b c d e") {
		headers[name] = "x"
	}
	ids, err := box.Enqueue(t.Context(), tx, scanned.Message(newID(), nil, outbox.WithHeaders(headers)))
	must(t, err)
	query := "SELECT concat(headers ->> 'traceparent', headers ->> 'tracestate') FROM outbox WHERE id::text = $1"
	equal(t, scalar[string](t, tx, query, ids[0]), traceparent)
}

func TestBinaryHeaderIsReserved(t *testing.T) {
	message := paid.Message(newID(), payment{1}, outbox.WithHeaders(map[string]string{"outbox-binary": "image/png"}))
	_, err := box.EnqueueWithoutTransaction(t.Context(), message)
	fails(t, err, outbox.ErrInvalidMessage, "DefineBinary")
}

func TestMalformedContentTypePanics(t *testing.T) {
	panics(t, "needs a content type", func() { outbox.DefineBinary("order", "Scanned", "png") })
}

func TestJSONEventCanAcceptATombstone(t *testing.T) {
	event, err := received(t, paid.OrTombstone(), paid.Tombstone(newID()))
	must(t, err)
	equal(t, event.IsTombstone, true)
}

func TestTombstoneIsNotZeroBytes(t *testing.T) {
	_, err := received(t, scanned, scanned.Tombstone(newID()))
	equal(t, errors.As(err, new(*outbox.PermanentError)), true)
	contains(t, err.Error(), "OrTombstone")
}

func TestTombstoneCannotBeEnqueued(t *testing.T) {
	_, err := box.EnqueueWithoutTransaction(t.Context(), scanned.Tombstone(newID()))
	fails(t, err, outbox.ErrInvalidMessage, "tombstone")
}
