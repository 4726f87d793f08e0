package conformance_test

import (
	"context"
	"database/sql"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	_ "github.com/lib/pq"

	outbox "github.com/ordered-outbox/ordered-outbox/clients/go"
	"github.com/ordered-outbox/ordered-outbox/clients/go/internal/hook"
	"github.com/ordered-outbox/ordered-outbox/clients/go/internal/testdb"
	"github.com/ordered-outbox/ordered-outbox/clients/go/outboxpgx"
	"github.com/ordered-outbox/ordered-outbox/clients/go/outboxsql"
)

const (
	secret   = "whsec_AAAA"
	threeSQL = "SELECT generate_series(1, 3)"
)

var paid = outbox.Define[int]("order", "Paid")

// Each driver fails in its own way while rows are open, and only this module has them all.
func TestIgnoredEnqueueInOpenRowsCommitsNothing(t *testing.T) {
	url, drop := testdb.Create()
	defer drop()
	pool, err := pgxpool.New(t.Context(), url)
	must(t, err)
	defer pool.Close()
	outboxSQL, err := outbox.OutboxSQLAt("", hook.NewestVersion)
	must(t, err)
	inboxSQL, err := outbox.InboxSQLAt("", hook.NewestVersion)
	must(t, err)
	_, err = pool.Exec(t.Context(), outboxSQL+inboxSQL+"CREATE TABLE ledger (test text)")
	must(t, err)

	inPgxRows := func(tx pgx.Tx, each func(pgx.Tx)) {
		rows, _ := tx.Query(t.Context(), threeSQL)
		defer rows.Close()
		for rows.Next() {
			each(tx)
		}
	}
	t.Run("pgx", func(t *testing.T) { commitsNothing(t, pool, outboxpgx.New(pool), inPgxRows) })
	t.Run("pgx savepoint", func(t *testing.T) {
		commitsNothing(t, pool, outboxpgx.New(pool), func(tx pgx.Tx, each func(pgx.Tx)) {
			_ = pgx.BeginFunc(t.Context(), tx, func(nested pgx.Tx) error {
				inPgxRows(nested, each)
				return nil
			})
		})
	})
	for _, name := range []string{"pgx", "postgres"} {
		t.Run("sql "+name, func(t *testing.T) {
			t.Setenv("PGSSLMODE", "disable")
			db, err := sql.Open(name, url)
			must(t, err)
			defer db.Close()
			commitsNothing(t, pool, outboxsql.New(db), func(tx *sql.Tx, each func(*sql.Tx)) {
				rows, err := tx.Query(threeSQL)
				if err != nil {
					t.Error(err)
					return
				}
				defer rows.Close()
				for rows.Next() {
					each(tx)
				}
			})
		})
	}
}

func commitsNothing[Tx any](t *testing.T, pool *pgxpool.Pool, db outbox.Driver[Tx], inRows func(Tx, func(Tx))) {
	box := outbox.NewOutbox(db, outbox.OutboxConfig{})
	work := func(t *testing.T, tx Tx) error {
		_, err := db.Join(tx)(t.Context(), "INSERT INTO ledger VALUES ($1)", t.Name())
		// Not the function's context: the inbox must notice the failure with any.
		inRows(tx, func(tx Tx) { _, _ = box.Enqueue(t.Context(), tx, paid.Message("order-1", 1)) })
		return err
	}
	requireNoBooking := func(t *testing.T) {
		var isBooked bool
		must(t, pool.QueryRow(t.Context(), "SELECT EXISTS (SELECT FROM ledger WHERE test = $1)", t.Name()).Scan(&isBooked))
		if isBooked {
			t.Error("the change committed without its messages")
		}
	}

	t.Run("producer", func(t *testing.T) {
		transaction, err := db.Begin(t.Context())
		must(t, err)
		must(t, work(t, transaction.Tx()))
		if transaction.Commit(t.Context()) == nil {
			t.Error("the commit succeeded")
		}
		requireNoBooking(t)
	})
	t.Run("handler", func(t *testing.T) {
		inbox, err := outbox.NewInbox(db, outbox.InboxConfig{Secrets: []string{secret}, Logger: slog.New(slog.DiscardHandler)})
		must(t, err)
		outbox.Handle(inbox, paid, func(_ context.Context, _ outbox.Event[int], tx Tx) error { return work(t, tx) })
		response := httptest.NewRecorder()
		inbox.ServeHTTP(response, newRequest(t, pool))
		if response.Code != 500 || !strings.Contains(response.Body.String(), "close open rows") {
			t.Errorf("got %d %s", response.Code, response.Body)
		}
		requireNoBooking(t)
	})
}

func newRequest(t *testing.T, pool *pgxpool.Pool) *http.Request {
	var body string
	var headers map[string]string
	query := "SELECT * FROM inbox.outbox_test_request('order', 'order-1', 'Paid', '1', secret => $1)"
	must(t, pool.QueryRow(t.Context(), query, secret).Scan(&body, &headers))
	request := httptest.NewRequest(http.MethodPost, "/", strings.NewReader(body))
	for name, value := range headers {
		request.Header.Set(name, value)
	}
	return request
}
