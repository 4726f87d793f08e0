package payload

import (
	"bytes"
	"cmp"
	"database/sql/driver"
	"encoding"
	"encoding/json"
	jsonv2 "encoding/json/v2"
	"fmt"
	"math/big"
	"reflect"
	"strconv"
	"strings"
	"time"
)

// Each interface around a value has it decoded once more, so this limit keeps the time linear.
const maxNestedInterfaces = 8

// comparer finds where a decoded payload differs from the value that was encoded.
//
// Its methods take addressable values of one type.
type comparer struct {
	// writeOnly is the path of a value whose type cannot be decoded at all. That is no silent change,
	// and a handler with another type can read it.
	writeOnly string
	// visited ends the cycles inside a type that has its own format.
	visited map[[2]any]bool
	// nesting counts the interfaces around the current value whose contents are decoded separately.
	nesting int
}

func newComparer() *comparer { return &comparer{visited: map[[2]any]bool{}} }

// roundTrip decodes data, which is the JSON of sent, and compares the two.
func (c *comparer) roundTrip(sent reflect.Value, data []byte, path string) error {
	defer func() {
		// A decoder can panic, as that of an embedded nil pointer does.
		if recover() != nil {
			c.writeOnly = path
		}
	}()
	got := reflect.New(sent.Type())
	failure := decode(data, got, path)
	if failure == nil && reflect.DeepEqual(sent.Interface(), got.Elem().Interface()) {
		return nil
	}
	difference := c.compare(sent, got.Elem(), path)
	if c.writeOnly != "" || failure == nil {
		return difference
	}
	c.writeOnly = path
	return failure
}

func (c *comparer) compare(sent, got reflect.Value, path string) error {
	if isWriteOnly(sent) {
		c.writeOnly = path
		return nil
	}
	if isSame, isKnown := compareByMethod(sent, got); isKnown {
		return changedUnless(isSame, path)
	}
	switch sent.Kind() {
	case reflect.Pointer:
		return c.pointer(sent, got, path)
	case reflect.Interface:
		if sent.Type() == reflect.TypeFor[any]() {
			return c.untyped(sent.Interface(), got.Interface(), path)
		}
		return c.dynamic(sent, got, path)
	case reflect.Struct:
		return c.structure(sent, got, path)
	case reflect.Map:
		return c.entries(sent, got, path)
	case reflect.Slice, reflect.Array:
		return c.items(sent, got, path)
	case reflect.Func, reflect.Chan, reflect.UnsafePointer:
		return nil // no data
	default:
		return changedUnless(sent.Equal(got), path)
	}
}

func (c *comparer) pointer(sent, got reflect.Value, path string) error {
	if sent.IsNil() || got.IsNil() {
		return changedUnless(isSameJSON(sent, got), path)
	}
	pair := [2]any{sent.Interface(), got.Interface()}
	if c.visited[pair] {
		return nil
	}
	c.visited[pair] = true
	return c.compare(sent.Elem(), got.Elem(), path)
}

// untyped is [comparer.dynamic] without reflection for the values of parsed JSON, which are the usual ones.
func (c *comparer) untyped(sent, got any, path string) error {
	switch sent := sent.(type) {
	case string, bool, json.Number:
		if sent == got {
			return nil
		}
	case int, int64, float64:
		if written, err := json.Marshal(sent); err == nil && got == json.Number(written) {
			return nil
		}
	case []any:
		if got, isList := got.([]any); isList && len(sent) == len(got) {
			return c.untypedItems(sent, got, path)
		}
	case map[string]any:
		if got, isObject := got.(map[string]any); isObject {
			return c.untypedEntries(sent, got, path)
		}
	}
	return c.dynamic(reflect.ValueOf(new(sent)).Elem(), reflect.ValueOf(new(got)).Elem(), path)
}

func (c *comparer) untypedItems(sent, got []any, path string) error {
	for i := range sent {
		if err := c.untyped(sent[i], got[i], path+"["+strconv.Itoa(i)+"]"); err != nil {
			return err
		}
	}
	return nil
}

func (c *comparer) untypedEntries(sent, got map[string]any, path string) error {
	// The keys of a map are data, so the path omits them.
	itemPath := path + ".*"
	for key, item := range sent {
		other, isPresent := got[key]
		if !isPresent {
			return changed(path)
		}
		if err := c.untyped(item, other, itemPath); err != nil {
			return err
		}
	}
	return nil
}

// dynamic compares the contents of two interfaces.
func (c *comparer) dynamic(sent, got reflect.Value, path string) error {
	if sent.IsNil() {
		return changedUnless(got.IsNil(), path)
	}
	value := addressable(sent.Elem())
	if !got.IsNil() && got.Elem().Type() == value.Type() {
		return c.compare(value, addressable(got.Elem()), path)
	}
	if sent.NumMethod() > 0 && !got.IsNil() {
		return changed(path)
	}
	if c.nesting == maxNestedInterfaces {
		return nil
	}
	if sent.NumMethod() == 0 && isPlain(value) {
		return changedUnless(isSameJSON(sent, got), path)
	}
	// Inside an interface, a value is encoded without the methods of its pointer.
	if !isSameJSON(sent, value) {
		return changed(path)
	}
	// JSON does not name the type, so only a handler that does can get the value back.
	data, err := marshal(value, path)
	if err == nil {
		c.nesting++
		err = c.roundTrip(value, data, path)
		c.nesting--
	}
	c.writeOnly = path
	return err
}

func (c *comparer) structure(sent, got reflect.Value, path string) error {
	for i := range sent.NumField() {
		f := sent.Type().Field(i)
		name, options, _ := strings.Cut(f.Tag.Get("json"), ",")
		a, b, at := exposed(sent.Field(i)), exposed(got.Field(i)), path+"."+cmp.Or(name, f.Name)
		if isLeftOut(f) || !f.IsExported() && isGenerated(sent.Type()) || isUnset(a) {
			continue
		}
		if f.Type.Kind() == reflect.Pointer && b.IsNil() {
			switch {
			case f.Anonymous && !f.IsExported():
				c.writeOnly = at
				continue
			case f.Anonymous: // none of its fields was written
				b = reflect.New(f.Type.Elem())
				a, b = a.Elem(), b.Elem()
			case strings.Contains(options, "omit"): // null came back as absent
				return changed(at)
			}
		}
		if f.IsExported() || f.Anonymous || hasOwnFormat(sent.Type()) {
			if err := c.compare(a, b, at); err != nil {
				return err
			}
		} else if hidden := (comparer{visited: c.visited}); !a.IsZero() && (hidden.compare(a, b, at) != nil || hidden.writeOnly != "") {
			return fmt.Errorf(`%s is unexported, so its value would be lost: export it, or tag it json:"-"`, at)
		}
	}
	return nil
}

func (c *comparer) entries(sent, got reflect.Value, path string) error {
	keys := map[any]reflect.Value{}
	for key := range got.Seq() {
		keys[keyName(key)] = key
	}
	for key, item := range sent.Seq2() {
		if isWriteOnly(addressable(key)) {
			c.writeOnly = path
			return nil
		}
		other, isPresent := keys[keyName(key)]
		if !isPresent || c.compare(addressable(key), addressable(other), path) != nil {
			return changed(path)
		}
		// The keys of a map are data, so the path omits them.
		if err := c.compare(addressable(item), addressable(got.MapIndex(other)), path+".*"); err != nil {
			return err
		}
	}
	return nil
}

func (c *comparer) items(sent, got reflect.Value, path string) error {
	if isBytes(sent.Type()) {
		return changedUnless(bytes.Equal(sent.Bytes(), got.Bytes()) || isRawJSON(sent) && isSameJSON(sent, got), path)
	}
	if sent.Len() != got.Len() {
		return changed(path)
	}
	for i := range sent.Len() {
		if err := c.compare(sent.Index(i), got.Index(i), path+"["+strconv.Itoa(i)+"]"); err != nil {
			return err
		}
	}
	return nil
}

// compareByMethod lets a type say which of its values mean the same, as 1.10 and 1.1 do.
func compareByMethod(sent, got reflect.Value) (isSame, isKnown bool) {
	if instant := reflect.TypeFor[time.Time](); sent.Kind() == reflect.Struct && sent.CanConvert(instant) {
		return sent.Convert(instant).Interface().(time.Time).Equal(got.Convert(instant).Interface().(time.Time)), true
	}
	if sent.Addr().NumMethod() == 0 {
		return false, false
	}
	if _, isFloat := sent.Addr().Interface().(*big.Float); isFloat {
		return isSameJSON(sent, got), true // it comes back with the same digits in another precision
	}
	for _, method := range []reflect.Value{sent.Addr().MethodByName("Equal"), sent.Addr().MethodByName("Cmp")} {
		for _, other := range []reflect.Value{got, got.Addr()} {
			if !method.IsValid() || method.Type().NumIn() != 1 || method.Type().In(0) != other.Type() || method.Type().NumOut() != 1 {
				continue
			}
			result := method.Call([]reflect.Value{other})[0].Interface()
			return result == true || result == 0, true
		}
	}
	// The types of pgtype have neither method, but tell what they would store.
	if a, isValuer := sent.Addr().Interface().(driver.Valuer); isValuer && hasOwnFormat(sent.Type()) {
		first, firstErr := a.Value()
		second, secondErr := got.Addr().Interface().(driver.Valuer).Value()
		if _, isText := first.(string); firstErr == nil && secondErr == nil && (isText || first == nil) && first == second {
			return true, true
		}
	}
	return false, false
}

// isPlain reports whether an empty interface gets v back as the same kind of value.
func isPlain(v reflect.Value) bool {
	switch kind := v.Kind(); {
	case kind == reflect.Pointer, kind == reflect.Interface:
		return v.IsNil() || isPlain(v.Elem())
	case isRawJSON(addressable(v)):
	case kind == reflect.Struct, hasOwnFormat(v.Type()), isBytes(v.Type()):
		return false
	case kind == reflect.Map, kind == reflect.Slice, kind == reflect.Array:
		for _, item := range v.Seq2() {
			if !isPlain(item) {
				return false
			}
		}
	}
	return true
}

// isLeftOut reports a field that nobody expects to arrive.
func isLeftOut(f reflect.StructField) bool {
	return f.Tag.Get("json") == "-" || f.Name == "_" || isLock(f.Type)
}

// isGenerated reports a Protocol Buffers message, whose unexported bookkeeping nobody can tag.
func isGenerated(t reflect.Type) bool {
	_, isMessage := reflect.PointerTo(t).MethodByName("ProtoReflect")
	return isMessage
}

// isLock reports a mutex or its like, whose state is no data.
func isLock(t reflect.Type) bool {
	if t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	return t.PkgPath() == "sync" && t.Name() != "Map"
}

// isWriteOnly reports a value that encodes itself, and whose type cannot hold the result.
func isWriteOnly(v reflect.Value) bool {
	switch v.Addr().Interface().(type) {
	case json.Unmarshaler, jsonv2.UnmarshalerFrom, encoding.TextUnmarshaler:
		return false
	case json.Marshaler, jsonv2.MarshalerTo, encoding.TextMarshaler, encoding.TextAppender:
		return !fits(v.Addr().Interface(), v.Type())
	default:
		return false
	}
}

// isUnset reports a field that a decoder may fill with a default. Zero and false are values.
func isUnset(v reflect.Value) bool {
	switch v.Kind() {
	case reflect.Pointer, reflect.Interface, reflect.Slice, reflect.Map, reflect.String:
		return v.IsZero() && !isWriteOnly(v)
	default:
		return false
	}
}

// isRawJSON reports bytes that are their own JSON, as in a json.RawMessage.
func isRawJSON(v reflect.Value) bool {
	_, isMarshaler := v.Addr().Interface().(json.Marshaler)
	return isMarshaler && isBytes(v.Type()) && (v.Len() == 0 || json.Valid(v.Bytes()))
}

func isBytes(t reflect.Type) bool {
	return t.Kind() == reflect.Slice && t.Elem().Kind() == reflect.Uint8 && !hasOwnFormat(t.Elem())
}

func isSameJSON(a, b reflect.Value) bool {
	first, firstErr := json.Marshal(a.Addr().Interface())
	second, secondErr := json.Marshal(b.Addr().Interface())
	if firstErr != nil || secondErr != nil {
		return false
	}
	if bytes.Equal(first, second) {
		return true
	}

	// The members of an object may be in another order.
	var firstTree, secondTree any
	return unmarshal(first, &firstTree) == nil && unmarshal(second, &secondTree) == nil &&
		reflect.DeepEqual(firstTree, secondTree)
}

// keyName identifies a map's key by its text if it has one, since == tells equal times apart.
func keyName(key reflect.Value) any {
	if marshaler, ok := key.Interface().(encoding.TextMarshaler); ok && key.Kind() != reflect.String {
		if text, err := marshaler.MarshalText(); err == nil {
			return string(text)
		}
	}
	return key.Interface()
}

func addressable(v reflect.Value) reflect.Value {
	copied := reflect.New(v.Type()).Elem()
	copied.Set(v)
	return copied
}

// exposed allows calling the methods of an unexported field, such as the time inside a date.
func exposed(field reflect.Value) reflect.Value {
	return reflect.NewAt(field.Type(), field.Addr().UnsafePointer()).Elem()
}

func changedUnless(isSame bool, path string) error {
	if isSame {
		return nil
	}
	return changed(path)
}

func changed(path string) error {
	return fmt.Errorf("%s does not come back equal from its JSON: check that no other field has its name, "+
		"and that its type decodes what it encodes; if both values mean the same, give the type an Equal method", path)
}
