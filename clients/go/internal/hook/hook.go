// Package hook gives outboxtest and outbox-sql access to the package outbox, without adding to its API.
package hook

import "context"

// The package outbox sets these. Variables cannot be generic, so outboxtest checks the types.
var (
	// Deliver applies an outbox.Message twice in tx, with an *outbox.Inbox, after the rollback check.
	Deliver func(ctx context.Context, inbox, tx, message any) error
	// Describe returns a line for each message of an *outbox.Outbox in the scope, and for each of an
	// []outbox.Message.
	Describe func(ctx context.Context, box any, scope Scope, messages any) (got, want []string, err error)
	// NewestVersion is the newest schema version that a migration can name.
	NewestVersion int
)

// RollbackCheckKey is the context key of a bool. Without it, the check is on.
type RollbackCheckKey struct{}

// Scope selects the committed messages among IDs or, if that is nil, the messages of Tx.
type Scope struct {
	Tx any
	// IDs has the ids of each schema.
	IDs map[string][]string
}

// Recorder is told what is enqueued with a context.
type Recorder func(schema string, ids []string)

type recorderKey struct{}

// WithRecorder returns a context that reports to the recorder.
func WithRecorder(ctx context.Context, recorder Recorder) context.Context {
	return context.WithValue(ctx, recorderKey{}, recorder)
}

// Record reports to the context's recorder, if it has one.
func Record(ctx context.Context, schema string, ids []string) {
	if recorder, ok := ctx.Value(recorderKey{}).(Recorder); ok {
		recorder(schema, ids)
	}
}
