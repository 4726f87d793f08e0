package outbox

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"runtime/debug"
	"strconv"
	"strings"
	"time"

	"github.com/ordered-outbox/ordered-outbox/clients/go/internal/driver"
)

const (
	transactionIDSQL = `SELECT pg_current_xact_id()::text`
	applySQL         = transactionIDSQL + `, %s.outbox_apply($1)::text`
	// With these, PostgreSQL ends the transaction even if this process is stuck.
	limitsSQL = `,
set_config('statement_timeout', $2, true), set_config('idle_in_transaction_session_timeout', $2, true)`
)

var (
	errEnded    = errors.New("the function ended the transaction: remove its commit or rollback, and return an error to roll back")
	errReadOnly = errors.New("the database is read-only, and may be a standby")
)

// transact applies an event in a transaction of its own, before the deadline of ctx.
func (in *Inbox[Tx]) transact(ctx context.Context, e *envelope) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	began := time.Now()
	transaction, err := in.db.Begin(ctx)
	if err != nil {
		return noConnection(err)
	}
	waited := time.Since(began)

	// In a goroutine, so that a function that ignores its context cannot keep the connection.
	done := make(chan error, 1)
	go in.protect(ctx, done, func() error {
		_, err := in.apply(ctx, e, transaction.Tx(), strconv.FormatInt(in.timeout.Milliseconds(), 10))
		return err
	})
	select {
	case err = <-done:
	case <-ctx.Done():
	}

	if late := expiry(ctx); late != nil {
		cancel()
		transaction.Abandon()
		if errors.Is(late, context.DeadlineExceeded) && waited > in.timeout/2 {
			return noConnection(fmt.Errorf("the request waited %s of its %s for one, and was rolled back",
				waited.Round(time.Millisecond), in.timeout))
		}
		return fmt.Errorf("the request was canceled or exceeded its timeout of %s, and was rolled back: %w", in.timeout, late)
	}
	if err == nil {
		return commit(ctx, transaction)
	}
	if errors.Is(err, errReadOnly) {
		transaction.Disconnect(ctx)
		return err
	}
	// lib/pq also fails the rollback of an ended transaction. A 503 would hide its early commit.
	if transaction.Rollback(ctx) != nil && expiry(ctx) == nil && !errors.Is(err, errEnded) {
		return unavailable("the connection was lost", err)
	}
	return err
}

// apply records the event, and calls its function unless it is a duplicate. The limit is PostgreSQL's
// timeout in milliseconds, or empty for none.
func (in *Inbox[Tx]) apply(ctx context.Context, e *envelope, tx Tx, limit string) (isNew bool, err error) {
	query := in.db.Join(tx)
	if err := in.schema.check(ctx, query); err != nil {
		return false, withStatus(http.StatusServiceUnavailable, err)
	}
	statement, arguments := applySQL, []any{e.IdempotencyKey}
	if limit != "" {
		statement, arguments = applySQL+limitsSQL, append(arguments, limit)
	}
	rows, err := query(ctx, in.schema.qualify(statement), arguments...)
	switch {
	case sqlState(err) == lockNotAvailable:
		return false, withStatus(http.StatusConflict, err)
	case sqlState(err) == readOnly:
		return false, withStatus(http.StatusServiceUnavailable, fmt.Errorf("%w: %w", errReadOnly, err))
	case err != nil:
		return false, fmt.Errorf("outbox_apply: %w", err)
	}
	transactionID, isNew := rows[0][0], rows[0][1] == "true"
	if !isNew {
		return false, nil
	}
	failure := failIfAborted(in.db, tx, func() error { return in.call(ctx, e, tx) })
	rows, err = query(ctx, transactionIDSQL)
	return true, checkFunction(failure, transactionID, rows, err)
}

// checkFunction judges a function by its own failure, and by the result of reading the transaction's
// id afterwards. COMMIT can report success for an aborted transaction, and outside of one.
func checkFunction(failure error, transactionID string, rows [][]string, err error) error {
	switch {
	case errors.Is(err, ErrNoTransaction), err == nil && rows[0][0] != transactionID:
		if failure != nil {
			return fmt.Errorf("%w; then: %s", errEnded, failure.Error())
		}
		return errEnded
	case failure != nil:
		return failure
	case err != nil:
		return fmt.Errorf("the function ignored an SQL error or left rows open; return the error, and close the rows: %w", err)
	}
	return nil
}

func commit[Tx any](ctx context.Context, transaction driver.Transaction[Tx]) error {
	err := transaction.Commit(ctx)
	if err == nil {
		return nil
	}
	// These classes end the session, which can happen after the commit.
	state := sqlState(err)
	for _, class := range []string{"08", "57P", "58", "XX"} {
		if state == "" || strings.HasPrefix(state, class) {
			return unavailable("the result of the commit is unknown", err)
		}
	}
	return fmt.Errorf("the commit failed: %w", err)
}

// expiry is ctx.Err(), but does not wait for a timer: PostgreSQL's own can fire first.
func expiry(ctx context.Context) error {
	if deadline, _ := ctx.Deadline(); !time.Now().Before(deadline) {
		return context.DeadlineExceeded
	}
	return ctx.Err()
}

func unavailable(what string, cause error) error {
	return withStatus(http.StatusServiceUnavailable, fmt.Errorf("%s: %w", what, cause))
}

// noConnection marks an outage for which a longer timeout is no remedy.
func noConnection(cause error) error {
	return &statusError{
		status:  http.StatusServiceUnavailable,
		headers: map[string]string{"outbox-failure": "no-connection"},
		cause:   fmt.Errorf("no connection; check the database and the pool's size: %w", cause),
	}
}

type panicError struct{ value any }

func (e panicError) Error() string { return fmt.Sprint(e.value) }

// protect sends the result of work, also after a panic.
func (in *Inbox[Tx]) protect(ctx context.Context, done chan<- error, work func() error) {
	err := errors.New("the function called runtime.Goexit")
	defer func() {
		if value := recover(); value != nil {
			err = panicError{value}
			in.log().ErrorContext(ctx, "outbox: the function panicked", "panic", err.Error(), "stack", string(debug.Stack()))
		}
		done <- err
	}()
	err = work()
}
