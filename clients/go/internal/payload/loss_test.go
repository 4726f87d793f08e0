package payload

import (
	"encoding/json"
	"errors"
	"fmt"
	"math/big"
	"sync"
	"testing"
	"time"
)

// date is read as midnight in UTC.
type date struct{ time.Time }

func (d date) MarshalJSON() ([]byte, error) { return json.Marshal(d.Format(time.DateOnly)) }

func (d *date) UnmarshalJSON(data []byte) (err error) {
	d.Time, err = time.Parse(`"`+time.DateOnly+`"`, string(data))
	return err
}

type milliseconds struct{ time.Time }

func (m milliseconds) MarshalJSON() ([]byte, error) { return json.Marshal(m.UnixMilli()) }

func (m *milliseconds) UnmarshalJSON(data []byte) error {
	var unix int64
	err := json.Unmarshal(data, &unix)
	m.Time = time.UnixMilli(unix)
	return err
}

type rounded float64

func (r rounded) MarshalJSON() ([]byte, error) { return fmt.Appendf(nil, "%.2f", r), nil }

// card masks its number, and adds a member that no field reads.
type card struct {
	Number string `json:"number"`
}

func (card) MarshalJSON() ([]byte, error) { return []byte(`{"number": "****", "brand": "visa"}`), nil }

// account omits its password, as an output type does.
type account struct{ Name, Password string }

func (a account) MarshalJSON() ([]byte, error) {
	return json.Marshal(map[string]string{"Name": a.Name})
}

// renamed writes its field under a name that it does not read.
type renamed struct{ Cents int64 }

func (r renamed) MarshalJSON() ([]byte, error) {
	return fmt.Appendf(nil, `{"amount": %d}`, r.Cents), nil
}

type opaque struct{ cents int64 }

// unreadable writes its only field, which the decoder cannot set.
type unreadable opaque

func (u unreadable) MarshalJSON() ([]byte, error) {
	return fmt.Appendf(nil, `{"cents": %d}`, u.cents), nil
}

// nullable is written as its embedded field alone, but gets the other one back.
type nullable struct {
	time.Time
	Valid bool
}

func (n *nullable) UnmarshalJSON(data []byte) error {
	n.Valid = true
	return n.Time.UnmarshalJSON(data)
}

func TestConversionsAreEnqueuedButNotExact(t *testing.T) {
	type derived item
	tenth, midnight := 0.1, noon.Add(-12*time.Hour)
	for name, test := range map[string]struct {
		verdicts [2]string
		want     string
	}{
		"seconds":                {both(seconds(noon.Add(1))), "1769857200"},
		"milliseconds":           {both(milliseconds{noon.Add(1)}), "1769857200000"},
		"masked text":            {both(masked("s3cret")), `"***"`},
		"masked field":           {both(card{"s3cret"}), `{"brand":"visa","number":"****"}`},
		"omitted field":          {both(account{"ann", "s3cret"}), `{"Name":"ann"}`},
		"date at local midnight": {both(date{midnight}), `"2026-01-31"`},
		"rounded sum":            {both(rounded(tenth + 0.2)), "0.30"},
		"unexported field":       {both(private{"EUR", 1999}), `{"currency":"EUR"}`},
		"embedded, no export": {both(struct {
			opaque
			derived
		}{opaque{1}, derived{2}}), `{"cents":2}`},
		"field hidden by another": {both(shadowing{item: item{1999}}), `{"cents":null}`},
		"default":                 {both(defaults{Currency: "USD"}), `{"currency":"USD"}`},
	} {
		t.Run(name, func(t *testing.T) {
			cases{{test.verdicts[0], test.want}, {test.verdicts[1], "error: payload"}}.check(t)
		})
	}
}

// both returns the verdicts of production and of the test helpers.
func both[T any](value T) [2]string { return [2]string{enqueued(value), encoded(value)} }

func TestTypeThatOnlyEmbedsAnotherIsExact(t *testing.T) {
	cases{{encoded(embedding{item{1}}), `{"cents":1}`}}.check(t)
}

func TestValueThatItsTypeRejectsIsEnqueuedWithAWarning(t *testing.T) {
	cases{{enqueued(one[state]{"OPEN"}), `warning: payload {"v":"OPEN"}`}}.check(t)
}

func TestStructWithoutExportedFieldsIsRefused(t *testing.T) {
	cases{
		{enqueued(one[opaque]{opaque{1999}}), "error: payload.v would be written as {}"},
		{enqueued(map[string][]*opaque{"s3cret": {nil, {1}}}), "error: payload.*[1] would be written as {}"},
		{enqueued(one[error]{errors.New("s3cret")}), "error: payload.v would be written as {}"},
		{enqueued(map[string]big.Int{"s3cret": *big.NewInt(1)}), "error: payload.* would be written as {}"},
	}.check(t)
}

func TestOneWayAliasIsRefused(t *testing.T) {
	cases{
		{enqueued(one[renamed]{renamed{1999}}), "error: payload.v is written with a member that"},
		{enqueued(one[unreadable]{unreadable{1999}}), "error: payload.v is written with a member that"},
	}.check(t)
}

func TestFieldBesideAnInheritedMarshalerIsRefused(t *testing.T) {
	cases{{enqueued(one[stamped]{stamped{noon, 1999}}), "error: payload.v.Cents would be lost"}}.check(t)
}

func TestConversionDoesNotHideALoss(t *testing.T) {
	cases{{enqueued([]any{masked("s3cret"), opaque{1}}), "error: payload[1] would be written as {}"}}.check(t)
}

func TestConversionMakesNoLossOfItsNeighbours(t *testing.T) {
	type skipping struct {
		Secret string `json:"-"`
	}
	lock := &sync.Mutex{}
	lock.Lock()
	for _, neighbour := range []any{opaque{}, renamed{}, skipping{"s3cret"}, lock, nullable{noon, true}, noon, big.NewInt(1)} {
		if _, err := Encode([]any{masked("s3cret"), neighbour}); err != nil {
			t.Errorf("%T: %v", neighbour, err)
		}
	}
}

// Allocations stand in for the time, because they do not depend on the machine's load.
func TestCheckTakesLinearTime(t *testing.T) {
	for name, build := range map[string]func(size int) any{
		"entries": func(size int) any {
			entries := map[int]any{}
			for i := range size {
				entries[i] = one[time.Time]{noon}
			}
			return []any{entries, masked("s3cret")}
		},
		"nested interfaces": func(size int) (nested any) {
			for range size {
				nested = one[any]{nested}
			}
			return nested
		},
	} {
		t.Run(name, func(t *testing.T) {
			allocations := func(size int) float64 {
				value := build(size)
				return testing.AllocsPerRun(1, func() { enqueued(value) })
			}
			if small, large := allocations(100), allocations(1000); large > 15*small {
				t.Errorf("ten times the size took %.0f times the allocations", large/small)
			}
		})
	}
}
