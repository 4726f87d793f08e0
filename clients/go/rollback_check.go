package outbox

import (
	"context"
	_ "embed"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/ordered-outbox/ordered-outbox/clients/go/internal/driver"
)

//go:embed sql/table_states.sql
var tableStatesSQL string

const (
	// The timeout keeps the check from waiting for a table that another test has locked.
	prepareStatesSQL = `SELECT current_setting('transaction_isolation'), set_config('lock_timeout', '500ms', true)`
	quietPeriod      = time.Second
)

// tableStates has a text for each table, which changes with every write to it.
type tableStates map[string]string

// checkRollback applies an event, rolls it back, and fails if a table has kept a write.
func (in *Inbox[Tx]) checkRollback(ctx context.Context, e *envelope, tx Tx) error {
	query := in.db.Join(tx)
	skip := func(reason error) error {
		in.log().WarnContext(ctx, "outbox: the rollback check has no result", "event_type", e.Type, "reason", reason.Error())
		return nil
	}
	before, err := readStates(ctx, query)
	if err != nil {
		return skip(err)
	}
	if _, err := in.applyInSavepoint(ctx, e, tx, false); err != nil {
		return err
	}
	after, err := readStates(ctx, query)
	if err != nil {
		return skip(err)
	}
	changed := strings.Join(after.changedSince(before), ", ")
	if changed == "" {
		return nil
	}
	select {
	case <-time.After(quietPeriod):
	case <-ctx.Done():
		return ctx.Err()
	}
	later, err := readStates(ctx, query)
	if err != nil {
		return skip(err)
	}
	if !maps.Equal(after, later) {
		return skip(fmt.Errorf("%s changed, but other tests write to this database too: give the test its own", changed))
	}
	return fmt.Errorf("outbox: the function for %s was rolled back, but %s kept a write, which a retry would repeat: "+
		"write and enqueue only through tx, or use outboxtest.WithRollbackCheck(ctx, false)", e.Type, changed)
}

// readStates uses the test's transaction, since another connection would wait for that one's locks.
func readStates(ctx context.Context, query driver.Query) (tableStates, error) {
	states := tableStates{}
	return states, inSavepoint(ctx, query, false, func() error {
		settings, err := query(ctx, prepareStatesSQL)
		if err != nil {
			return err
		}
		if !strings.HasPrefix(settings[0][0], "read ") {
			return errors.New("the test's transaction cannot see what others commit: use READ COMMITTED")
		}
		statement, err := query(ctx, tableStatesSQL)
		if err != nil {
			return err
		}
		rows, err := query(ctx, statement[0][0])
		for _, row := range rows {
			states[row[0]] = row[1]
		}
		return err
	})
}

// changedSince omits the tables that only one of the two has.
func (s tableStates) changedSince(before tableStates) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(s)), func(name string) bool {
		state, existed := before[name]
		return !existed || state == s[name]
	})
}
