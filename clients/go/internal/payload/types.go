package payload

import (
	"cmp"
	"encoding"
	"encoding/json"
	jsonv2 "encoding/json/v2"
	"reflect"
	"slices"
	"strings"
	"sync"
	"unicode/utf8"
)

// field is a field that encoding/json reads and writes. Index leads to it from the outer struct.
type field struct {
	reflect.StructField
	name       string
	isOptional bool
	// isFallback marks an embedded map or jsontext.Value, which holds the members without a field.
	isFallback bool
}

// A payload asks these of its type for every value. Callers must not change the fields.
var (
	fieldsOf     = cached(findFields)
	hasOwnFormat = cached(implementsFormat)
)

func cached[T any](compute func(reflect.Type) T) func(reflect.Type) T {
	var results sync.Map
	return func(t reflect.Type) T {
		result, isKnown := results.Load(t)
		if !isKnown {
			result, _ = results.LoadOrStore(t, compute(t))
		}
		return result.(T)
	}
}

// findFields flattens embedded structs breadth first, so that the outermost field of a name wins.
func findFields(t reflect.Type) []field {
	var fields []field
	queue := []field{{Type: t}}
	for next := 0; next < len(queue); next++ {
		outer := queue[next]
		for i := range outer.Type.NumField() {
			f := field{StructField: outer.Type.Field(i)}
			f.Index = append(slices.Clone(outer.Index), i)
			f.isOptional = outer.isOptional || isOptional(f.Type)
			tag := strings.Split(f.Tag.Get("json"), ",")
			f.name = cmp.Or(tag[0], f.Name)
			inner := f.Type
			if inner.Kind() == reflect.Pointer {
				inner = inner.Elem()
			}
			hasEmbedOption := slices.Contains(tag[1:], "embed")
			isEmbedded := (f.Anonymous || hasEmbedOption && f.IsExported()) && inner.Kind() == reflect.Struct
			switch {
			case f.Tag.Get("json") == "-", !f.IsExported() && !isEmbedded:
			case isEmbedded && tag[0] == "":
				if f.Type = inner; !slices.ContainsFunc(queue, func(seen field) bool { return seen.Type == inner }) {
					queue = append(queue, f)
				}
			case hasEmbedOption && tag[0] == "":
				f.isOptional, f.isFallback = true, true
				fields = append(fields, f)
			case !slices.ContainsFunc(fields, func(seen field) bool { return !seen.isFallback && seen.name == f.name }):
				f.isOptional = f.isOptional || slices.Contains(tag[1:], "omitempty") || slices.Contains(tag[1:], "omitzero")
				fields = append(fields, f)
			}
		}
	}
	return fields
}

// unknownMemberType returns the type that a member without a field is decoded as.
func unknownMemberType(fields []field) reflect.Type {
	if i := slices.IndexFunc(fields, func(f field) bool { return f.isFallback }); i >= 0 {
		t := fields[i].Type
		if t.Kind() == reflect.Pointer {
			t = t.Elem()
		}
		if t.Kind() == reflect.Map {
			return t.Elem()
		}
	}
	return reflect.TypeFor[any]()
}

// IsHidden reports a struct that has fields, of which encoding/json sees none.
func IsHidden(t reflect.Type) bool {
	for t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	return t.Kind() == reflect.Struct && t.NumField() > 0 && !hasOwnFormat(t) && len(fieldsOf(t)) == 0
}

func isOptional(t reflect.Type) bool {
	return t.Kind() == reflect.Pointer || t.Kind() == reflect.Interface
}

// marshalers are the interfaces through which encoding/json lets a type write itself.
var marshalers = []reflect.Type{
	reflect.TypeFor[json.Marshaler](), reflect.TypeFor[jsonv2.MarshalerTo](),
	reflect.TypeFor[encoding.TextMarshaler](), reflect.TypeFor[encoding.TextAppender](),
}

var unmarshalers = []reflect.Type{
	reflect.TypeFor[json.Unmarshaler](), reflect.TypeFor[jsonv2.UnmarshalerFrom](),
	reflect.TypeFor[encoding.TextUnmarshaler](),
}

// implementsFormat reports a type whose JSON does not follow from its structure, such as time.Time.
// A json.Number has such methods, but is a plain number.
func implementsFormat(t reflect.Type) bool {
	return t != reflect.TypeFor[json.Number]() &&
		slices.ContainsFunc(slices.Concat(marshalers, unmarshalers), reflect.PointerTo(t).Implements)
}

// isZeroNull reports a type that can hold null, such as json.RawMessage or pgtype.Text.
func isZeroNull(t reflect.Type) bool {
	data, err := json.Marshal(reflect.New(t).Interface())
	return err == nil && string(data) == "null"
}

// isUTF8 finds the strings in which encoding/json would replace bytes with U+FFFD.
func isUTF8(v reflect.Value) bool {
	if !v.IsValid() || hasOwnFormat(v.Type()) {
		return true
	}
	switch v.Kind() {
	case reflect.String:
		return utf8.ValidString(v.String())
	case reflect.Pointer, reflect.Interface:
		return isUTF8(v.Elem())
	case reflect.Slice, reflect.Array:
		if v.Type().Elem().Kind() == reflect.Uint8 {
			return true
		}
		for _, item := range v.Seq2() {
			if !isUTF8(item) {
				return false
			}
		}
	case reflect.Map:
		for key, item := range v.Seq2() {
			if !isUTF8(key) || !isUTF8(item) {
				return false
			}
		}
	case reflect.Struct:
		for _, f := range fieldsOf(v.Type()) {
			if item, err := v.FieldByIndexErr(f.Index); err == nil && !isUTF8(item) {
				return false
			}
		}
	}
	return true
}
