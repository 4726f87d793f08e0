package outbox

import (
	"context"
	"net/http"
	"time"
)

const (
	maxBatch = 100
	// A request starts no further message after this time, so that slow messages do not add up to a timeout.
	batchTime = 250 * time.Millisecond
)

// SetBatching controls whether the inbox asks the dispatcher for several messages per request, which
// is the default. Either way, each message has a transaction of its own.
func (in *Inbox[Tx]) SetBatching(enabled bool) {
	in.isUnbatched.Store(!enabled)
}

// handle applies the events of a request in order. A result is nil if its event was not started.
func (in *Inbox[Tx]) handle(ctx context.Context, events []*envelope) []*result {
	ctx, cancel := context.WithTimeout(ctx, in.timeout)
	defer cancel()
	lastStart := time.Now().Add(min(in.batchTime, in.timeout/2))

	results := make([]*result, len(events))
	for i, e := range events {
		if err := in.transact(ctx, e); err != nil {
			// A later event could hang, and the dispatcher would then never learn of this failure.
			results[i] = in.report(ctx, err, e)
			break
		}
		results[i] = &result{Status: http.StatusNoContent}
		if !time.Now().Before(lastStart) || ctx.Err() != nil {
			break
		}
	}
	return results
}
