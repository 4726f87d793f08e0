package outbox_test

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	outbox "github.com/ordered-outbox/ordered-outbox/clients/go"
	"github.com/ordered-outbox/ordered-outbox/clients/go/internal/hook"
	"github.com/ordered-outbox/ordered-outbox/clients/go/internal/testdb"
	"github.com/ordered-outbox/ordered-outbox/clients/go/outboxpgx"
	"github.com/ordered-outbox/ordered-outbox/clients/go/outboxtest"
)

func TestAnySchemaNameWorks(t *testing.T) {
	const name = `Ü "a'; \ %s $1 $outbox_script$ 😀`
	script, err := outbox.InboxSQLAt(name, hook.NewestVersion)
	must(t, err)
	tx := outboxtest.Begin(t, pgxDB)
	_, err = tx.Exec(t.Context(), script)
	must(t, err)
	id := newID()
	outboxtest.RequireApplied(t, newInbox(t, pgxDB, outbox.InboxConfig{Schema: name}, book), tx, paid.Message(id, payment{1}))
	equal(t, bookings(t, tx, id), 1)
}

func TestImpossibleSchemaNameIsRejected(t *testing.T) {
	for _, name := range []string{strings.Repeat("a", 64), "a\x00", "\xff"} {
		if _, err := outbox.OutboxSQLAt(name, hook.NewestVersion); err == nil {
			t.Errorf("%q was accepted", name)
		}
	}
}

func TestMissingSchemaNamesTheRemedy(t *testing.T) {
	err := outbox.NewOutbox(pgxDB, outbox.OutboxConfig{Schema: "absent"}).Check(t.Context())
	fails(t, err, outbox.ErrOutdatedSchema, `outbox migrate --schema "absent"`)
	contains(t, err.Error(), fmt.Sprintf(`go tool outbox-sql --version %d --schema "absent"`, hook.NewestVersion))
	inbox := newInbox(t, pgxDB, outbox.InboxConfig{Schema: "absent"}, book)
	responds(t, inbox, newRequest(t, newID()), 503, `outbox migrate --inbox --schema "absent"`)
}

func TestUnknownVersionIsRejected(t *testing.T) {
	for _, version := range []int{0, 36, hook.NewestVersion + 1} {
		if _, err := outbox.OutboxSQLAt("", version); err == nil {
			t.Errorf("%d was accepted", version)
		}
	}
}

func emptyDatabase(t *testing.T) *pgxpool.Pool {
	t.Helper()
	url, drop := testdb.Create()
	t.Cleanup(drop)
	pool, err := pgxpool.New(t.Context(), url)
	must(t, err)
	t.Cleanup(pool.Close)
	return pool
}

func install(t *testing.T, pool *pgxpool.Pool, scriptAt func(string, int) (string, error), version int) {
	t.Helper()
	script, err := scriptAt("", version)
	must(t, err)
	_, err = pool.Exec(t.Context(), script)
	must(t, err)
}

func TestEnqueueNeedsTheRequiredVersion(t *testing.T) {
	pool := emptyDatabase(t)
	box := outbox.NewOutbox(outboxpgx.New(pool), outbox.OutboxConfig{})
	enqueue := func() error {
		_, err := box.EnqueueWithoutTransaction(t.Context(), paid.Message(newID(), payment{1}), scanned.Message(newID(), nil))
		return err
	}
	install(t, pool, outbox.OutboxSQLAt, 49)
	fails(t, enqueue(), outbox.ErrOutdatedSchema, "has version 49, and this package needs 50")
	install(t, pool, outbox.OutboxSQLAt, 50)
	must(t, box.Check(t.Context()))
	must(t, enqueue())
}

func TestInboxNeedsTheRequiredVersion(t *testing.T) {
	var log strings.Builder
	pool := emptyDatabase(t)
	inbox := newInbox(t, outboxpgx.New(pool), logging(&log), func(context.Context, paidEvent, pgx.Tx) error { return nil })
	install(t, pool, outbox.InboxSQLAt, 49)
	fails(t, inbox.Check(t.Context()), outbox.ErrOutdatedSchema, "needs 50")

	install(t, pool, outbox.InboxSQLAt, 50)
	must(t, inbox.Check(t.Context()))
	contains(t, log.String(), fmt.Sprintf("outbox-sql --version %d --inbox", hook.NewestVersion))
	must(t, pgx.BeginFunc(t.Context(), pool, func(tx pgx.Tx) error {
		return outboxtest.Deliver(t.Context(), inbox, tx, paid.Message(newID(), payment{1}))
	}))
	for _, eventType := range []string{"Paid", "Disputed"} {
		stored, err := inbox.ReceiveOrSkip(t.Context(), outbox.ExternalEvent{
			Source: "acquirer", ID: newID(), AggregateType: "order", AggregateID: newID(), Type: eventType, Body: []byte("{}"),
		})
		must(t, err)
		equal(t, stored, true)
	}
}

func TestCheckFailsIfTheInboxWouldDiscardAHandledType(t *testing.T) {
	pool := emptyDatabase(t)
	install(t, pool, outbox.InboxSQLAt, hook.NewestVersion)
	inbox := newInbox(t, outboxpgx.New(pool), outbox.InboxConfig{}, func(context.Context, paidEvent, pgx.Tx) error { return nil })
	inbox.Ignore("Viewed")
	list := func(eventType string) {
		_, err := pool.Exec(t.Context(), "INSERT INTO inbox.outbox_subscription VALUES ($1)", eventType)
		must(t, err)
	}

	list("Refunded")
	fails(t, inbox.Check(t.Context()), outbox.ErrOutdatedSchema, "would discard Paid,")

	list("Paid")
	must(t, inbox.Check(t.Context()))
}
