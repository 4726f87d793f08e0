package outbox_test

import (
	"context"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	outbox "github.com/ordered-outbox/ordered-outbox/clients/go"
	"github.com/ordered-outbox/ordered-outbox/clients/go/internal/hook"
	"github.com/ordered-outbox/ordered-outbox/clients/go/outboxpgx"
	"github.com/ordered-outbox/ordered-outbox/clients/go/outboxtest"
)

func TestStoringOnce(t *testing.T) {
	pool := emptyDatabase(t)
	install(t, pool, outbox.OutboxSQLAt, hook.NewestVersion)
	_, err := pool.Exec(t.Context(), "SELECT outbox_require_apply_for('order')")
	must(t, err)
	db := outboxpgx.New(pool)
	box := outbox.NewOutbox(db, outbox.OutboxConfig{})
	config := outbox.InboxConfig{Schema: "public"}
	event := paid.Message("order-1", payment{1})
	effect := paid.Message("order-1", payment{2})

	unordered := paid.Message("order-1", payment{1}, outbox.Unordered())
	for name, event := range map[string]outbox.Message{"ordered": event, "unordered": unordered} {
		t.Run("only the effect of an "+name+" event counts as enqueued", func(t *testing.T) {
			inbox := newInbox(t, db, config, func(ctx context.Context, _ paidEvent, tx pgx.Tx) error {
				_, err := box.Enqueue(ctx, tx, effect)
				return err
			})
			tx := outboxtest.Begin(t, db)
			outboxtest.RequireApplied(t, inbox, tx, event)
			outboxtest.RequireEnqueued(t, box, tx, effect)
		})
	}

	t.Run("the rollback check finds a message outside the transaction", func(t *testing.T) {
		inbox := newInbox(t, db, config, func(ctx context.Context, _ paidEvent, _ pgx.Tx) error {
			_, err := box.EnqueueWithoutTransaction(ctx, effect)
			return err
		})
		s := &spy{TB: t}
		outboxtest.RequireApplied(s, inbox, outboxtest.Begin(t, db), event)
		contains(t, s.failure, "public.outbox kept a write")
	})

	t.Run("an old schema needs the outbox's migration", func(t *testing.T) {
		_, err := pool.Exec(t.Context(), "ALTER TABLE outbox_migrations ALTER version SET DEFAULT 50")
		must(t, err)
		var log strings.Builder
		config := logging(&log)
		config.Schema = "public"
		must(t, newInbox(t, db, config, book).Check(t.Context()))
		contains(t, log.String(), "outbox migrate --schema")
	})

	t.Run("an empty schema may be the outbox's", func(t *testing.T) {
		err := newInbox(t, db, outbox.InboxConfig{Schema: "absent"}, book).Check(t.Context())
		fails(t, err, outbox.ErrOutdatedSchema, "install only the outbox")
	})
}
