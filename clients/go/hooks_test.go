package outbox_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"testing"

	"github.com/jackc/pgx/v5"

	outbox "github.com/ordered-outbox/ordered-outbox/clients/go"
	"github.com/ordered-outbox/ordered-outbox/clients/go/outboxtest"
)

// spy keeps a failure instead of ending the test.
type spy struct {
	testing.TB
	failure string
}

func (s *spy) Fatalf(format string, args ...any) { s.failure += fmt.Sprintf(format, args...) }

func TestDeliveryAppliesOnce(t *testing.T) {
	tx, id := outboxtest.Begin(t, pgxDB), newID()
	outboxtest.RequireApplied(t, newInbox(t, pgxDB, outbox.InboxConfig{}, book), tx, paid.Message(id, payment{1}))
	equal(t, bookings(t, tx, id), 1)
	equal(t, bookings(t, pool, id), 0)
}

func TestDeliveryLeavesNoTimeout(t *testing.T) {
	tx := outboxtest.Begin(t, pgxDB)
	query := "SELECT string_agg(name || setting, ' ' ORDER BY name) FROM pg_settings WHERE name LIKE '%timeout'"
	before := scalar[string](t, tx, query)
	outboxtest.RequireApplied(t, newInbox(t, pgxDB, outbox.InboxConfig{}, book), tx, paid.Message(newID(), payment{1}))
	equal(t, scalar[string](t, tx, query), before)
}

func TestDeliveryReturnsTheOwnError(t *testing.T) {
	own := errors.New("no account")
	inbox := newInbox(t, pgxDB, outbox.InboxConfig{}, func(ctx context.Context, event paidEvent, tx pgx.Tx) error {
		must(t, book(ctx, event, tx))
		return own
	})
	tx, id := outboxtest.Begin(t, pgxDB), newID()
	equal(t, outboxtest.Deliver(t.Context(), inbox, tx, paid.Message(id, payment{1})), own)
	equal(t, bookings(t, tx, id), 0)
}

func TestSwallowedErrorFailsTheTest(t *testing.T) {
	inbox := newInbox(t, sqlDB, outbox.InboxConfig{}, func(ctx context.Context, event paidEvent, tx *sql.Tx) error {
		_, _ = tx.ExecContext(ctx, "SELECT 1 / $1::integer", event.Payload.Cents)
		return nil
	})
	tx, s := outboxtest.Begin(t, sqlDB), &spy{TB: t}
	outboxtest.RequireApplied(s, inbox, tx, paid.Message(newID(), payment{0}))
	contains(t, s.failure, "ignored an SQL error")
	outboxtest.RequireApplied(t, inbox, tx, paid.Message(newID(), payment{1}))
}

func TestDeliveryValidatesThePayload(t *testing.T) {
	message := outbox.Define[map[string]int]("order", "Paid").Message(newID(), nil)
	err := outboxtest.Deliver(t.Context(), newInbox(t, pgxDB, outbox.InboxConfig{}, book), outboxtest.Begin(t, pgxDB), message)
	equal(t, errors.As(err, new(*outbox.PermanentError)), true)
	fails(t, err, outbox.ErrInvalidPayload, "payload.cents is missing")
}

func TestUnorderedDeliveryHasItsSuffix(t *testing.T) {
	event, err := received(t, paid, paid.Message("order-42", payment{1}, outbox.Unordered()))
	must(t, err)
	equal(t, event.AggregateID, "order-42#"+event.ID)
	equal(t, event.EnqueuedAggregateID(), "order-42")
}

func TestEnqueuedRejectsAMissingCommit(t *testing.T) {
	tx, s, message := outboxtest.Begin(t, pgxDB), &spy{TB: t}, paid.Message(newID(), payment{1})
	own, err := tx.Begin(t.Context())
	must(t, err)
	_, err = box.Enqueue(t.Context(), own, message)
	must(t, err)
	outboxtest.RequireEnqueued(s, box, tx, message)
	contains(t, s.failure, "still open")
	must(t, own.Commit(t.Context()))
	outboxtest.RequireEnqueued(t, box, tx, message)
}

func TestEnqueuedSeesOnlyItsTransaction(t *testing.T) {
	tx := outboxtest.Begin(t, pgxDB)
	_, err := box.EnqueueWithoutTransaction(t.Context(), paid.Message(newID(), payment{1}))
	must(t, err)
	messages := []outbox.Message{
		paid.Message("order-b", payment{1}),
		paid.Message("order-a", payment{2}, outbox.Unordered()),
		outbox.DefineText("order", "Noted").Message("order-b", "<a/>"),
	}
	must(t, pgx.BeginFunc(t.Context(), tx, func(nested pgx.Tx) error {
		_, err := box.Enqueue(t.Context(), nested, messages...)
		return err
	}))
	outboxtest.RequireEnqueued(t, box, tx, messages...)
}

func TestEnqueuedReportsEveryDifference(t *testing.T) {
	box, tx := outbox.NewOutbox(sqlDB, outbox.OutboxConfig{}), outboxtest.Begin(t, sqlDB)
	first, second := paid.Message("order-a", payment{1}), paid.Message("order-a", payment{1<<53 + 1})
	_, err := box.Enqueue(t.Context(), tx, first, second)
	must(t, err)
	outboxtest.RequireEnqueued(t, box, tx, first, second)
	for name, want := range map[string][]outbox.Message{
		"count":     {first},
		"order":     {second, first},
		"digits":    {first, paid.Message("order-a", payment{1 << 53})},
		"aggregate": {paid.Message("order-0", payment{1}), second},
		"headers":   {paid.Message("order-a", payment{1}, outbox.WithHeaders(map[string]string{"a": "b"})), second},
		"unordered": {paid.Message("order-a", payment{1}, outbox.Unordered()), second},
	} {
		t.Run(name, func(t *testing.T) {
			s := &spy{TB: t}
			outboxtest.RequireEnqueued(s, box, tx, want...)
			contains(t, s.failure, `order order-a Paid {"cents": 9007199254740993}`)
		})
	}
}

func TestCommittedOmitsRollbacksAndOthers(t *testing.T) {
	kept := paid.Message(newID(), payment{1})
	outboxtest.RequireCommitted(t, box, func(ctx context.Context) {
		_, err := box.EnqueueWithoutTransaction(t.Context(), paid.Message(newID(), payment{2}))
		must(t, err)
		_, err = box.Enqueue(ctx, outboxtest.Begin(t, pgxDB), paid.Message(newID(), payment{3}))
		must(t, err)
		_, err = box.EnqueueWithoutTransaction(ctx, kept)
		must(t, err)
	}, kept)
}
