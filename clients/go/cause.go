package outbox

import "context"

// A Cause is the event whose handler enqueued another, by the Source and ID that this handler got.
type Cause struct {
	Source, ID string
}

type causeKey struct{}

// CauseOf returns the cause of the event that is being handled with ctx. It returns false if that
// event was enqueued outside a handler.
func CauseOf(ctx context.Context) (Cause, bool) {
	cause, _ := ctx.Value(causeKey{}).(Cause)
	return cause, cause.Source != "" && cause.ID != ""
}

func withCause(ctx context.Context, e *envelope) context.Context {
	return context.WithValue(ctx, causeKey{}, Cause{Source: e.CauseSource, ID: e.CauseID})
}
