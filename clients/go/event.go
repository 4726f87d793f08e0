package outbox

import (
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"strings"
	"time"

	"github.com/ordered-outbox/ordered-outbox/clients/go/internal/payload"
)

// A Definition is a kind of event with a payload of type T. Producer and handler share it.
type Definition[T any] struct {
	aggregateType, eventType            string
	isText, acceptsTombstone, isInexact bool
	// contentType is empty unless the body is binary.
	contentType string
}

// Define defines an event whose payload is JSON, as encoding/json maps it to T.
//
// A field is required, unless it is a pointer or an interface, or has the option omitempty or
// omitzero. A payload in which a required field is missing, null or of another type never reaches
// the handler's function. Unknown fields are ignored.
//
// Enqueue rejects a payload that would arrive changed, unless the event is [Definition.Inexact]. It
// always rejects a loss by accident, such as of a struct that has no exported field.
//
// Define panics if a name is empty, or if T has only unexported fields.
func Define[T any](aggregateType, eventType string) Definition[T] {
	if aggregateType == "" || eventType == "" {
		panic("outbox: an event needs an aggregate type and an event type")
	}
	if t := reflect.TypeFor[T](); payload.IsHidden(t) {
		panic(fmt.Sprintf("outbox: the payload of %s would always be {}: export the fields of %s", eventType, t))
	}
	return Definition[T]{aggregateType: aggregateType, eventType: eventType}
}

// DefineText defines an event whose body is text, which need not be JSON.
func DefineText(aggregateType, eventType string) Definition[string] {
	definition := Define[string](aggregateType, eventType)
	definition.isText = true
	return definition
}

// DefineBinary defines an event whose body is bytes of a content type, such as
// "application/x-protobuf". A nil payload is zero bytes. It panics if the content type is malformed.
func DefineBinary(aggregateType, eventType, contentType string) Definition[[]byte] {
	definition := Define[[]byte](aggregateType, eventType)
	if mediaType(contentType) == "" {
		panic("outbox: " + eventType + " needs a content type, such as application/x-protobuf")
	}
	definition.contentType = contentType
	return definition
}

// OrTombstone returns the same event, for a function that also gets Kafka tombstones; see
// [Event.IsTombstone]. For any other function, a tombstone is an invalid payload.
func (d Definition[T]) OrTombstone() Definition[T] {
	d.acceptsTombstone = true
	return d
}

// Inexact returns the same event, for a payload that arrives changed on purpose, such as a time that
// is written in seconds. Enqueue then does not compare its decoded value with the original.
func (d Definition[T]) Inexact() Definition[T] {
	d.isInexact = true
	return d
}

func (d Definition[T]) decode(e *envelope) (T, error) {
	var none T
	switch isBinary := d.contentType != ""; {
	case e.isTombstone() && d.acceptsTombstone:
		return none, nil
	case e.isTombstone():
		return none, errors.New("it is a Kafka tombstone; to handle it, use OrTombstone")
	case isBinary && e.Binary == nil:
		return none, errors.New("it is not binary; define the event as its producer does")
	case isBinary && mediaType(e.ContentType) != mediaType(d.contentType):
		return none, fmt.Errorf("its content type is not %s; define the event as its producer does", d.contentType)
	case isBinary:
		return any(*e.Binary).(T), nil
	case e.Binary != nil:
		return none, errors.New("it is binary; for bytes, use DefineBinary")
	case d.isText:
		return any(e.body).(T), nil
	case !e.isJSON():
		return none, errors.New("it is not JSON; for text, use DefineText")
	default:
		return payload.Decode[T](json.RawMessage(e.body))
	}
}

// An Event is a message as the handler's function gets it.
type Event[T any] struct {
	// ID is the id that the producer knows. It is not always a number: a copy has "17-again-3".
	ID string
	// Source names the producer's outbox. With ID, it identifies the message.
	Source        string
	Type          string
	AggregateType string
	// AggregateID is the unit of ordering. For an unordered event, it ends in "#" and the event's
	// number: see [Event.EnqueuedAggregateID].
	AggregateID string
	// Time is when the producer's transaction started.
	Time time.Time
	// Headers are the producer's, without the trace context.
	Headers map[string]string
	// TraceParent and TraceState are the W3C trace context, or empty.
	TraceParent, TraceState string
	Payload                 T
	// IsTombstone marks a Kafka tombstone, whose Payload is the zero value. See [Definition.OrTombstone].
	IsTombstone bool
}

// EnqueuedAggregateID returns the aggregate id as the producer passed it, which is AggregateID
// without the suffix of an unordered event. Use it to find the aggregate's rows.
func (e Event[T]) EnqueuedAggregateID() string {
	number := strings.TrimSuffix(e.ID, strings.TrimLeft(e.ID, "0123456789"))
	if number == "" {
		return e.AggregateID
	}
	return strings.TrimSuffix(e.AggregateID, "#"+number)
}
