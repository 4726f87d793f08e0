package outbox

import (
	"context"
	"errors"
	"strconv"

	"github.com/ordered-outbox/ordered-outbox/clients/go/internal/driver"
)

const (
	readCommittedSQL = `SET TRANSACTION ISOLATION LEVEL READ COMMITTED`
	receiveLimitsSQL = `
SELECT set_config('statement_timeout', $1, true), set_config('idle_in_transaction_session_timeout', $1, true)`
	receiveSQL   = `SELECT %s.outbox_receive_event($1, $2, $3, $4, $5, $6)::text`
	unhandledSQL = `SELECT %s.outbox_receive_unhandled_event($1, $2, $3, $4, $5, $6)::text`
)

// An ExternalEvent comes from no outbox, but for example from a payment provider's webhook.
type ExternalEvent struct {
	// Source is your name for the provider: up to 100 letters, digits, "_", "." and "-".
	Source string
	// ID is the provider's id of this event. A repeat has the same Source and ID.
	ID string
	// AggregateType selects the function, together with Type.
	AggregateType string
	// AggregateID is the order key. Its events are applied in the order of their arrival.
	AggregateID string
	// Type is the event type.
	Type string
	// Body is UTF-8 text of up to 1 MiB.
	Body []byte
}

// Receive stores an event for the dispatcher to deliver, and commits on a connection of its own. It
// returns false for a repeat. Acknowledge the event unless there is an error, which is
// [ErrInvalidMessage] if a field is missing or breaks a limit.
//
// It needs the inbox's receiver role. The inbox's timeout applies.
func (in *Inbox[Tx]) Receive(ctx context.Context, event ExternalEvent) (stored bool, err error) {
	return in.receive(ctx, event, receiveSQL)
}

// ReceiveOrSkip is like [Inbox.Receive], but an event that this inbox neither handles nor ignores is
// stored as skipped. So a provider's new event type blocks nothing. "outbox status" counts such events,
// and "outbox unskip" has them applied later.
func (in *Inbox[Tx]) ReceiveOrSkip(ctx context.Context, event ExternalEvent) (stored bool, err error) {
	if !in.hasFunctions() {
		return false, errors.New("outbox: this inbox has no function, so it would skip every event: " +
			"call ReceiveOrSkip on the inbox that handles them, or call Receive")
	}
	if in.functionOf(event.AggregateType, event.Type) == nil {
		return in.receive(ctx, event, unhandledSQL)
	}
	return in.receive(ctx, event, receiveSQL)
}

func (in *Inbox[Tx]) receive(ctx context.Context, event ExternalEvent, statement string) (stored bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, in.timeout)
	defer cancel()
	if err := in.schema.check(ctx, in.db.Query); err != nil {
		return false, err
	}
	tx, err := in.db.Begin(ctx)
	if err != nil {
		return false, writeError("receive", err)
	}
	if stored, err = in.store(ctx, in.db.Join(tx.Tx()), statement, event); err != nil {
		if sqlState(err) == readOnly {
			tx.Disconnect(ctx)
		} else {
			_ = tx.Rollback(ctx) // a lost connection rolls back too
		}
		return false, writeError("receive", err)
	}
	if err := tx.Commit(ctx); err != nil {
		return false, writeError("receive", err)
	}
	return stored, nil
}

func (in *Inbox[Tx]) store(ctx context.Context, query driver.Query, statement string, e ExternalEvent) (bool, error) {
	if _, err := query(ctx, readCommittedSQL); err != nil {
		return false, err
	}
	if _, err := query(ctx, receiveLimitsSQL, strconv.FormatInt(in.timeout.Milliseconds(), 10)); err != nil {
		return false, err
	}
	rows, err := query(ctx, in.schema.qualify(statement), e.Source, e.ID, e.AggregateType, e.AggregateID, e.Type, string(e.Body))
	if err != nil {
		return false, err
	}
	return rows[0][0] == "true", nil
}
