package outbox_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	outbox "github.com/ordered-outbox/ordered-outbox/clients/go"
	"github.com/ordered-outbox/ordered-outbox/clients/go/internal/driver"
	"github.com/ordered-outbox/ordered-outbox/clients/go/outboxpgx"
	"github.com/ordered-outbox/ordered-outbox/clients/go/outboxtest"
)

// failsAfterBooking checks the response to a function that books and then calls finish.
func failsAfterBooking(t *testing.T, status int, text string, finish func(context.Context, pgx.Tx) error) http.Header {
	t.Helper()
	id := newID()
	inbox := newInbox(t, pgxDB, outbox.InboxConfig{}, func(ctx context.Context, event paidEvent, tx pgx.Tx) error {
		if err := book(ctx, event, tx); err != nil {
			return err
		}
		return finish(ctx, tx)
	})
	header := responds(t, inbox, newRequest(t, id), status, text)
	equal(t, bookings(t, pool, id), 0)
	return header
}

func returning(err error) func(context.Context, pgx.Tx) error {
	return func(context.Context, pgx.Tx) error { return err }
}

func TestBadConfigIsRejected(t *testing.T) {
	for name, config := range map[string]outbox.InboxConfig{
		"no secret":        {},
		"empty secret":     {Secrets: []string{secret, ""}},
		"only the prefix":  {Secrets: []string{"whsec_"}},
		"no prefix":        {Secrets: []string{"hunter22"}},
		"no Base64":        {Secrets: []string{"whsec_hunter2!"}},
		"timeout, no unit": {Secrets: []string{secret}, Timeout: 10},
	} {
		if _, err := outbox.NewInbox(pgxDB, config); err == nil || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%s: got %v", name, err)
		}
	}
}

func TestSecondFunctionPanics(t *testing.T) {
	inbox := newInbox(t, pgxDB, outbox.InboxConfig{}, book)
	panics(t, "Paid is handled or ignored already", func() { outbox.Handle(inbox, paid, book) })
}

func TestEventHasItsAttributes(t *testing.T) {
	var got paidEvent
	inbox := newInbox(t, pgxDB, outbox.InboxConfig{}, func(_ context.Context, event paidEvent, _ pgx.Tx) error {
		got = event
		return nil
	})
	tx := outboxtest.Begin(t, pgxDB)
	headers := outbox.WithHeaders(map[string]string{"tenant": "eu", "traceparent": traceparent, "tracestate": "a=b"})
	outboxtest.RequireApplied(t, inbox, tx, paid.Message("order-42", payment{7}, headers))
	equal(t, fmt.Sprint(got), fmt.Sprint(paidEvent{
		ID:     scalar[string](t, tx, "SELECT headers ->> 'outbox:id' FROM inbox.outbox WHERE created_at = now()"),
		Source: "test", Type: "Paid", AggregateType: "order", AggregateID: "order-42",
		Time:    scalar[time.Time](t, tx, "SELECT now()").UTC(),
		Headers: map[string]string{"tenant": "eu"}, TraceParent: traceparent, TraceState: "a=b", Payload: payment{7},
	}))
}

func TestOnlyTheOwnSuffixIsRemoved(t *testing.T) {
	for id, want := range map[string]string{"17": "a#7", "17-again-3": "a#7", "7": "a#7#17", "x17": "a#7#17"} {
		equal(t, paidEvent{ID: id, AggregateID: "a#7#17"}.EnqueuedAggregateID(), want)
	}
}

func TestOwnDecodingCanBeInvalid(t *testing.T) {
	header := failsAfterBooking(t, 422, "no such field", returning(fmt.Errorf("%w: no such field", outbox.ErrInvalidPayload)))
	equal(t, header.Get("Outbox-Failure"), "invalid")
}

func TestPanicRollsBack(t *testing.T) {
	failsAfterBooking(t, 500, "panic: no account", func(context.Context, pgx.Tx) error { panic("no account") })
}

func TestPanicIsLoggedWithItsStack(t *testing.T) {
	var log strings.Builder
	config := outbox.InboxConfig{Logger: slog.New(slog.NewTextHandler(&log, nil))}
	inbox := newInbox(t, pgxDB, config, func(context.Context, paidEvent, pgx.Tx) error { panic("no account") })
	responds(t, inbox, newRequest(t, newID()), 500, "")
	contains(t, log.String(), "inbox_test.go")
}

func TestGoexitRollsBack(t *testing.T) {
	failsAfterBooking(t, 500, "Goexit", func(context.Context, pgx.Tx) error {
		runtime.Goexit()
		return nil
	})
}

func TestWrappedErrorKeepsItsType(t *testing.T) {
	cause := &fs.PathError{Op: "open", Path: "rates", Err: fs.ErrNotExist}
	failsAfterBooking(t, 500, "fs.PathError: book: open rates", returning(fmt.Errorf("book: %w", cause)))
}

func TestPermanentWithoutReasonStillFails(t *testing.T) {
	header := failsAfterBooking(t, 422, "only if err is not nil", returning(outbox.Permanent(nil)))
	equal(t, header.Get("Outbox-Failure"), "permanent")
}

func TestDeferralNeedsNoReason(t *testing.T) {
	failsAfterBooking(t, 409, "deferred without a reason", returning(outbox.Defer(time.Second, nil)))
}

func TestDeferralIsRoundedUp(t *testing.T) {
	deferral := fmt.Errorf("book: %w", outbox.Defer(1100*time.Millisecond, errors.New("not yet")))
	equal(t, failsAfterBooking(t, 409, "book: not yet", returning(deferral)).Get("Retry-After"), "2")
}

func TestPgxFunctionCannotCommit(t *testing.T) {
	failsAfterBooking(t, 500, "remove the call of Commit", func(ctx context.Context, tx pgx.Tx) error { return tx.Commit(ctx) })
}

func TestRollbackIsNoSuccess(t *testing.T) {
	failsAfterBooking(t, 500, "ended the transaction", func(ctx context.Context, tx pgx.Tx) error { return tx.Rollback(ctx) })
}

func TestSQLCommitIsReported(t *testing.T) {
	inbox := newInbox(t, sqlDB, outbox.InboxConfig{}, func(_ context.Context, _ paidEvent, tx *sql.Tx) error { return tx.Commit() })
	responds(t, inbox, newRequest(t, newID()), 500, "ended the transaction")
}

func TestOpenRowsAreNoOutage(t *testing.T) {
	failsAfterBooking(t, 500, "close the rows", func(ctx context.Context, tx pgx.Tx) error {
		_, err := tx.Query(ctx, "SELECT generate_series(1, 3)")
		return err
	})
	inbox := newInbox(t, sqlDB, outbox.InboxConfig{}, func(ctx context.Context, _ paidEvent, tx *sql.Tx) error {
		_, err := tx.QueryContext(ctx, "SELECT generate_series(1, 3)")
		return err
	})
	responds(t, inbox, newRequest(t, newID()), 500, "close the rows")
}

func TestFunctionCanUseSavepoints(t *testing.T) {
	id := newID()
	inbox := newInbox(t, pgxDB, outbox.InboxConfig{}, func(ctx context.Context, event paidEvent, tx pgx.Tx) error {
		return pgx.BeginFunc(ctx, tx, func(nested pgx.Tx) error { return book(ctx, event, nested) })
	})
	responds(t, inbox, newRequest(t, id), 204, "")
	equal(t, bookings(t, pool, id), 1)
}

func TestDatabaseEnforcesTheTimeout(t *testing.T) {
	var limits string
	inbox := newInbox(t, pgxDB, outbox.InboxConfig{}, func(ctx context.Context, _ paidEvent, tx pgx.Tx) error {
		query := "SELECT current_setting('statement_timeout') || current_setting('idle_in_transaction_session_timeout')"
		return tx.QueryRow(ctx, query).Scan(&limits)
	})
	responds(t, inbox, newRequest(t, newID()), 204, "")
	equal(t, limits, "10s10s")
}

func TestStuckFunctionLosesItsConnection(t *testing.T) {
	single, err := pgxpool.New(t.Context(), databaseURL)
	must(t, err)
	defer single.Close()
	ctx, disconnect := context.WithCancel(t.Context())
	wake, late := make(chan struct{}), make(chan error)
	inbox := newInbox(t, outboxpgx.New(single), outbox.InboxConfig{}, func(_ context.Context, event paidEvent, tx pgx.Tx) error {
		disconnect()
		<-wake
		late <- book(context.Background(), event, tx)
		return nil
	})
	responds(t, inbox, newRequest(t, newID()).WithContext(ctx), 500, "rolled back")
	equal(t, single.Stat().AcquiredConns(), 0)
	close(wake)
	equal(t, <-late != nil, true)
}

func TestNoConnectionIsAnOutage(t *testing.T) {
	closed, err := pgxpool.New(t.Context(), databaseURL)
	must(t, err)
	closed.Close()
	inbox := newInbox(t, outboxpgx.New(closed), outbox.InboxConfig{}, book)
	equal(t, responds(t, inbox, newRequest(t, newID()), 503, "no connection").Get("Outbox-Failure"), "no-connection")
}

// slowPool hands out a connection only after a wait.
type slowPool struct {
	outbox.Driver[pgx.Tx]
	wait time.Duration
}

func (p slowPool) Begin(ctx context.Context) (driver.Transaction[pgx.Tx], error) {
	transaction, err := p.Driver.Begin(ctx)
	<-time.After(p.wait)
	return transaction, err
}

func hang(ctx context.Context, _ paidEvent, _ pgx.Tx) error {
	<-ctx.Done()
	return ctx.Err()
}

func TestTimeoutAfterALongWaitNamesThePool(t *testing.T) {
	inbox := newInbox(t, slowPool{pgxDB, 600 * time.Millisecond}, outbox.InboxConfig{Timeout: time.Second}, hang)
	header := responds(t, inbox, newRequest(t, newID()), 503, "the pool's size: the request waited")
	equal(t, header.Get("Outbox-Failure"), "no-connection")
}

func TestTimeoutAfterAShortWaitBelongsToTheFunction(t *testing.T) {
	inbox := newInbox(t, pgxDB, outbox.InboxConfig{Timeout: time.Second}, hang)
	equal(t, responds(t, inbox, newRequest(t, newID()), 500, "exceeded its timeout").Get("Outbox-Failure"), "")
}

func TestConsumedBodyIsNamed(t *testing.T) {
	request := newRequest(t, newID())
	_, err := io.ReadAll(request.Body)
	must(t, err)
	responds(t, newInbox(t, pgxDB, outbox.InboxConfig{}, book), request, 500, "middleware")
}

func TestHugeBodyIsRejected(t *testing.T) {
	request := httptest.NewRequest(http.MethodPost, "/", strings.NewReader(strings.Repeat(" ", 10<<20+1)))
	responds(t, newInbox(t, pgxDB, outbox.InboxConfig{}, book), request, 413, "too large")
}

func TestOnlyPostIsAccepted(t *testing.T) {
	responds(t, newInbox(t, pgxDB, outbox.InboxConfig{}, book), httptest.NewRequest(http.MethodGet, "/", nil), 405, "POST")
}
