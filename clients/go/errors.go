package outbox

import (
	"errors"
	"fmt"
	"time"

	"github.com/ordered-outbox/ordered-outbox/clients/go/internal/driver"
)

// Test for these with [errors.Is]. The driver's error, if there is one, is wrapped too.
var (
	// ErrNoTransaction means that the transaction is nil or has ended. Nothing was written.
	ErrNoTransaction = driver.ErrNoTransaction
	// ErrInvalidMessage means that a message cannot be encoded, or breaks a limit of the outbox.
	ErrInvalidMessage = errors.New("outbox: invalid message")
	// ErrLockTimeout means that another transaction held the aggregate for longer than lock_timeout.
	ErrLockTimeout = errors.New("outbox: lock timeout")
	// ErrOutdatedSchema means that the schema is missing, or older than this package needs.
	ErrOutdatedSchema = errors.New("outbox: outdated schema")
)

// ErrInvalidPayload means that a handler does not understand a payload. The dispatcher retries the
// message, since the handler's next release may. Wrap it in the error of your own decoding.
var ErrInvalidPayload = errors.New("invalid payload")

// Permanent returns the error for a message that no retry can apply. The message becomes a gate,
// which blocks its aggregate until an operator resolves it. The result is never nil.
func Permanent(reason error) error {
	return &PermanentError{Reason: reason}
}

// Defer returns the error for a message that must wait, such as for another aggregate. It is
// delivered again after the delay (1 s to 5 minutes), and spends no attempt. The result is never nil.
func Defer(delay time.Duration, reason error) error {
	return &DeferredError{Delay: delay, Reason: reason}
}

// PermanentError is the result of [Permanent]. The inbox also wraps [ErrInvalidPayload] in one, but
// that message is retried.
type PermanentError struct {
	Reason error
}

func (e *PermanentError) Error() string {
	if e.Reason == nil {
		return "Permanent(nil) is a failure too: call Permanent(err) only if err is not nil"
	}
	return fmt.Sprint(e.Reason)
}

func (e *PermanentError) Unwrap() error { return e.Reason }

// DeferredError is the result of [Defer].
type DeferredError struct {
	Delay  time.Duration
	Reason error
}

func (e *DeferredError) Error() string {
	if e.Reason == nil {
		return "deferred without a reason"
	}
	return fmt.Sprint(e.Reason)
}

func (e *DeferredError) Unwrap() error { return e.Reason }

const (
	checkViolation   = "23514"
	lockNotAvailable = "55P03"
	readOnly         = "25006"
)

// serverError is an error of PostgreSQL, from pgx or lib/pq.
type serverError interface {
	error
	SQLState() string
}

// sqlState is empty unless the error came from PostgreSQL.
func sqlState(err error) string {
	if fromServer, ok := errors.AsType[serverError](err); ok {
		return fromServer.SQLState()
	}
	return ""
}
