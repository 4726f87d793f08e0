package payload

import (
	"cmp"
	"database/sql"
	"encoding/json"
	"encoding/json/jsontext"
	jsonv2 "encoding/json/v2"
	"fmt"
	"math"
	"math/big"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgtype"
)

type item struct {
	Cents int64 `json:"cents"`
}

type one[T any] struct {
	V T `json:"v"`
}

type embedding struct{ item }

type shadowing struct {
	item
	Cents *int64 `json:"cents"`
}

type optional struct {
	Pointer *int
	Any     any
	Empty   int       `json:",omitempty"`
	Zero    time.Time `json:",omitzero"`
	Skipped int       `json:"-"`
}

// Node embeds itself.
type Node struct {
	*Node
	Name string
}

func decoded[T any](data string) string {
	value, err := Decode[T]([]byte(data))
	if err != nil {
		return "error: " + err.Error()
	}
	return encoded(value)
}

// encoded returns the verdict of the test helpers, to which a change is an error.
func encoded[T any](value T) string {
	result, err := Encode(value)
	return verdict(result, cmp.Or(err, result.Change))
}

// enqueued returns the verdict of production.
func enqueued[T any](value T) string { return verdict(Encode(value)) }

func verdict(result Encoded, err error) string {
	if err != nil {
		return "error: " + err.Error()
	}
	if result.WriteOnly != "" {
		return "warning: " + result.WriteOnly + " " + string(result.JSON)
	}
	return string(result.JSON)
}

type cases []struct{ got, want string }

func (all cases) check(t *testing.T) {
	t.Helper()
	for i, c := range all {
		if !strings.HasPrefix(c.got, c.want) || strings.Contains(c.got, "s3cret") {
			t.Errorf("case %d: got %s, want %s", i, c.got, c.want)
		}
	}
}

func TestMissingFieldIsRejected(t *testing.T) {
	cases{
		{decoded[item](`{}`), "error: payload.cents is missing"},
		{decoded[embedding](`{}`), "error: payload.cents is missing"},
		{decoded[Node](`{}`), "error: payload.Name is missing"},
		{decoded[one[*item]](`{"v": {}}`), "error: payload.v.cents is missing"},
		{decoded[[]item](`[{"cents": 1}, {}]`), "error: payload[1].cents is missing"},
		{decoded[map[string]item](`{"s3cret": {}}`), "error: payload.*.cents is missing"},
		{decoded[[2]int](`[1]`), "error: payload must have 2 items"},
	}.check(t)
}

func TestNullIsRejected(t *testing.T) {
	cases{
		{decoded[item](`null`), "error: payload is null"},
		{decoded[item](`{"cents": null}`), "error: payload.cents is null"},
		{decoded[one[time.Time]](`{"v": null}`), "error: payload.v is null"},
		{decoded[one[sql.NullInt64]](`{"v": null}`), "error: payload.v is null"},
		{decoded[one[[]int]](`{"v": null}`), "error: payload.v is null"},
		{decoded[[]int](`[null]`), "error: payload[0] is null"},
	}.check(t)
}

func TestWrongTypeIsRejected(t *testing.T) {
	cases{
		{decoded[item](`{"cents": "s3cret"}`), "error: payload.cents does not fit the type int64"},
		{decoded[item](`{"cents": 9223372036854775808}`), "error: payload.cents does not fit the type int64"},
		{decoded[item](`["s3cret"]`), "error: payload does not fit"},
		{decoded[one[time.Time]](`{"v": "s3cret"}`), "error: payload.v does not have the format of time.Time"},
		{decoded[item](`{"cents": 1, "CENTS": 2}`), "error: payload.cents occurs twice"},
	}.check(t)
}

func TestMismatchIsLocatedWithoutMapKeys(t *testing.T) {
	type extensible struct {
		Rest map[string]int `json:",embed"`
	}
	cases{
		{decoded[map[string]int](`{"s3cret": "a"}`), "error: payload.* does not fit the type int"},
		{decoded[map[int]int](`{"s3cret": 1}`), "error: payload.* does not fit the type int"},
		{decoded[one[map[string][]*item]](`{"V": {"a.s3cret/b": [null, {"cents": ""}]}}`), "error: payload.v.*[1].cents does not fit"},
		{decoded[extensible](`{"s3cret": "a"}`), "error: payload.* does not fit the type int"},
	}.check(t)
}

// streamed has only the methods of encoding/json/v2, which encoding/json also calls.
type streamed struct{ cents int64 }

func (s streamed) MarshalJSONTo(to *jsontext.Encoder) error {
	return jsonv2.MarshalEncode(to, item{s.cents})
}

func (s *streamed) UnmarshalJSONFrom(from *jsontext.Decoder) error {
	var read item
	err := jsonv2.UnmarshalDecode(from, &read)
	s.cents = read.Cents
	return err
}

type appended struct{ text string }

func (a appended) AppendText(to []byte) ([]byte, error) { return append(to, a.text...), nil }

func TestStreamingMethodsAreAFormat(t *testing.T) {
	if IsHidden(reflect.TypeFor[streamed]()) {
		t.Error("a type with its own format counts as hidden")
	}
	cases{
		{encoded(one[streamed]{streamed{5}}), `{"v":{"cents":5}}`},
		{decoded[one[streamed]](`{"v": "s3cret"}`), "error: payload.v does not have the format of payload.streamed"},
		{enqueued(one[appended]{appended{"a"}}), `warning: payload.v {"v":"a"}`},
		{encoded(one[any]{json.Number("1.10")}), `{"v":1.10}`},
	}.check(t)
}

func TestEmbedOptionPromotesMembers(t *testing.T) {
	type flat struct {
		Item item               `json:",embed"`
		Rest map[string]float64 `json:",embed"`
	}
	type raw struct {
		Rest jsontext.Value `json:",embed"`
	}
	cases{
		{decoded[flat](`{"cents": 1}`), `{"cents":1}`},
		{decoded[flat](`{"cents": 1, "rest": 2}`), `{"cents":1,"rest":2}`},
		{decoded[flat](`{}`), "error: payload.cents is missing"},
		{decoded[flat](`{"cents": 1, "s3cret": 9007199254740993}`), "error: payload.* would lose digits"},
		{decoded[raw](`{"a": null}`), `{"a":null}`},
	}.check(t)
}

func TestOptionalFieldsMayBeAbsent(t *testing.T) {
	cases{
		{decoded[optional](`{"unknown": 1}`), `{"Pointer":null,"Any":null}`},
		{decoded[optional](`{"pointer": null, "empty": null, "zero": null}`), `{"Pointer":null,"Any":null}`},
		{decoded[shadowing](`{}`), `{"cents":null}`},
		{decoded[one[json.RawMessage]](`{"v": null}`), `{"v":null}`},
		{decoded[one[pgtype.Text]](`{"v": null}`), `{"v":null}`},
	}.check(t)
}

func TestIntegersKeepTheirDigits(t *testing.T) {
	const odd = "9007199254740993"
	cases{
		{decoded[int64](odd), odd},
		{decoded[any](odd), odd},
		{decoded[big.Int](odd + odd), odd + odd},
		{decoded[float64](odd), "error: payload would lose digits"},
		{decoded[float32]("16777217"), "error: payload would lose digits"},
		{decoded[float64]("0.10000000000000001"), "0.1"},
		{encoded(math.Pow(2, 64)), "18446744073709552000"},
	}.check(t)
}

func TestNilCollectionsAreEmpty(t *testing.T) {
	cases{
		{encoded(one[[]int]{}), `{"v":[]}`},
		{encoded(one[[]byte]{}), `{"v":""}`},
		{encoded([]one[map[string]int]{{}}), `[{"v":{}}]`},
		{encoded(one[*[]int]{}), `{"v":null}`},
		{encoded([][]string{nil, {"null"}, nil, nil}), `[[],["null"],[],[]]`},
	}.check(t)
}

// members is an object that keeps the order of its names, and repeated ones.
type members []string

func (m members) MarshalJSON() ([]byte, error) {
	return []byte(`{"` + strings.Join(m, `":0,"`) + `":0}`), nil
}

func (m *members) UnmarshalJSON(data []byte) error {
	*m = strings.Split(strings.TrimSuffix(strings.TrimPrefix(string(data), `{"`), `":0}`), `":0,"`)
	return nil
}

func TestWhatJSONBWouldChangeIsNoticed(t *testing.T) {
	const changed = "error: payload.v"
	cases{
		{encoded(one[members]{members{"a", "b"}}), `{"v":{"a":0,"b":0}}`},
		{encoded(one[members]{members{"b", "a"}}), changed},
		{encoded(one[members]{members{"a", "a"}}), changed},
		{encoded(one[any]{members{"b", "a"}}), changed},
	}.check(t)
}

func TestHalfOfASurrogatePairIsReplaced(t *testing.T) {
	cut := json.RawMessage(`"cut \ud83d"`)
	cases{
		{encoded(one[json.RawMessage]{cut}), "{\"v\":\"cut \uFFFD\"}"},
		{encoded(one[any]{cut}), "{\"v\":\"cut \uFFFD\"}"},
	}.check(t)
}

type failing struct{}

func (failing) MarshalJSON() ([]byte, error) { return nil, fmt.Errorf("cannot write s3cret") }

func TestUnrepresentableValuesAreRejected(t *testing.T) {
	const notUTF8 = "error: a string in the payload is not UTF-8"
	cases{
		{encoded(math.Inf(1)), "error: JSON cannot represent a value"},
		{encoded(one[chan int]{}), "error: JSON cannot represent the type chan int"},
		{encoded(failing{}), "error: a *payload.failing in the payload failed"},
		{encoded(one[[]any]{[]any{"s3cret\xff"}}), notUTF8},
		{encoded(map[string]int{"\xff": 1}), notUTF8},
		{encoded("\uFFFD"), "\"\uFFFD\""},
	}.check(t)
}
