package outbox

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	standardwebhooks "github.com/standard-webhooks/standard-webhooks/libraries/go"
)

const (
	tombstoneHeader = "kafka-tombstone"
	// recordSeparator precedes each envelope of a batch (RFC 7464), and cannot occur in JSON.
	recordSeparator = "\x1e"
)

// envelope is the CloudEvent in a request's body.
type envelope struct {
	SpecVersion    string          `json:"specversion"`
	ID             string          `json:"id"`
	Source         string          `json:"source"`
	Type           string          `json:"type"`
	Subject        string          `json:"subject"`
	AggregateType  string          `json:"aggregatetype"`
	Time           time.Time       `json:"time"`
	IdempotencyKey string          `json:"idempotencykey"`
	Headers        string          `json:"headers"`
	TraceParent    string          `json:"traceparent"`
	TraceState     string          `json:"tracestate"`
	CauseSource    string          `json:"causationsource"`
	CauseID        string          `json:"causationid"`
	ContentType    string          `json:"datacontenttype"`
	Data           json.RawMessage `json:"data"`
	Binary         *[]byte         `json:"data_base64"`

	// Headers and Data, decoded.
	headers map[string]string
	body    string
}

func (e *envelope) isJSON() bool { return e.ContentType == "application/json" }

func (e *envelope) isTombstone() bool {
	_, isMarked := e.headers[tombstoneHeader]
	return isMarked && string(e.Data) == "null"
}

func (in *Inbox[Tx]) verify(body []byte, header http.Header) error {
	signs := func(verifier *standardwebhooks.Webhook) bool { return verifier.Verify(body, header) == nil }
	if !slices.ContainsFunc(in.verifiers, signs) {
		return withStatus(http.StatusUnauthorized,
			errors.New("the signature is wrong, missing or old: compare the secrets and the clocks"))
	}
	return nil
}

// parseBody returns at least one event, or an error.
func parseBody(body []byte) (events []*envelope, isBatch bool, err error) {
	body, isBatch = bytes.CutPrefix(body, []byte(recordSeparator))
	elements := [][]byte{body}
	if isBatch {
		elements = bytes.SplitN(body, []byte(recordSeparator), maxBatch+1)
	}
	if len(elements) > maxBatch {
		return nil, false, withStatus(http.StatusBadRequest,
			fmt.Errorf("the batch has more than %d messages: send at most as many as Outbox-Batch announces", maxBatch))
	}
	for _, element := range elements {
		e, ok := parseEnvelope(element)
		if !ok {
			return nil, false, withStatus(http.StatusBadRequest,
				errors.New("the body is no CloudEvents envelope: run the dispatcher with --webhook-format cloudevents"))
		}
		events = append(events, e)
	}
	return events, isBatch, nil
}

// parseEnvelope returns no error, since that of encoding/json can quote the body.
func parseEnvelope(body []byte) (*envelope, bool) {
	var e envelope
	if json.Unmarshal(body, &e) != nil || (e.Data == nil) == (e.Binary == nil) || e.Time.IsZero() ||
		slices.Contains([]string{e.SpecVersion, e.ID, e.Source, e.Type, e.Subject, e.IdempotencyKey}, "") ||
		json.Unmarshal([]byte(cmp.Or(e.Headers, "{}")), &e.headers) != nil {
		return nil, false
	}
	if e.Binary != nil {
		return &e, true
	}
	if e.isJSON() {
		e.body = string(withWhitespace(body, e.Data))
		return &e, true
	}
	return &e, json.Unmarshal(e.Data, &e.body) == nil
}

// withWhitespace returns the envelope's last member with the whitespace at its ends, which
// encoding/json drops. If data is not the last member, it is returned as it is.
func withWhitespace(envelope, data []byte) []byte {
	const whitespace = " \t\r\n"
	members := bytes.TrimSuffix(bytes.TrimRight(envelope, whitespace), []byte("}"))
	before, isLast := bytes.CutSuffix(bytes.TrimRight(members, whitespace), data)
	before = bytes.TrimRight(before, whitespace)
	if !isLast || !bytes.HasSuffix(before, []byte(`"data":`)) {
		return data
	}
	return members[len(before):]
}
