package outbox

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"
)

const (
	abortSQL     = `DO $$ BEGIN RAISE 'outbox: Enqueue failed, so this transaction must not commit'; END $$`
	abortTimeout = 5 * time.Second
)

// watched maps the transaction of each running function to a channel for an Enqueue's error. It is
// not in the context, because a function may enqueue with another one.
var watched sync.Map

// abort keeps tx from committing after an error that PostgreSQL has not seen, such as a canceled
// ctx. It returns the error for the caller.
func abort[Tx any](ctx context.Context, db Driver[Tx], tx Tx, cause error) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), abortTimeout)
	defer cancel()
	if _, err := db.Join(tx)(ctx, abortSQL); sqlState(err) != "" || errors.Is(err, ErrNoTransaction) {
		return cause
	}
	cause = fmt.Errorf("%w; the transaction accepts no statement, and will not commit: "+
		"close open rows before Enqueue, or check the connection", cause)
	failures, isWatched := watched.Load(db.Identify(tx))
	if !isWatched {
		db.Discard(ctx, tx)
		return cause
	}
	// The inbox rolls back itself. A discarded connection would look like an outage to it.
	select {
	case failures.(chan error) <- cause:
	default:
	}
	return cause
}

// failIfAborted returns the error of a function, or else that of an Enqueue that could not abort tx.
func failIfAborted[Tx any](db Driver[Tx], tx Tx, function func() error) error {
	key, failures := db.Identify(tx), make(chan error, 1)
	watched.Store(key, failures)
	defer watched.Delete(key)
	if err := function(); err != nil {
		return err
	}
	select {
	case err := <-failures:
		return fmt.Errorf("the function ignored an error of Enqueue; return the error: %w", err)
	default:
		return nil
	}
}
