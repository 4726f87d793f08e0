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
	// With these, PostgreSQL ends the transaction even if this process is stuck.
	limitSQL = `
SELECT set_config('statement_timeout', $1, true), set_config('idle_in_transaction_session_timeout', $1, true)`
	applySQL         = `SELECT %s.outbox_apply($1)::text, pg_current_xact_id()::text`
	transactionIDSQL = `SELECT pg_current_xact_id()::text`
)

var errEnded = errors.New("the function ended the transaction: remove its commit or rollback, and return an error to roll back")

// transact applies an event in a transaction of its own.
func (in *Inbox[Tx]) transact(ctx context.Context, e *envelope) error {
	ctx, cancel := context.WithTimeout(ctx, in.timeout)
	defer cancel()
	transaction, err := in.db.Begin(ctx)
	if err != nil {
		return unavailable("no connection; check the database and the pool's size", err)
	}

	// In a goroutine, so that a function that ignores its context cannot keep the connection.
	result := make(chan error, 1)
	go in.protect(ctx, result, func() error {
		limit := strconv.FormatInt(in.timeout.Milliseconds(), 10)
		if _, err := in.db.Join(transaction.Tx())(ctx, limitSQL, limit); err != nil {
			return fmt.Errorf("limit the transaction: %w", err)
		}
		_, err := in.apply(ctx, e, transaction.Tx())
		return err
	})
	select {
	case err = <-result:
	case <-ctx.Done():
	}

	if late := expiry(ctx); late != nil {
		cancel()
		transaction.Abandon()
		return fmt.Errorf("the request was canceled or exceeded its timeout of %s, and was rolled back: %w", in.timeout, late)
	}
	if err == nil {
		return commit(ctx, transaction)
	}
	// lib/pq also fails the rollback of an ended transaction. A 503 would hide its early commit.
	if transaction.Rollback(ctx) != nil && expiry(ctx) == nil && !errors.Is(err, errEnded) {
		return unavailable("the connection was lost", err)
	}
	return err
}

// apply records the event, and calls its function unless it is a duplicate.
func (in *Inbox[Tx]) apply(ctx context.Context, e *envelope, tx Tx) (isNew bool, err error) {
	query := in.db.Join(tx)
	if err := in.schema.check(ctx, query, handleVersion); err != nil {
		return false, withStatus(http.StatusServiceUnavailable, err)
	}
	recorded, err := query(ctx, in.schema.qualify(applySQL), e.IdempotencyKey)
	switch {
	case sqlState(err) == lockNotAvailable:
		return false, withStatus(http.StatusConflict, err)
	case err != nil:
		return false, fmt.Errorf("outbox_apply: %w", err)
	case recorded[0][0] == "false":
		return false, nil
	}
	failure := failIfAborted(in.db, tx, func() error { return in.call(ctx, e, tx) })
	// COMMIT can report success for an aborted transaction, and outside of one.
	current, err := query(ctx, transactionIDSQL)
	switch {
	case errors.Is(err, ErrNoTransaction), err == nil && current[0][0] != recorded[0][1]:
		if failure != nil {
			return true, fmt.Errorf("%w; then: %s", errEnded, failure.Error())
		}
		return true, errEnded
	case failure != nil:
		return true, failure
	case err != nil:
		return true, fmt.Errorf("the function ignored an SQL error or left rows open; return the error, and close the rows: %w", err)
	}
	return true, nil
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

type panicError struct{ value any }

func (e panicError) Error() string { return fmt.Sprint(e.value) }

// protect sends the result of work, also after a panic.
func (in *Inbox[Tx]) protect(ctx context.Context, result chan<- error, work func() error) {
	err := errors.New("the function called runtime.Goexit")
	defer func() {
		if value := recover(); value != nil {
			err = panicError{value}
			in.log().ErrorContext(ctx, "outbox: the function panicked", "panic", err.Error(), "stack", string(debug.Stack()))
		}
		result <- err
	}()
	err = work()
}
