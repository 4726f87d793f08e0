package outbox_test

import (
	"context"
	"log/slog"
	"math"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	outbox "github.com/ordered-outbox/ordered-outbox/clients/go"
	"github.com/ordered-outbox/ordered-outbox/clients/go/outboxpgx"
	"github.com/ordered-outbox/ordered-outbox/clients/go/outboxtest"
)

const traceparent = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01"

// fixedTrace replaces outboxotel, which `go mod tidy` would otherwise download for every user.
type fixedTrace struct{}

func (fixedTrace) Inject(context.Context) (string, string) { return traceparent, "a=b" }

func (key fixedTrace) Extract(ctx context.Context, parent, _ string) context.Context {
	return context.WithValue(ctx, key, parent)
}

// stored enqueues a message alone and in a batch, and returns an expression of its row.
func stored(t *testing.T, box *outbox.Outbox[pgx.Tx], expression string, options ...outbox.Option) string {
	t.Helper()
	tx := outboxtest.Begin(t, pgxDB)
	message := paid.Message(newID(), payment{1}, options...)
	one, err := box.Enqueue(t.Context(), tx, message)
	must(t, err)
	many, err := box.Enqueue(t.Context(), tx, message, message)
	must(t, err)
	query := "SELECT (" + expression + ")::text FROM outbox WHERE id::text = $1"
	value := scalar[string](t, tx, query, one[0])
	equal(t, scalar[string](t, tx, query, many[1]), value)
	return value
}

func TestOptionsAreStored(t *testing.T) {
	noon := time.Date(2100, 1, 1, 14, 0, 0, 0, time.FixedZone("", 7200))
	for expression, option := range map[string]outbox.Option{
		`headers = '{"tenant": "eu"}'`:                               outbox.WithHeaders(map[string]string{"tenant": "eu"}),
		"available_at = '2100-01-01 12:00Z'":                         outbox.WithTime(noon),
		"available_at - now() BETWEEN '59 minutes' AND '61 minutes'": outbox.WithDelay(time.Hour),
		"aggregate_id LIKE '%#' || id":                               outbox.Unordered(),
	} {
		t.Run(expression, func(t *testing.T) { equal(t, stored(t, box, expression, option), "true") })
	}
}

func TestTraceYieldsToHeaders(t *testing.T) {
	box := outbox.NewOutbox(pgxDB, outbox.OutboxConfig{Propagator: fixedTrace{}})
	numbered := func(count int) map[string]string {
		headers := map[string]string{}
		for i := range count {
			headers["h"+strconv.Itoa(i)] = "x"
		}
		return headers
	}
	for name, test := range map[string]struct {
		headers map[string]string
		want    string
	}{
		"none": {nil, traceparent + " a=b"},
		"six":  {numbered(6), traceparent},
		"own":  {map[string]string{"TraceParent": "mine"}, ""},
	} {
		t.Run(name, func(t *testing.T) {
			expression := "concat_ws(' ', headers ->> 'traceparent', headers ->> 'tracestate')"
			equal(t, stored(t, box, expression, outbox.WithHeaders(test.headers)), test.want)
		})
	}
}

func TestTraceReachesTheFunction(t *testing.T) {
	var got any
	inbox := newInbox(t, pgxDB, outbox.InboxConfig{Propagator: fixedTrace{}}, func(ctx context.Context, _ paidEvent, _ pgx.Tx) error {
		got = ctx.Value(fixedTrace{})
		return nil
	})
	message := paid.Message(newID(), payment{1}, outbox.WithHeaders(map[string]string{"traceparent": traceparent}))
	outboxtest.RequireApplied(t, inbox, outboxtest.Begin(t, pgxDB), message)
	equal(t, got, any(traceparent))
}

func TestNilTransactionIsRejected(t *testing.T) {
	message := paid.Message(newID(), payment{1})
	_, err := box.Enqueue(t.Context(), nil, message)
	fails(t, err, outbox.ErrNoTransaction, "EnqueueWithoutTransaction")
	_, err = outbox.NewOutbox(sqlDB, outbox.OutboxConfig{}).Enqueue(t.Context(), nil, message)
	fails(t, err, outbox.ErrNoTransaction, "EnqueueWithoutTransaction")
}

func TestCommitStatementEndsTheTransaction(t *testing.T) {
	tx := outboxtest.Begin(t, pgxDB)
	_, err := tx.Exec(t.Context(), "COMMIT")
	must(t, err)
	_, err = box.Enqueue(t.Context(), tx, paid.Message(newID(), payment{1}))
	fails(t, err, outbox.ErrNoTransaction, "before it ends")
}

func TestInvalidMessageNamesItsCause(t *testing.T) {
	header := func(name, value string) outbox.Message {
		return paid.Message(newID(), payment{1}, outbox.WithHeaders(map[string]string{name: value}))
	}
	tx := outboxtest.Begin(t, pgxDB)
	for cause, message := range map[string]outbox.Message{
		"no event type":        {},
		"NaN":                  outbox.Define[float64]("order", "Weighed").Message(newID(), math.NaN()),
		"payload is not UTF-8": outbox.DefineText("order", "Noted").Message(newID(), "\xff"),
		"header is not UTF-8":  header("name", "\xff"),
		"reserved":             header("outbox:body", "text"),
	} {
		_, err := box.Enqueue(t.Context(), tx, paid.Message(newID(), payment{1}), message)
		fails(t, err, outbox.ErrInvalidMessage, cause)
	}
}

func TestWriteOnlyPayloadIsLoggedOnce(t *testing.T) {
	var log strings.Builder
	defer slog.SetDefault(slog.Default())
	slog.SetDefault(slog.New(slog.NewTextHandler(&log, nil)))
	message := outbox.Define[any]("order", "Paid").Message(newID(), payment{1})
	_, err := outbox.NewOutbox(pgxDB, outbox.OutboxConfig{}).Enqueue(t.Context(), outboxtest.Begin(t, pgxDB), message, message)
	must(t, err)
	equal(t, strings.Count(log.String(), "event_type=Paid field=payload"), 1)
}

func TestFailedEnqueuePreventsCommit(t *testing.T) {
	t.Run("pgx", func(t *testing.T) { failedEnqueuePreventsCommit(t, pgxDB) })
	t.Run("sql", func(t *testing.T) { failedEnqueuePreventsCommit(t, sqlDB) })
}

func failedEnqueuePreventsCommit[Tx any](t *testing.T, db outbox.Driver[Tx]) {
	canceled, cancel := context.WithCancel(t.Context())
	cancel()
	valid := paid.Message(newID(), payment{1})
	for name, test := range map[string]struct {
		ctx     context.Context
		schema  string
		message outbox.Message
		want    error
	}{
		"invalid message":  {t.Context(), "", outbox.Message{}, outbox.ErrInvalidMessage},
		"missing schema":   {t.Context(), "absent", valid, outbox.ErrOutdatedSchema},
		"canceled context": {canceled, "", valid, context.Canceled},
	} {
		t.Run(name, func(t *testing.T) {
			id := newID()
			transaction, err := db.Begin(t.Context())
			must(t, err)
			_, err = db.Join(transaction.Tx())(t.Context(), bookSQL, id, 1)
			must(t, err)
			_, err = outbox.NewOutbox(db, outbox.OutboxConfig{Schema: test.schema}).Enqueue(test.ctx, transaction.Tx(), test.message)
			equal(t, transaction.Commit(t.Context()) != nil, true)
			fails(t, err, test.want, "")
			equal(t, bookings(t, pool, id), 0)
		})
	}
}

func TestIgnoredEnqueueErrorFailsTheRequest(t *testing.T) {
	failsAfterBooking(t, 500, "return the error", func(ctx context.Context, tx pgx.Tx) error {
		_, _ = box.Enqueue(ctx, tx, outbox.Message{})
		return nil
	})
}

func TestEveryQueryModeWorks(t *testing.T) {
	for _, mode := range []pgx.QueryExecMode{pgx.QueryExecModeExec, pgx.QueryExecModeSimpleProtocol} {
		config := pool.Config()
		config.ConnConfig.DefaultQueryExecMode = mode
		unprepared, err := pgxpool.NewWithConfig(t.Context(), config)
		must(t, err)
		t.Cleanup(unprepared.Close)
		db := outboxpgx.New(unprepared)
		box, tx := outbox.NewOutbox(db, outbox.OutboxConfig{}), outboxtest.Begin(t, db)
		now, later := paid.Message(newID(), payment{1}), paid.Message(newID(), payment{2}, outbox.WithDelay(time.Hour))
		for _, messages := range [][]outbox.Message{{now}, {later}, {now, later}} {
			_, err = box.Enqueue(t.Context(), tx, messages...)
			must(t, err)
		}
		outboxtest.RequireEnqueued(t, box, tx, now, now, later, later)
		responds(t, newInbox(t, db, outbox.InboxConfig{}, book), newRequest(t, newID()), 204, "")
	}
}

func TestUselessDefinitionPanics(t *testing.T) {
	type hidden struct{ _ int }
	panics(t, "export the fields", func() { outbox.Define[hidden]("order", "Paid") })
	panics(t, "needs an aggregate type", func() { outbox.DefineText("", "Paid") })
}
