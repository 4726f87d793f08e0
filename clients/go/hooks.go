package outbox

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"strings"

	"github.com/ordered-outbox/ordered-outbox/clients/go/internal/driver"
	"github.com/ordered-outbox/ordered-outbox/clients/go/internal/hook"
)

// This file implements the package outboxtest.

func init() {
	hook.NewestVersion = newestVersion
	hook.Deliver = func(ctx context.Context, inbox, tx, message any) error {
		return inbox.(deliverer).deliverTwice(ctx, tx, message.(Message))
	}
	hook.Describe = func(ctx context.Context, box any, scope hook.Scope, messages any) ([]string, []string, error) {
		return box.(describer).describe(ctx, scope, messages.([]Message))
	}
}

type deliverer interface {
	deliverTwice(ctx context.Context, tx any, message Message) error
}

type describer interface {
	describe(ctx context.Context, scope hook.Scope, messages []Message) (got, want []string, err error)
}

const testRequestSQL = `
SELECT body FROM %s.outbox_test_request($1, $2, $3, $4::text::jsonb, $5::text::jsonb)`

func (in *Inbox[Tx]) deliverTwice(ctx context.Context, testTx any, message Message) error {
	tx, _ := testTx.(Tx) // the driver rejects nil
	e, err := in.testRequest(ctx, tx, message)
	if err != nil {
		return err
	}
	if ctx.Value(hook.RollbackCheckKey{}) != false {
		if err := in.checkRollback(ctx, e, tx); err != nil {
			return err
		}
	}
	for _, isFirst := range []bool{true, false} {
		isNew, err := in.applyInSavepoint(ctx, e, tx, true)
		if err != nil {
			return err
		}
		if isNew != isFirst {
			return errors.New("outbox: the message was not recorded exactly once: the function must not change the inbox")
		}
	}
	return nil
}

// testRequest asks for no signature, because PostgreSQL may log a secret that is an argument.
func (in *Inbox[Tx]) testRequest(ctx context.Context, tx Tx, message Message) (*envelope, error) {
	query := in.db.Join(tx)
	a, err := message.arguments(ctx, in.propagator)
	if err != nil {
		return nil, err
	}
	if err := in.schema.check(ctx, query); err != nil {
		return nil, err
	}
	rows, err := query(ctx, in.schema.qualify(testRequestSQL), a.AggregateType, a.AggregateID, a.EventType, a.Payload, a.Headers)
	if err != nil {
		return nil, writeError("enqueue", err)
	}
	events, _, err := parseBody([]byte(rows[0][0]))
	if err != nil {
		return nil, err
	}
	e := events[0]
	if message.isUnordered {
		e.Subject += "#" + e.ID // as the outbox does
	}
	return e, nil
}

// applyInSavepoint sets none of PostgreSQL's timeouts, which would outlast the savepoint.
func (in *Inbox[Tx]) applyInSavepoint(ctx context.Context, e *envelope, tx Tx, keeps bool) (isNew bool, err error) {
	err = inSavepoint(ctx, in.db.Join(tx), keeps, func() (err error) {
		limited, cancel := context.WithTimeout(ctx, in.timeout)
		defer cancel()
		isNew, err = in.apply(limited, e, tx, "")
		return cmp.Or(err, expiry(limited))
	})
	return isNew, err
}

// inSavepoint rolls back the changes, locks and settings of work, unless it succeeds and keeps is true.
func inSavepoint(ctx context.Context, query driver.Query, keeps bool, work func() error) error {
	if _, err := query(ctx, "SAVEPOINT outbox_delivery"); err != nil {
		return err
	}
	failure := work()
	if failure != nil || !keeps {
		// If this fails, the transaction is gone, and the failure says why.
		if _, err := query(ctx, "ROLLBACK TO SAVEPOINT outbox_delivery"); err != nil {
			return cmp.Or(failure, err)
		}
	}
	_, err := query(ctx, "RELEASE SAVEPOINT outbox_delivery")
	return cmp.Or(failure, err)
}

// PostgreSQL prints both sides, so that equal JSON is equal text. Only the order within an
// aggregate is defined. A stored-once message that a test delivers has the source "test".
const describeSQL = `
SELECT m.side, concat_ws(' ', m.aggregate_type, m.aggregate_id, m.event_type, m.payload,
                         nullif(m.headers - 'traceparent' - 'tracestate' - 'outbox-cause', '{}'),
                         CASE WHEN NOT m.ordered THEN 'unordered' END)
FROM (SELECT 'got', id, aggregate_type, regexp_replace(aggregate_id, '#' || id || '$', ''), event_type,
             payload, headers, aggregate_id !~ ('#' || id || '$')
      FROM %s.outbox
      WHERE CASE WHEN $1 THEN created_at = now() ELSE id = ANY ($2::text::bigint[]) END
        AND headers ->> 'outbox:source' IS DISTINCT FROM 'test'
      UNION ALL
      SELECT 'want', place, w ->> 'aggregate_type', w ->> 'aggregate_id', w ->> 'event_type',
             (w ->> 'payload')::jsonb, (w ->> 'headers')::jsonb, (w ->> 'ordered')::boolean
      FROM json_array_elements($3::text::json) WITH ORDINALITY AS wanted (w, place)
     ) AS m (side, place, aggregate_type, aggregate_id, event_type, payload, headers, ordered)
ORDER BY m.aggregate_id COLLATE "C", m.place`

func (o *Outbox[Tx]) describe(ctx context.Context, scope hook.Scope, messages []Message) (got, want []string, err error) {
	query, isInTransaction := o.db.Query, scope.IDs == nil
	hasOpenNested := false
	if isInTransaction {
		tx, _ := scope.Tx.(Tx) // the driver rejects nil
		query, hasOpenNested = o.db.Join(tx), o.db.HasOpenNested(tx)
	}
	all := make([]arguments, len(messages))
	for i, message := range messages {
		if all[i], err = message.arguments(ctx, nil); err != nil {
			return nil, nil, err
		}
	}
	wanted, err := json.Marshal(all)
	if err != nil {
		return nil, nil, err
	}
	if err := o.schema.check(ctx, query); err != nil {
		return nil, nil, err
	}
	ids := "{" + strings.Join(scope.IDs[o.schema.name], ",") + "}"
	rows, err := query(ctx, o.schema.qualify(describeSQL), isInTransaction, ids, string(wanted))
	lines := map[string][]string{}
	for _, row := range rows {
		lines[row[0]] = append(lines[row[0]], row[1])
	}
	if hasOpenNested && len(lines["got"]) > 0 {
		return nil, nil, errors.New("a transaction that was begun on tx is still open, so its messages may never commit: commit it")
	}
	return lines["got"], lines["want"], err
}
