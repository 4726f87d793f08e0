package outbox_test

import (
	"context"
	"database/sql"
	"log/slog"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	outbox "github.com/ordered-outbox/ordered-outbox/clients/go"
	"github.com/ordered-outbox/ordered-outbox/clients/go/outboxtest"
)

func bookOutside[Tx any](ctx context.Context, event paidEvent, _ Tx) error {
	_, err := pool.Exec(ctx, bookSQL, event.AggregateID, event.Payload.Cents)
	return err
}

// logging returns a configuration whose inbox writes to the log.
func logging(log *strings.Builder) outbox.InboxConfig {
	return outbox.InboxConfig{Logger: slog.New(slog.NewTextHandler(log, nil))}
}

func TestCheckNamesWhatOutlivesTheRollback(t *testing.T) {
	inbox := newInbox(t, sqlDB, outbox.InboxConfig{}, func(ctx context.Context, event paidEvent, tx *sql.Tx) error {
		_, err := box.EnqueueWithoutTransaction(ctx, paid.Message(newID(), payment{1}))
		must(t, err)
		return bookOutside(ctx, event, tx)
	})
	s := &spy{TB: t}
	outboxtest.RequireApplied(s, inbox, outboxtest.Begin(t, sqlDB), paid.Message(newID(), payment{1}))
	contains(t, s.failure, "public.ledger, public.outbox kept a write")
}

func TestCheckCanBeTurnedOff(t *testing.T) {
	ctx, id := outboxtest.WithRollbackCheck(t.Context(), false), newID()
	inbox := newInbox(t, pgxDB, outbox.InboxConfig{}, bookOutside[pgx.Tx])
	must(t, outboxtest.Deliver(ctx, inbox, outboxtest.Begin(t, pgxDB), paid.Message(id, payment{1})))
	equal(t, bookings(t, pool, id), 1)
}

func TestCheckOnlyWarnsBesideOtherWriters(t *testing.T) {
	done := make(chan error)
	ctx, stop := context.WithCancel(t.Context())
	go func() {
		var err error
		for err == nil && ctx.Err() == nil {
			_, err = pool.Exec(t.Context(), "INSERT INTO ledger SELECT 'other', 1 FROM pg_sleep(0.05)")
		}
		done <- err
	}()
	defer func() {
		stop()
		must(t, <-done)
	}()
	var log strings.Builder
	inbox := newInbox(t, pgxDB, logging(&log), bookOutside[pgx.Tx])
	outboxtest.RequireApplied(t, inbox, outboxtest.Begin(t, pgxDB), paid.Message(newID(), payment{1}))
	contains(t, log.String(), "other tests write")
}

func TestCheckLeavesNoLock(t *testing.T) {
	tx := outboxtest.Begin(t, pgxDB)
	inbox := newInbox(t, pgxDB, outbox.InboxConfig{}, func(context.Context, paidEvent, pgx.Tx) error { return nil })
	outboxtest.RequireApplied(t, inbox, tx, paid.Message(newID(), payment{1}))
	query := "SELECT count(*) FROM pg_locks WHERE pid = pg_backend_pid() AND relation = 'ledger'::regclass"
	equal(t, scalar[int](t, tx, query), 0)
}

func TestCheckDoesNotWaitForOtherTests(t *testing.T) {
	_, err := outboxtest.Begin(t, pgxDB).Exec(t.Context(), "LOCK ledger")
	must(t, err)
	var log strings.Builder
	inbox := newInbox(t, pgxDB, logging(&log), func(context.Context, paidEvent, pgx.Tx) error { return nil })
	outboxtest.RequireApplied(t, inbox, outboxtest.Begin(t, pgxDB), paid.Message(newID(), payment{1}))
	contains(t, log.String(), "lock timeout")
}

func TestCheckWarnsInASnapshot(t *testing.T) {
	tx := outboxtest.Begin(t, pgxDB)
	_, err := tx.Exec(t.Context(), "SET TRANSACTION ISOLATION LEVEL REPEATABLE READ")
	must(t, err)
	var log strings.Builder
	outboxtest.RequireApplied(t, newInbox(t, pgxDB, logging(&log), book), tx, paid.Message(newID(), payment{1}))
	contains(t, log.String(), "use READ COMMITTED")
}
