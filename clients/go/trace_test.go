package outbox_test

import (
	"context"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	outbox "github.com/ordered-outbox/ordered-outbox/clients/go"
	"github.com/ordered-outbox/ordered-outbox/clients/go/outboxtest"
)

func tracedPayment(parent string) outbox.Message {
	return paid.Message(newID(), payment{1}, outbox.WithHeaders(map[string]string{"traceparent": parent}))
}

// enqueueInFunction enqueues the effect while it handles an event with this traceparent.
func enqueueInFunction(t *testing.T, box *outbox.Outbox[pgx.Tx], incoming string, effect outbox.Message) pgx.Tx {
	t.Helper()
	inbox := newInbox(t, pgxDB, outbox.InboxConfig{}, func(ctx context.Context, _ paidEvent, tx pgx.Tx) error {
		_, err := box.Enqueue(ctx, tx, effect)
		return err
	})
	tx := outboxtest.Begin(t, pgxDB)
	outboxtest.RequireApplied(t, inbox, tx, tracedPayment(incoming))
	return tx
}

func TestFunctionContinuesTheTrace(t *testing.T) {
	withSpan := outbox.NewOutbox(pgxDB, outbox.OutboxConfig{Propagator: fixedTrace{}})
	sameTrace, otherTrace := strings.Replace(traceparent, "b7ad", "1111", 1), strings.Replace(traceparent, "0af7", "1111", 1)
	plain := paid.Message(newID(), payment{1})
	for name, c := range map[string]struct {
		box            *outbox.Outbox[pgx.Tx]
		effect         outbox.Message
		incoming, want string
	}{
		"no propagator":          {box, plain, otherTrace, otherTrace},
		"span of the same trace": {withSpan, plain, sameTrace, traceparent},
		"span of another trace":  {withSpan, plain, otherTrace, otherTrace},
		"own header":             {withSpan, tracedPayment("mine"), otherTrace, "mine"},
	} {
		t.Run(name, func(t *testing.T) {
			tx := enqueueInFunction(t, c.box, c.incoming, c.effect)
			equal(t, scalar[string](t, tx, "SELECT headers ->> 'traceparent' FROM outbox WHERE created_at = now()"), c.want)
		})
	}
}

func TestNeitherTraceNorCauseIsCompared(t *testing.T) {
	effect := paid.Message(newID(), payment{1})
	tx := enqueueInFunction(t, box, traceparent, effect)
	outboxtest.RequireEnqueued(t, box, tx, effect)
	equal(t, scalar[bool](t, tx, "SELECT headers ?& '{traceparent,outbox-cause}' FROM outbox WHERE created_at = now()"), true)
}
