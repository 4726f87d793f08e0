package outbox_test

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	standardwebhooks "github.com/standard-webhooks/standard-webhooks/libraries/go"

	outbox "github.com/ordered-outbox/ordered-outbox/clients/go"
	"github.com/ordered-outbox/ordered-outbox/clients/go/internal/hook"
	"github.com/ordered-outbox/ordered-outbox/clients/go/internal/testdb"
	"github.com/ordered-outbox/ordered-outbox/clients/go/outboxpgx"
	"github.com/ordered-outbox/ordered-outbox/clients/go/outboxtest"
)

func TestAnySchemaNameWorks(t *testing.T) {
	const name = `Ü "a'; \ %s $1 $outbox_script$ 😀`
	script, err := outbox.InboxSQLAt(name, 37)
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
		if _, err := outbox.OutboxSQLAt(name, 37); err == nil {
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

func TestUnnamedVersionIsAlways37(t *testing.T) {
	for _, unnamed := range []func(string) (string, error){outbox.OutboxSQL, outbox.InboxSQL} {
		script, err := unnamed("")
		must(t, err)
		equal(t, strings.Contains(script, "last_version CONSTANT integer := 37;"), true)
	}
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

// install also goes below the oldest version that a migration can name.
func install(t *testing.T, pool *pgxpool.Pool, scriptAt func(string, int) (string, error), version int) {
	t.Helper()
	script, err := scriptAt("", 37)
	must(t, err)
	const line = "last_version CONSTANT integer := "
	_, err = pool.Exec(t.Context(), strings.Replace(script, line+"37", fmt.Sprint(line, version), 1))
	must(t, err)
}

func TestEnqueueNeedsOnlyWhatItUses(t *testing.T) {
	pool := emptyDatabase(t)
	box := outbox.NewOutbox(outboxpgx.New(pool), outbox.OutboxConfig{})
	enqueue := func(messages ...outbox.Message) error {
		_, err := box.EnqueueWithoutTransaction(t.Context(), messages...)
		return err
	}
	plain, text := paid.Message(newID(), payment{1}), outbox.DefineText("order", "Noted").Message(newID(), "a", outbox.Unordered())
	install(t, pool, outbox.OutboxSQLAt, 18)
	fails(t, enqueue(plain), outbox.ErrOutdatedSchema, "needs 19")
	install(t, pool, outbox.OutboxSQLAt, 19)
	must(t, box.Check(t.Context()))
	must(t, enqueue(plain))
	must(t, enqueue(plain, text))
	fails(t, enqueue(plain, scanned.Message(newID(), nil)), outbox.ErrOutdatedSchema, "has version 19, and this call needs 37")
	install(t, pool, outbox.OutboxSQLAt, 37)
	must(t, enqueue(scanned.Message(newID(), nil)))
}

// oldRequest is newRequest for a schema without outbox_test_request.
func oldRequest(t *testing.T, pool *pgxpool.Pool) *http.Request {
	t.Helper()
	key := scalar[string](t, pool, `
		INSERT INTO inbox.outbox (aggregate_type, aggregate_id, event_type, payload, headers, status, done_at)
		VALUES ('order', 'order-1', 'Paid', '{}', '{"outbox:source": "shop", "outbox:id": "1"}', 'done', now())
		RETURNING coalesce((SELECT source FROM inbox.outbox_identity), inbox.outbox_location()) || '-' || id`)
	body := fmt.Sprintf(`{"specversion": "1.0", "id": "1", "source": "shop", "type": "Paid", "subject": "order-1",
		"aggregatetype": "order", "time": "2026-01-31T08:00:00Z", "idempotencykey": %q,
		"datacontenttype": "application/json", "data": {"cents": 1}}`, key)
	signer, err := standardwebhooks.NewWebhook(secret)
	must(t, err)
	now := time.Now()
	signature, err := signer.Sign("1", now, []byte(body))
	must(t, err)
	request := httptest.NewRequest(http.MethodPost, "/", strings.NewReader(body))
	request.Header = http.Header{"Webhook-Id": {"1"}, "Webhook-Timestamp": {fmt.Sprint(now.Unix())}, "Webhook-Signature": {signature}}
	return request
}

func TestInboxNeedsOnlyWhatItUses(t *testing.T) {
	var log strings.Builder
	pool := emptyDatabase(t)
	inbox := newInbox(t, outboxpgx.New(pool), logging(&log), func(context.Context, paidEvent, pgx.Tx) error { return nil })
	install(t, pool, outbox.InboxSQLAt, 30)
	must(t, inbox.Check(t.Context()))
	contains(t, log.String(), fmt.Sprintf("outbox-sql --version %d --inbox", hook.NewestVersion))
	responds(t, inbox, oldRequest(t, pool), 204, "")

	deliver := func(message outbox.Message) error {
		return pgx.BeginFunc(t.Context(), pool, func(tx pgx.Tx) error { return outboxtest.Deliver(t.Context(), inbox, tx, message) })
	}
	fails(t, deliver(paid.Message(newID(), payment{1})), outbox.ErrOutdatedSchema, "needs 36")
	install(t, pool, outbox.InboxSQLAt, 36)
	must(t, deliver(paid.Message(newID(), payment{1})))
	fails(t, deliver(scanned.Message(newID(), nil)), outbox.ErrOutdatedSchema, "needs 37")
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
