package outbox

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"strconv"
	"strings"
	"sync"

	"github.com/ordered-outbox/ordered-outbox/clients/go/internal/driver"
	"github.com/ordered-outbox/ordered-outbox/clients/go/internal/hook"
)

// The first column is the message's place among the arguments, from 1.
const enqueueOneSQL = `
SELECT '1', %s.outbox_enqueue_text($1, $2, $3, $4, $5, coalesce($6::timestamptz, now()), $7)::text`

// The sort locks aggregates in one order, so two batches cannot deadlock.
const enqueueManySQL = `
SELECT m.place::text, %s.outbox_enqueue_text(
         m.aggregate_type, m.aggregate_id, m.event_type, m.payload, m.headers,
         coalesce(m.available_at, now()), m.ordered)::text
FROM ROWS FROM (json_to_recordset($1::text::json) AS (
         aggregate_type text, aggregate_id text, event_type text, payload text, headers text,
         available_at timestamptz, ordered boolean))
     WITH ORDINALITY AS m (aggregate_type, aggregate_id, event_type, payload, headers, available_at,
                           ordered, place)
ORDER BY m.aggregate_id COLLATE "C", m.place`

// OutboxConfig configures an [Outbox]. The zero value is valid.
type OutboxConfig struct {
	// Schema holds the outbox. The default is "public".
	Schema string
	// Propagator, if set, adds the active trace context to each message.
	Propagator Propagator
}

// An Outbox enqueues messages in transactions of the type Tx. It is safe for concurrent use.
type Outbox[Tx any] struct {
	db         Driver[Tx]
	schema     *schema
	propagator Propagator
	// warned has the event types whose payload was reported as write-only.
	warned sync.Map
}

// NewOutbox returns an outbox. It does not connect.
func NewOutbox[Tx any](db Driver[Tx], config OutboxConfig) *Outbox[Tx] {
	name := cmp.Or(config.Schema, defaultOutboxSchema)
	return &Outbox[Tx]{db: db, schema: &schema{name: name}, propagator: config.Propagator}
}

// Check returns [ErrOutdatedSchema] unless the outbox is installed and recent enough. The first
// Enqueue checks that too; call this to fail at startup. It logs a warning with [slog.Default] if
// this package has a newer migration.
func (o *Outbox[Tx]) Check(ctx context.Context) error {
	return o.schema.checkAtStartup(ctx, o.db.Query, slog.Default())
}

// Enqueue writes messages in tx with one statement, and returns their ids in the same order. Their
// aggregates stay locked until tx ends, so enqueue last and commit soon.
//
// An error aborts tx, as a failed statement does, so the change cannot commit without its messages.
// While rows of tx are open, no statement can run. Then the whole transaction is lost, and no savepoint
// recovers it: the commit fails, or in a handler's function the request does.
func (o *Outbox[Tx]) Enqueue(ctx context.Context, tx Tx, messages ...Message) ([]string, error) {
	ids, err := o.enqueue(ctx, o.db.Join(tx), messages)
	if errors.Is(err, ErrNoTransaction) {
		return nil, fmt.Errorf("%w: enqueue in the transaction of your change, before it ends, "+
			"or call EnqueueWithoutTransaction", ErrNoTransaction)
	}
	if err != nil && sqlState(err) == "" {
		return nil, abort(ctx, o.db, tx, err)
	}
	return ids, err
}

// EnqueueWithoutTransaction commits messages by themselves. Use it only if no change in the database
// belongs to them: a crash could keep one and lose the other.
func (o *Outbox[Tx]) EnqueueWithoutTransaction(ctx context.Context, messages ...Message) ([]string, error) {
	return o.enqueue(ctx, o.db.Query, messages)
}

func (o *Outbox[Tx]) enqueue(ctx context.Context, query driver.Query, messages []Message) ([]string, error) {
	if len(messages) == 0 {
		return nil, nil
	}
	sql, args, err := o.statement(ctx, messages)
	if err != nil {
		return nil, err
	}
	if err := o.schema.check(ctx, query); err != nil {
		return nil, err
	}
	rows, err := query(ctx, o.schema.qualify(sql), args...)
	if err != nil {
		return nil, writeError("enqueue", err)
	}
	ids := make([]string, len(messages))
	for _, row := range rows {
		place, err := strconv.Atoi(row[0])
		if err != nil {
			return nil, writeError("enqueue", err)
		}
		ids[place-1] = row[1]
	}
	hook.Record(ctx, o.schema.name, ids)
	return ids, nil
}

func (o *Outbox[Tx]) statement(ctx context.Context, messages []Message) (sql string, args []any, err error) {
	all := make([]arguments, len(messages))
	for i, message := range messages {
		if message.isTombstone {
			return "", nil, fmt.Errorf("%w: %s: a tombstone cannot be enqueued: pass a payload", ErrInvalidMessage, message.eventType)
		}
		if all[i], err = message.arguments(ctx, o.propagator); err != nil {
			return "", nil, err
		}
		o.warnIfWriteOnly(ctx, message)
	}
	if a := all[0]; len(all) == 1 {
		return enqueueOneSQL, []any{a.AggregateType, a.AggregateID, a.EventType, a.Payload, a.Headers, a.AvailableAt, a.Ordered}, nil
	}
	encoded, err := json.Marshal(all)
	if err != nil {
		return "", nil, fmt.Errorf("%w: %w", ErrInvalidMessage, err)
	}
	return enqueueManySQL, []any{string(encoded)}, nil
}

// warnIfWriteOnly does not reject the message, since a handler with another type can read it.
func (o *Outbox[Tx]) warnIfWriteOnly(ctx context.Context, m Message) {
	if m.writeOnly == "" {
		return
	}
	if _, isRepeated := o.warned.LoadOrStore(m.eventType, true); !isRepeated {
		slog.WarnContext(ctx, "outbox: a handler with this definition cannot get the value back: "+
			"use a concrete type whose UnmarshalJSON accepts what it writes", "event_type", m.eventType, "field", m.writeOnly)
	}
}

func writeError(action string, err error) error {
	switch state := sqlState(err); {
	case state == checkViolation, strings.HasPrefix(state, "22"):
		return fmt.Errorf("%w: %w", ErrInvalidMessage, err)
	case state == lockNotAvailable:
		return fmt.Errorf("%w: retry the transaction: %w", ErrLockTimeout, err)
	default:
		return fmt.Errorf("outbox: %s: %w", action, err)
	}
}
