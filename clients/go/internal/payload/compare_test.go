package payload

import (
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"math/big"
	"net"
	"net/netip"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgtype"
)

type private struct {
	Currency string `json:"currency"`
	cents    int64
}

type masked string

func (masked) MarshalText() ([]byte, error) { return []byte("***"), nil }

// stamped inherits the JSON of its time.
type stamped struct {
	time.Time
	Cents int64
}

// seconds drops fractions.
type seconds time.Time

func (s seconds) MarshalJSON() ([]byte, error) { return json.Marshal(time.Time(s).Unix()) }

func (s *seconds) UnmarshalJSON(data []byte) error {
	var unix int64
	err := json.Unmarshal(data, &unix)
	*s = seconds(time.Unix(unix, 0))
	return err
}

// caseless is written in lowercase, and says that this is the same.
type caseless string

func (c caseless) MarshalText() ([]byte, error) { return []byte(strings.ToLower(string(c))), nil }
func (c caseless) Equal(other caseless) bool    { return strings.EqualFold(string(c), string(other)) }

type state string

func (s *state) UnmarshalText(text []byte) error {
	if *s = state(text); *s != "PAID" {
		return errors.New("unknown state " + string(text))
	}
	return nil
}

type defaults struct {
	Currency string `json:"currency,omitempty"`
	Notifies bool   `json:"notifies,omitempty"`
}

func (d *defaults) UnmarshalJSON(data []byte) error {
	type plain defaults
	*d = defaults{Currency: "EUR", Notifies: true}
	return json.Unmarshal(data, (*plain)(d))
}

// ring points to itself.
type ring struct {
	next *ring
	at   time.Time
}

func (r *ring) MarshalJSON() ([]byte, error) { return r.at.MarshalJSON() }

func (r *ring) UnmarshalJSON(data []byte) error {
	r.next = r
	return r.at.UnmarshalJSON(data)
}

type generated struct {
	Cents     int64
	sizeCache int32
}

func (*generated) ProtoReflect() {}

// level can be written, but not read.
type level int

func (l level) MarshalText() ([]byte, error) { return fmt.Append(nil, "level ", int(l)), nil }

func (item) String() string    { return "item" }
func (private) String() string { return "private" }

var noon = time.Date(2026, 1, 31, 12, 0, 0, 0, time.FixedZone("", 3600))

func TestHiddenFieldsAreNotLost(t *testing.T) {
	type skipping struct {
		Cents int64
		cache string `json:"-"`
	}
	type guarded struct {
		Cents int64
		lock  *sync.Mutex
	}
	cases{
		{encoded(private{"EUR", 1999}), "error: payload.cents is unexported"},
		{encoded(map[string][]private{"s3cret": {{"EUR", 1}}}), "error: payload.*[0].cents is unexported"},
		{encoded(one[struct{ rank level }]{struct{ rank level }{1}}), "error: payload.v would be written as {}"},
		{encoded(shadowing{item: item{1999}}), "error: payload.item.cents does not come back equal"},
		{encoded(stamped{noon, 1999}), "error: payload.Cents would be lost"},
		{encoded(private{Currency: "EUR"}), `{"currency":"EUR"}`},
		{encoded(skipping{1, "x"}), `{"Cents":1}`},
		{encoded(generated{1, 2}), `{"Cents":1}`},
		{encoded(guarded{1, &sync.Mutex{}}), `{"Cents":1}`},
	}.check(t)
}

func TestLossyMarshalersAreFound(t *testing.T) {
	type patch struct {
		Note **string `json:"note,omitempty"`
	}
	cases{
		{encoded(one[masked]{"s3cret"}), "error: payload.v does not come back equal"},
		{encoded(map[stamped]int{{noon, 1999}: 1}), "error: payload does not come back equal"},
		{encoded(one[seconds]{seconds(noon.Add(1))}), "error: payload.v does not come back equal"},
		{encoded(defaults{Currency: "USD"}), "error: payload.notifies does not come back equal"},
		{encoded(patch{new(*string)}), "error: payload.note does not come back equal"},
		{encoded(one[state]{"s3cret"}), "error: payload.v does not have the format"},
		{encoded(one[state]{}), "error: payload.v does not have the format"},
		{encoded(map[string]big.Int{"s3cret": *big.NewInt(1)}), "error: payload.* would be written as {}"},
		{encoded(json.RawMessage("\"\xff\"")), "error: a string in the payload is not UTF-8"},
	}.check(t)
}

func TestAnyWarnsOfALostTypeAndFindsALostValue(t *testing.T) {
	cents := int64(1<<53 + 1)
	cases{
		{encoded(one[any]{item{1}}), `warning: payload.v {"v":{"cents":1}}`},
		{encoded(map[string]any{"at": []any{noon}}), `warning: payload.*[0] {"at":["2026-01-31T12:00:00+01:00"]}`},
		{encoded(one[any]{[]byte("a")}), `warning: payload.v {"v":"YQ=="}`},
		{encoded(map[string]any{"lines": []item{{1}}}), `warning: payload.* {"lines":[{"cents":1}]}`},
		{encoded(one[any]{[]any{private{"EUR", 1}}}), "error: payload.v[0].cents is unexported"},
		{encoded(one[any]{masked("s3cret")}), "error: payload.v does not come back equal"},
		{encoded(one[any]{*big.NewInt(1)}), "error: payload.v would be written as {}"},
		{encoded([]any{0.1, &cents, "a", true, nil, (*item)(nil)}), `[0.1,9007199254740993,"a",true,null,null]`},
		{encoded([]any{[]string{"a"}, []int(nil), map[string]int{"a": 1}}), `[["a"],null,{"a":1}]`},
		{encoded(one[any]{json.RawMessage(`{"b": 1, "a": 2}`)}), `{"v":{"b":1,"a":2}}`},
	}.check(t)
}

func TestSameMeaningIsAccepted(t *testing.T) {
	type Extra struct {
		Note string `json:",omitempty"`
	}
	loop := &ring{at: time.Now()}
	loop.next = loop
	cases{
		{encoded(time.Now()), `"`},
		{encoded(map[time.Time]int{noon: 1, time.Now(): 2}), `{"`},
		{encoded(seconds(noon)), "1769857200"},
		{encoded(caseless("EUR")), `"eur"`},
		{encoded(defaults{Notifies: true}), `{"notifies":true}`},
		{encoded(loop), `"`},
		{encoded(struct{ *Extra }{&Extra{}}), "{}"},
		{encoded(big.NewRat(2, 4)), `"1/2"`},
		{encoded(big.NewFloat(0.1)), `"0.1"`},
		{encoded(net.IP{10, 0, 0, 1}), `"10.0.0.1"`},
		{encoded(netip.MustParsePrefix("10.0.0.0/8")), `"10.0.0.0/8"`},
		{encoded(pgtype.Numeric{Int: big.NewInt(1500), Valid: true}), "1500"},
		{encoded(one[*pgtype.Text]{&pgtype.Text{}}), `{"v":null}`},
		{encoded(sql.NullTime{Time: noon, Valid: true}), `{"Time":"2026`},
		{encoded(one[json.RawMessage]{}), `{"v":null}`},
		{encoded(json.RawMessage(`{"b": 1, "a": "<"}`)), `{"a":"\u003c","b":1}`},
	}.check(t)
}

func TestWriteOnlyTypesAreOnlyReported(t *testing.T) {
	type mixed struct {
		Level level
		Token masked
	}
	cases{
		{encoded(one[level]{1}), `warning: payload.v {"v":"level 1"}`},
		{encoded(map[level]int{1: 1}), `warning: payload {"level 1":1}`},
		{encoded(one[fmt.Stringer]{item{1}}), `warning: payload.v {"v":{"cents":1}}`},
		{encoded[any](item{1}), `warning: payload {"cents":1}`},
		{encoded(struct{ *item }{&item{1}}), `warning: payload.item {"cents":1}`},
		{encoded(struct{ *big.Int }{big.NewInt(1)}), `warning: payload 1`},
		{encoded(one[fmt.Stringer]{private{"EUR", 1}}), "error: payload.v.cents is unexported"},
		{encoded[any](private{"EUR", 1}), "error: payload.cents is unexported"},
		{encoded(mixed{1, "s3cret"}), "error: payload.Token does not come back equal"},
	}.check(t)
}
