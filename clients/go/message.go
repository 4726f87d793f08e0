package outbox

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"time"
	"unicode/utf8"

	"github.com/ordered-outbox/ordered-outbox/clients/go/internal/payload"
)

const bodyHeader = "outbox:body"

// A Message is an event of one aggregate, ready to be enqueued. See [Definition.Message].
type Message struct {
	aggregateType, aggregateID, eventType string

	payload     []byte
	isText      bool
	isTombstone bool
	contentType string
	headers     map[string]string
	availableAt *time.Time
	isUnordered bool
	// writeOnly is the path of a value that the definition cannot decode, or empty.
	writeOnly string
	// err is reported by Enqueue, so that a message can be written in its argument list.
	err error
}

// Message returns a message for [Outbox.Enqueue]. The aggregate id is the unit of ordering, and
// must be unique across aggregate types: "order-42", not "42".
//
// The message is invalid if a value would not arrive as it was passed; see [Define].
func (d Definition[T]) Message(aggregateID string, value T, options ...Option) Message {
	m := Message{aggregateType: d.aggregateType, aggregateID: aggregateID, eventType: d.eventType, isText: d.isText}
	m.headers = map[string]string{}
	if d.contentType == "" {
		encoded, err := payload.Encode(value)
		m.payload, m.writeOnly, m.err = encoded.JSON, encoded.WriteOnly, err
		if encoded.Change != nil && !d.isInexact {
			m.err = fmt.Errorf("%w; if that is deliberate, call Inexact on the event's definition", encoded.Change)
		}
	} else {
		m.isText, m.contentType = true, d.contentType
		m.payload, m.err = json.Marshal(textBody(any(value).([]byte)))
	}
	for _, option := range options {
		option(&m)
	}
	return m
}

// Tombstone returns a Kafka tombstone, for a test to deliver. It cannot be enqueued.
func (d Definition[T]) Tombstone(aggregateID string) Message {
	return Message{
		aggregateType: d.aggregateType, aggregateID: aggregateID, eventType: d.eventType,
		payload: []byte("null"), isTombstone: true, headers: map[string]string{tombstoneHeader: "true"},
	}
}

// An Option changes a message.
type Option func(*Message)

// WithHeaders adds headers. A message can have six. A binary body, and enqueuing in a handler, each
// leave one fewer. An unordered message has one more.
func WithHeaders(headers map[string]string) Option {
	return func(m *Message) { maps.Copy(m.headers, headers) }
}

// WithTime keeps a message, and the later ones of its aggregate, from being sent before a time.
func WithTime(availableAt time.Time) Option {
	availableAt = availableAt.UTC()
	return func(m *Message) { m.availableAt = &availableAt }
}

// WithDelay is [WithTime], counted from the call of [Definition.Message].
func WithDelay(delay time.Duration) Option {
	return func(m *Message) { WithTime(time.Now().Add(delay))(m) }
}

// Unordered makes a message wait for no other, and no other for it. Its aggregate id gets a suffix;
// see [Event.EnqueuedAggregateID].
func Unordered() Option {
	return func(m *Message) { m.isUnordered = true }
}

// arguments are those of outbox_enqueue_text.
type arguments struct {
	AggregateType string     `json:"aggregate_type"`
	AggregateID   string     `json:"aggregate_id"`
	EventType     string     `json:"event_type"`
	Payload       string     `json:"payload"`
	Headers       string     `json:"headers"`
	AvailableAt   *time.Time `json:"available_at"`
	Ordered       bool       `json:"ordered"`
}

func (m Message) arguments(ctx context.Context, propagator Propagator) (arguments, error) {
	invalid := func(cause any) (arguments, error) {
		return arguments{}, fmt.Errorf("%w: %s: %v", ErrInvalidMessage, m.eventType, cause)
	}
	if m.eventType == "" {
		return arguments{}, fmt.Errorf("%w: it has no event type: create it from the result of Define", ErrInvalidMessage)
	}
	if m.err != nil {
		return invalid(m.err)
	}
	for name, value := range m.headers {
		if name == bodyHeader {
			return invalid("the header outbox:body is reserved: for text, use DefineText")
		}
		if name == binaryHeader {
			return invalid("the header outbox-binary is reserved: for bytes, use DefineBinary")
		}
		if !utf8.ValidString(name) || !utf8.ValidString(value) {
			return invalid("a header is not UTF-8: encode it, for example as Base64")
		}
	}
	headers := maps.Clone(m.headers)
	if m.contentType != "" {
		headers[binaryHeader] = m.contentType
	}
	m.addTrace(ctx, propagator, headers)
	if m.isText {
		headers[bodyHeader] = "text"
	}
	encoded, err := json.Marshal(headers)
	if err != nil {
		return invalid(err)
	}
	return arguments{
		AggregateType: m.aggregateType, AggregateID: m.aggregateID, EventType: m.eventType,
		Payload: string(m.payload), Headers: string(encoded), AvailableAt: m.availableAt, Ordered: !m.isUnordered,
	}, nil
}
