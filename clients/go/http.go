package outbox

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math"
	"net/http"
	"strconv"
	"strings"
)

const maxBodyBytes = 10 << 20

// ServeHTTP applies the message of a dispatcher's request, and responds after the commit.
func (in *Inbox[Tx]) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	e, err := in.read(w, r)
	if err == nil {
		err = in.transact(r.Context(), e)
	}
	if err == nil {
		w.WriteHeader(http.StatusNoContent)
		return
	}
	status, text := describe(err, w.Header())
	level, attributes := slog.LevelError, []any{"status", status, "error", text}
	if status == http.StatusConflict {
		level = slog.LevelDebug
	}
	if e != nil {
		attributes = append(attributes, "event_type", e.Type, "aggregate_id", e.Subject, "source", e.Source, "id", e.ID)
	}
	in.log().Log(r.Context(), level, "outbox: message not applied", attributes...)
	http.Error(w, text, status)
}

func (in *Inbox[Tx]) read(w http.ResponseWriter, r *http.Request) (*envelope, error) {
	if r.Method != http.MethodPost {
		w.Header().Set("Allow", http.MethodPost)
		return nil, withStatus(http.StatusMethodNotAllowed, errors.New("an inbox accepts only POST"))
	}
	body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, maxBodyBytes))
	switch {
	case errors.As(err, new(*http.MaxBytesError)):
		return nil, withStatus(http.StatusRequestEntityTooLarge, errors.New("the body is too large"))
	case err != nil:
		return nil, withStatus(http.StatusBadRequest, fmt.Errorf("read the body: %w", err))
	case int64(len(body)) < r.ContentLength:
		return nil, errors.New("middleware has consumed the body: mount the inbox without it")
	}
	return in.open(body, r.Header)
}

// statusError is a failure of the inbox that has a status other than 500.
type statusError struct {
	status int
	cause  error
}

func withStatus(status int, cause error) error { return &statusError{status, cause} }

func (e *statusError) Error() string { return e.cause.Error() }
func (e *statusError) Unwrap() error { return e.cause }

// describe returns the status and the body of a failure, and sets its headers.
func describe(err error, header http.Header) (status int, text string) {
	var (
		own       *statusError
		permanent *PermanentError
		deferred  *DeferredError
	)
	// Sprint survives the nil pointer in a non-nil error.
	text = fmt.Sprint(err)
	switch {
	case errors.As(err, &own):
		return own.status, text
	case errors.Is(err, ErrInvalidPayload):
		header.Set("Outbox-Failure", "invalid")
		return http.StatusUnprocessableEntity, text
	case errors.As(err, &permanent):
		header.Set("Outbox-Failure", "permanent")
		return http.StatusUnprocessableEntity, text
	case errors.As(err, &deferred):
		header.Set("Outbox-Failure", "deferred")
		header.Set("Retry-After", strconv.FormatInt(max(1, int64(math.Ceil(deferred.Delay.Seconds()))), 10))
		return http.StatusConflict, text
	default:
		return http.StatusInternalServerError, typeName(err) + ": " + text
	}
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
