// Package outboxtest tests producers and handlers against PostgreSQL, without the program.
//
// The test database needs the migrations, and the test's role must own their tables.
package outboxtest

import (
	"context"
	"slices"
	"strings"
	"sync"
	"testing"

	outbox "github.com/ordered-outbox/ordered-outbox/clients/go"
	"github.com/ordered-outbox/ordered-outbox/clients/go/internal/hook"
)

// Begin returns a transaction that is rolled back when the test ends.
//
// Close a pgx pool with t.Cleanup(pool.Close): a deferred Close waits for this transaction forever.
func Begin[Tx any](t testing.TB, db outbox.Driver[Tx]) Tx {
	t.Helper()
	// t.Context() is canceled before the cleanup.
	ctx := context.Background()
	transaction, err := db.Begin(ctx)
	if err != nil {
		t.Fatalf("begin a transaction: %v", err)
	}
	t.Cleanup(func() {
		if err := transaction.Rollback(ctx); err != nil {
			t.Errorf("roll back the test's transaction: %v", err)
		}
	})
	return transaction.Tx()
}

// RequireEnqueued fails the test unless tx has enqueued exactly these messages.
//
// It compares the order within each aggregate, and everything but times, the trace context and
// the cause. It also fails while a transaction that was begun on tx is open.
func RequireEnqueued[Tx any](t testing.TB, box *outbox.Outbox[Tx], tx Tx, want ...outbox.Message) {
	t.Helper()
	require(t, box, hook.Scope{Tx: tx}, want)
}

// RequireCommitted is [RequireEnqueued] for code that commits its own transactions, such as an HTTP
// handler. It sees only what run enqueues with ctx or a context derived from it, so tests can share
// a database.
func RequireCommitted[Tx any](t testing.TB, box *outbox.Outbox[Tx], run func(ctx context.Context), want ...outbox.Message) {
	t.Helper()
	var mutex sync.Mutex
	ids := map[string][]string{}
	run(hook.WithRecorder(t.Context(), func(schema string, more []string) {
		mutex.Lock()
		defer mutex.Unlock()
		ids[schema] = append(ids[schema], more...)
	}))
	mutex.Lock()
	defer mutex.Unlock()
	require(t, box, hook.Scope{IDs: ids}, want)
}

func require(t testing.TB, box any, scope hook.Scope, messages []outbox.Message) {
	t.Helper()
	got, want, err := hook.Describe(t.Context(), box, scope, messages)
	if err != nil {
		t.Fatalf("compare the outbox: %v", err)
	}
	if !slices.Equal(got, want) {
		t.Fatalf("enqueued %d:\n\t%s\nwant %d:\n\t%s", len(got), strings.Join(got, "\n\t"), len(want), strings.Join(want, "\n\t"))
	}
}

// RequireApplied is [Deliver], and fails the test on an error.
func RequireApplied[Tx any](t testing.TB, inbox *outbox.Inbox[Tx], tx Tx, message outbox.Message) {
	t.Helper()
	if err := Deliver(t.Context(), inbox, tx, message); err != nil {
		t.Fatalf("the message was not applied: %v", err)
	}
}

// Deliver delivers a message twice, as a dispatcher may, each time in a savepoint of tx.
//
// The rollback check comes first: it calls the function, rolls back, and fails if a table has kept a
// write, such as one through the pool. So the function runs twice; see [WithRollbackCheck].
//
// It returns the function's own error, after rolling back its changes. A panic is not recovered.
// The message's time has no effect. An unordered message's aggregate id gets its suffix.
func Deliver[Tx any](ctx context.Context, inbox *outbox.Inbox[Tx], tx Tx, message outbox.Message) error {
	return hook.Deliver(ctx, inbox, tx, message)
}

// WithRollbackCheck returns a context that turns the rollback check of [Deliver] on or off. Turn it
// off for a function that writes outside its transaction on purpose, or that must run only once.
func WithRollbackCheck(ctx context.Context, isOn bool) context.Context {
	return context.WithValue(ctx, hook.RollbackCheckKey{}, isOn)
}
