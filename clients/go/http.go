package outbox

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math"
	"net/http"
	"strconv"
	"strings"
)

const (
	maxBodyBytes   = 10 << 20
	maxResultRunes = 2000
)

// result is the response to a single message, or one element of the response to a batch.
type result struct {
	Status  int               `json:"status"`
	Headers map[string]string `json:"headers,omitempty"`
	Body    string            `json:"body,omitempty"`
}

// ServeHTTP applies the messages of a dispatcher's request, and responds after the last commit.
func (in *Inbox[Tx]) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	ctx := r.Context()
	body, err := in.read(w, r)
	if err != nil {
		respond(w, in.report(ctx, err, nil))
		return
	}
	if !in.isUnbatched.Load() {
		w.Header().Set("Outbox-Batch", strconv.Itoa(maxBatch))
	}
	switch events, isBatch, err := parseBody(body); {
	case err != nil:
		respond(w, in.report(ctx, err, nil))
	case isBatch:
		respondToBatch(w, in.handle(ctx, events))
	default:
		respond(w, in.handle(ctx, events)[0])
	}
}

func respond(w http.ResponseWriter, r *result) {
	if r.Status == http.StatusNoContent {
		w.WriteHeader(r.Status)
		return
	}
	for name, value := range r.Headers {
		w.Header().Set(name, value)
	}
	http.Error(w, r.Body, r.Status)
}

func respondToBatch(w http.ResponseWriter, results []*result) {
	for _, r := range results {
		if r != nil && len(r.Body) > maxResultRunes {
			r.Body = fmt.Sprintf("%.*s", maxResultRunes, r.Body)
		}
	}
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(map[string]any{"results": results}) // fails if the dispatcher has gone
}

// report logs the failure of an event, or of the whole request if e is nil, and returns its result.
func (in *Inbox[Tx]) report(ctx context.Context, err error, e *envelope) *result {
	r := describe(err)
	level, attributes := slog.LevelError, []any{"status", r.Status, "error", r.Body}
	if r.Status == http.StatusConflict {
		level = slog.LevelDebug
	}
	if e != nil {
		attributes = append(attributes, "event_type", e.Type, "aggregate_id", e.Subject, "source", e.Source, "id", e.ID)
	}
	in.log().Log(ctx, level, "outbox: message not applied", attributes...)
	return r
}

// read returns the body of a correctly signed request.
func (in *Inbox[Tx]) read(w http.ResponseWriter, r *http.Request) ([]byte, error) {
	if r.Method != http.MethodPost {
		w.Header().Set("Allow", http.MethodPost)
		return nil, withStatus(http.StatusMethodNotAllowed, errors.New("an inbox accepts only POST"))
	}
	body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, maxBodyBytes))
	switch _, isTooLarge := errors.AsType[*http.MaxBytesError](err); {
	case isTooLarge:
		return nil, withStatus(http.StatusRequestEntityTooLarge, errors.New("the body is too large"))
	case err != nil:
		return nil, withStatus(http.StatusBadRequest, fmt.Errorf("read the body: %w", err))
	case int64(len(body)) < r.ContentLength:
		return nil, errors.New("middleware has consumed the body: mount the inbox without it")
	}
	return body, in.verify(body, r.Header)
}

// statusError is a failure of the inbox that has a status other than 500.
type statusError struct {
	status  int
	headers map[string]string
	cause   error
}

func withStatus(status int, cause error) error { return &statusError{status: status, cause: cause} }

func (e *statusError) Error() string { return e.cause.Error() }
func (e *statusError) Unwrap() error { return e.cause }

// describe returns the result of a failure.
func describe(err error) *result {
	// Sprint survives the nil pointer in a non-nil error.
	text := fmt.Sprint(err)
	if own, ok := errors.AsType[*statusError](err); ok {
		return &result{own.status, own.headers, text}
	}
	if errors.Is(err, ErrInvalidPayload) {
		return &result{http.StatusUnprocessableEntity, map[string]string{"outbox-failure": "invalid"}, text}
	}
	if _, ok := errors.AsType[*PermanentError](err); ok {
		return &result{http.StatusUnprocessableEntity, map[string]string{"outbox-failure": "permanent"}, text}
	}
	if deferred, ok := errors.AsType[*DeferredError](err); ok {
		seconds := strconv.FormatInt(max(1, int64(math.Ceil(deferred.Delay.Seconds()))), 10)
		return &result{http.StatusConflict, map[string]string{"outbox-failure": "deferred", "retry-after": seconds}, text}
	}
	return &result{http.StatusInternalServerError, nil, typeName(err) + ": " + text}
}

// typeName skips the types of fmt.Errorf and errors.New, which say nothing about the cause.
func typeName(err error) string {
	for ; err != nil; err = errors.Unwrap(err) {
		if _, isPanic := err.(panicError); isPanic {
			return "panic"
		}
		name := strings.TrimPrefix(fmt.Sprintf("%T", err), "*")
		if !strings.HasPrefix(name, "fmt.") && !strings.HasPrefix(name, "errors.") {
			return name
		}
	}
	return "error"
}
