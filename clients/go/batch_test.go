package outbox_test

import (
	"bytes"
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	standardwebhooks "github.com/standard-webhooks/standard-webhooks/libraries/go"

	outbox "github.com/ordered-outbox/ordered-outbox/clients/go"
)

// newBatch returns a body with a payment of each aggregate.
func newBatch(t *testing.T, ids ...string) (batch []byte) {
	t.Helper()
	for _, id := range ids {
		envelope, err := io.ReadAll(newRequest(t, id).Body)
		must(t, err)
		batch = fmt.Appendf(batch, "\x1e%s\n", envelope)
	}
	return batch
}

// batchResponds compares the statuses, with 0 for no result, and returns the bodies as one text.
func batchResponds(t *testing.T, inbox http.Handler, batch []byte, want ...int) (bodies string) {
	t.Helper()
	webhook, err := standardwebhooks.NewWebhook(secret)
	must(t, err)
	now := time.Now()
	signature, err := webhook.Sign("batch", now, batch)
	must(t, err)
	request, response := httptest.NewRequest(http.MethodPost, "/", bytes.NewReader(batch)), httptest.NewRecorder()
	request.Header = http.Header{"Webhook-Id": {"batch"}, "Webhook-Timestamp": {fmt.Sprint(now.Unix())}, "Webhook-Signature": {signature}}
	inbox.ServeHTTP(response, request)
	equal(t, response.Code, http.StatusOK)
	var decoded struct {
		Results []struct {
			Status int
			Body   string
		}
	}
	must(t, json.Unmarshal(response.Body.Bytes(), &decoded))
	var got []int
	for _, result := range decoded.Results {
		got, bodies = append(got, result.Status), bodies+result.Body
	}
	equal(t, fmt.Sprint(got), fmt.Sprint(want))
	return bodies
}

func transactions(t *testing.T, id string) int {
	t.Helper()
	return scalar[int](t, pool, "SELECT count(DISTINCT xmin::text) FROM ledger WHERE aggregate_id = $1", id)
}

// secondCall returns an inbox that books, and then calls finish in its second call.
func secondCall(t *testing.T, finish func(context.Context, pgx.Tx) error) *outbox.Inbox[pgx.Tx] {
	calls := 0
	return newInbox(t, pgxDB, outbox.InboxConfig{}, func(ctx context.Context, event paidEvent, tx pgx.Tx) error {
		calls++
		if err := book(ctx, event, tx); err != nil || calls != 2 {
			return err
		}
		return finish(ctx, tx)
	})
}

func TestEachMessageHasItsOwnTransaction(t *testing.T) {
	id := newID()
	batchResponds(t, newInbox(t, pgxDB, outbox.InboxConfig{}, book), newBatch(t, id, id), 204, 204)
	equal(t, transactions(t, id), 2)
}

func TestBatchingIsAnnouncedUnlessOff(t *testing.T) {
	inbox := newInbox(t, pgxDB, outbox.InboxConfig{}, book)
	equal(t, responds(t, inbox, newRequest(t, newID()), 204, "").Get("Outbox-Batch"), "100")
	inbox.SetBatching(false)
	equal(t, responds(t, inbox, newRequest(t, newID()), 204, "").Get("Outbox-Batch"), "")
}

func TestBatchIsHandledWhileBatchingIsOff(t *testing.T) {
	id, inbox := newID(), newInbox(t, pgxDB, outbox.InboxConfig{}, book)
	inbox.SetBatching(false)
	batchResponds(t, inbox, newBatch(t, id, id), 204, 204)
	equal(t, bookings(t, pool, id), 2)
}

func TestFailureKeepsTheEarlierMessages(t *testing.T) {
	id, inbox := newID(), secondCall(t, returning(errors.New("no account")))
	batchResponds(t, inbox, newBatch(t, id, id, id), 204, 500, 0)
	equal(t, bookings(t, pool, id), 1)
}

func TestNothingStartsAfterAPanic(t *testing.T) {
	other, inbox := newID(), secondCall(t, func(context.Context, pgx.Tx) error { panic("no account") })
	equal(t, batchResponds(t, inbox, newBatch(t, newID(), newID(), other), 204, 500, 0), "panic: no account")
	equal(t, bookings(t, pool, other), 0)
}

func TestOpenRowsFailTheirOwnMessage(t *testing.T) {
	id, inbox := newID(), secondCall(t, func(ctx context.Context, tx pgx.Tx) error {
		_, err := tx.Query(ctx, "SELECT generate_series(1, 3)")
		return err
	})
	contains(t, batchResponds(t, inbox, newBatch(t, id, id, id), 204, 500, 0), "close the rows")
}

func TestEarlyCommitRecordsNoLaterMessage(t *testing.T) {
	id := newID()
	inbox := newInbox(t, sqlDB, outbox.InboxConfig{}, func(ctx context.Context, _ paidEvent, tx *sql.Tx) error {
		_, err := tx.ExecContext(ctx, "COMMIT")
		return err
	})
	contains(t, batchResponds(t, inbox, newBatch(t, id, id), 500, 0), "ended the transaction")
	equal(t, scalar[int](t, pool, "SELECT count(*) FROM inbox.outbox_applied WHERE aggregate_id = $1", id), 1)
}

func TestLateBatchCommitsWhatItApplied(t *testing.T) {
	id, inbox := newID(), newInbox(t, pgxDB, outbox.InboxConfig{}, book)
	outbox.SetBatchTime(inbox, 0)
	batchResponds(t, inbox, newBatch(t, id, id, newID()), 204, 0, 0)
	equal(t, bookings(t, pool, id), 1)
}

func TestLongResultIsCut(t *testing.T) {
	inbox := secondCall(t, returning(outbox.Permanent(errors.New(strings.Repeat("é", 3000)))))
	equal(t, batchResponds(t, inbox, newBatch(t, newID(), newID()), 204, 422), strings.Repeat("é", 2000))
}

func TestNothingStartsAfterHalfOfTheTimeout(t *testing.T) {
	const timeout = 2 * time.Second
	inbox := newInbox(t, pgxDB, outbox.InboxConfig{Timeout: timeout}, func(ctx context.Context, _ paidEvent, _ pgx.Tx) error {
		deadline, _ := ctx.Deadline()
		<-time.After(time.Until(deadline) - timeout/2 + 10*time.Millisecond)
		return nil
	})
	batchResponds(t, inbox, newBatch(t, newID(), newID()), 204, 0)
}
