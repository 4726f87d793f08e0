package outbox

import (
	"bytes"
	"context"
	"strings"
)

const (
	maxHeaders = 7
	// The limit of a message, less 4 KiB for the trace context and for what the outbox adds.
	maxTracedBytes = 1<<20 - 4096
)

// trace is a W3C trace context, or empty.
type trace struct{ parent, state string }

func (t trace) id() string {
	_, rest, _ := strings.Cut(t.parent, "-")
	id, _, _ := strings.Cut(rest, "-")
	return id
}

type incomingKey struct{}

// withIncoming returns the context of a function whose event has this trace, which may be empty.
func withIncoming(ctx context.Context, incoming trace) context.Context {
	return context.WithValue(ctx, incomingKey{}, incoming)
}

// addTrace never makes a valid message invalid, and never mixes two trace contexts.
func (m Message) addTrace(ctx context.Context, propagator Propagator, headers map[string]string) {
	var t trace
	if propagator != nil {
		t.parent, t.state = propagator.Inject(ctx)
	}
	incoming, isInFunction := ctx.Value(incomingKey{}).(trace)
	if incoming.parent != "" && incoming.id() != t.id() {
		t = incoming
	}
	room := maxHeaders - len(headers)
	if isInFunction {
		room-- // for outbox-cause, which the database adds
	}
	if t.parent == "" || room < 1 || hasTrace(headers) || m.mayBeNearLimit(headers) {
		return
	}
	headers["traceparent"] = t.parent
	if t.state != "" && room > 1 {
		headers["tracestate"] = t.state
	}
}

func hasTrace(headers map[string]string) bool {
	for name := range headers {
		if strings.EqualFold(name, "traceparent") || strings.EqualFold(name, "tracestate") {
			return true
		}
	}
	return false
}

func (m Message) mayBeNearLimit(headers map[string]string) bool {
	// PostgreSQL prints JSON with a space after each comma and colon.
	size := len(m.payload) + bytes.Count(m.payload, []byte(",")) + bytes.Count(m.payload, []byte(":"))
	for name, value := range headers {
		size += len(name) + len(value)
	}
	return size+len(m.aggregateType)+len(m.eventType) > maxTracedBytes
}
