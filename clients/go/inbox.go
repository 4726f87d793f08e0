package outbox

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	standardwebhooks "github.com/standard-webhooks/standard-webhooks/libraries/go"
)

// InboxConfig configures an [Inbox].
type InboxConfig struct {
	// Secrets verify signatures, and start with "whsec_". One is required; pass two during a rotation.
	Secrets []string
	// Schema holds the inbox. The default is "inbox".
	Schema string
	// Timeout limits a whole request, including the wait for a connection. Keep it at or
	// below the dispatcher's --publish-timeout. The default of both is 10 s.
	Timeout time.Duration
	// Propagator, if set, makes the function's own spans part of the producer's trace. What the
	// function enqueues with its context continues that trace in any case.
	Propagator Propagator
	// Logger gets failures, and the stacks of panics. The default is [slog.Default].
	Logger *slog.Logger
}

// An Inbox is the [net/http.Handler] that applies messages in transactions of the type Tx.
// It is safe for concurrent use.
type Inbox[Tx any] struct {
	db         Driver[Tx]
	schema     *schema
	verifiers  []*standardwebhooks.Webhook
	timeout    time.Duration
	batchTime  time.Duration
	propagator Propagator
	logger     *slog.Logger

	isUnbatched atomic.Bool

	mutex     sync.RWMutex
	functions map[route]function[Tx]
}

// route selects a function. Without an aggregate type, it is the fallback for its event type.
type route struct{ aggregateType, eventType string }

// function decodes a payload, and calls the user's function.
type function[Tx any] func(context.Context, *envelope, Tx) error

// NewInbox returns an inbox without functions; add them with [Handle]. It does not connect.
func NewInbox[Tx any](db Driver[Tx], config InboxConfig) (*Inbox[Tx], error) {
	timeout := cmp.Or(config.Timeout, 10*time.Second)
	if timeout < time.Millisecond || timeout > 24*time.Hour {
		return nil, fmt.Errorf("outbox: the timeout is %s: use 1ms to 24h, such as 10 * time.Second", timeout)
	}
	if len(config.Secrets) == 0 {
		return nil, errors.New("outbox: an inbox needs a secret: set Secrets to that of the dispatcher")
	}
	verifiers := make([]*standardwebhooks.Webhook, len(config.Secrets))
	for i, secret := range config.Secrets {
		secret = strings.TrimSpace(secret)
		verifier, err := standardwebhooks.NewWebhook(secret)
		if err != nil || !strings.HasPrefix(secret, "whsec_") {
			return nil, fmt.Errorf("outbox: Secrets[%d] is empty or malformed: "+
				"pass that of the dispatcher, whsec_ followed by Base64", i)
		}
		verifiers[i] = verifier
	}
	return &Inbox[Tx]{
		db:         db,
		schema:     &schema{name: cmp.Or(config.Schema, defaultInboxSchema), isInbox: true},
		verifiers:  verifiers,
		timeout:    timeout,
		batchTime:  batchTime,
		propagator: config.Propagator,
		logger:     config.Logger,
		functions:  map[route]function[Tx]{},
	}, nil
}

// Handle makes apply the function for the definition's event type and aggregate type. It panics
// if they have one already.
//
// The function writes only through tx, and does not end it. If it returns nil, the inbox commits its
// changes with the record that the message was applied. An error or a panic rolls both back, and
// the message is retried; see also [Permanent] and [Defer]. At the timeout, ctx is canceled and
// tx is rolled back, even if the function is still running.
func Handle[T, Tx any](inbox *Inbox[Tx], definition Definition[T], apply func(ctx context.Context, event Event[T], tx Tx) error) {
	if apply == nil {
		panic("outbox: the function for " + definition.eventType + " is nil: to drop the type, call Ignore")
	}
	inbox.register(route{definition.aggregateType, definition.eventType}, func(ctx context.Context, e *envelope, tx Tx) error {
		value, err := definition.decode(e)
		if err != nil {
			return Permanent(fmt.Errorf("%w of %s: %w", ErrInvalidPayload, e.Type, err))
		}
		return apply(ctx, Event[T]{
			ID: e.ID, Source: e.Source, Type: e.Type, AggregateType: e.AggregateType, AggregateID: e.Subject,
			Time: e.Time, Headers: e.headers, TraceParent: e.TraceParent, TraceState: e.TraceState, Payload: value,
			IsTombstone: e.isTombstone(),
		}, tx)
	})
}

// Ignore declares event types that are recorded as applied without any effect, unless their
// aggregate type has a function for them. Any other event without a function fails and is retried.
func (in *Inbox[Tx]) Ignore(eventTypes ...string) {
	for _, eventType := range eventTypes {
		in.register(route{eventType: eventType}, func(context.Context, *envelope, Tx) error { return nil })
	}
}

// Check returns [ErrOutdatedSchema] unless the inbox is installed, is recent enough, and takes each
// event type that has a function. Call it at startup, after [Handle]. It logs a warning if this
// package has a newer migration.
func (in *Inbox[Tx]) Check(ctx context.Context) error {
	if err := in.schema.checkAtStartup(ctx, in.db.Query, in.log()); err != nil {
		return err
	}
	return in.schema.checkEventTypes(ctx, in.db.Query, in.handledTypes())
}

// handledTypes leaves out the ignored ones, whose routes have no aggregate type.
func (in *Inbox[Tx]) handledTypes() []string {
	in.mutex.RLock()
	defer in.mutex.RUnlock()
	var types []string
	for r := range in.functions {
		if r.aggregateType != "" {
			types = append(types, r.eventType)
		}
	}
	return types
}

func (in *Inbox[Tx]) register(r route, f function[Tx]) {
	in.mutex.Lock()
	defer in.mutex.Unlock()
	if r.eventType == "" {
		panic("outbox: the event type is empty: use the result of Define")
	}
	if in.functions[r] != nil {
		panic("outbox: " + r.eventType + " is handled or ignored already: do everything in one function")
	}
	in.functions[r] = f
}

func (in *Inbox[Tx]) hasFunctions() bool {
	in.mutex.RLock()
	defer in.mutex.RUnlock()
	return len(in.functions) > 0
}

// functionOf returns nil for an event that is neither handled nor ignored.
func (in *Inbox[Tx]) functionOf(aggregateType, eventType string) function[Tx] {
	in.mutex.RLock()
	defer in.mutex.RUnlock()
	if f := in.functions[route{aggregateType, eventType}]; f != nil {
		return f
	}
	return in.functions[route{eventType: eventType}]
}

// call runs the function of the event's type.
func (in *Inbox[Tx]) call(ctx context.Context, e *envelope, tx Tx) error {
	f := in.functionOf(e.AggregateType, e.Type)
	if f == nil {
		return fmt.Errorf("no function for the event type %s of the aggregate type %s: add one with Handle, or call Ignore",
			e.Type, e.AggregateType)
	}
	if in.propagator != nil && e.TraceParent != "" {
		ctx = in.propagator.Extract(ctx, e.TraceParent, e.TraceState)
	}
	ctx = withCause(ctx, e)
	return f(withIncoming(ctx, trace{e.TraceParent, e.TraceState}), e, in.db.Lend(tx))
}

func (in *Inbox[Tx]) log() *slog.Logger {
	return cmp.Or(in.logger, slog.Default())
}
