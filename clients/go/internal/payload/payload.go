// Package payload is encoding/json without its silent conversions. Errors name fields, never values.
package payload

import (
	"bytes"
	"encoding/json"
	"encoding/json/jsontext"
	jsonv2 "encoding/json/v2"
	"errors"
	"fmt"
	"reflect"
	"unicode/utf8"
)

// Encoded is a payload's JSON, and what [Decode] would make of it.
type Encoded struct {
	JSON []byte
	// WriteOnly is the path of a value that its own type cannot decode, or empty.
	WriteOnly string
	// Change describes a value that would not come back equal. It may be a deliberate conversion.
	Change error
}

// Encode writes a nil slice or map as empty, not as null. It accepts what the value's types convert,
// and fails for a loss that none of them has asked for.
func Encode[T any](value T) (Encoded, error) {
	sent := reflect.ValueOf(&value).Elem()
	data, err := marshal(sent, root)
	if err != nil {
		return Encoded{}, err
	}
	c := newComparer()
	change := c.roundTrip(sent, data, root)
	if change != nil {
		if err := findLoss(sent, root); err != nil {
			return Encoded{}, err
		}
	}
	return Encoded{JSON: data, WriteOnly: c.writeOnly, Change: change}, nil
}

// Decode fails where encoding/json would leave a zero value or round an integer.
func Decode[T any](data []byte) (T, error) {
	var value, none T
	if err := decode(data, reflect.ValueOf(&value), root); err != nil {
		return none, err
	}
	return value, nil
}

func marshal(value reflect.Value, path string) ([]byte, error) {
	// By pointer, so that methods with a pointer receiver are used, as those of big.Int.
	data, err := json.Marshal(value.Addr().Interface())
	if err != nil {
		return nil, marshalError(err)
	}
	isReplaced := bytes.Contains(data, []byte("\uFFFD")) || bytes.Contains(data, []byte(`\ufffd`))
	if isReplaced && !isUTF8(value) || !utf8.Valid(data) {
		return nil, errors.New("a string in the payload is not UTF-8: put binary data into a []byte field")
	}

	c := checker{fillsNil: true}
	if data, err = c.check(data, value.Type(), path); err != nil {
		return nil, err
	}
	if c.hasOwnObject || !jsontext.Value(data).IsValid() {
		return normalize(data)
	}
	return data, nil
}

// normalize changes JSON much as jsonb does, so that the comparison notices a type that relies on the order of
// members, or on repeated names. It also replaces half of a surrogate pair, which jsonb rejects.
func normalize(data []byte) ([]byte, error) {
	var tree any
	if unmarshal(data, &tree) != nil {
		return nil, errors.New("it is not JSON")
	}
	return json.Marshal(tree)
}

// decode fills in as much as it can, also if it fails.
func decode(data []byte, pointer reflect.Value, path string) error {
	failure := unmarshal(data, pointer.Interface())
	if failure != nil && !json.Valid(data) {
		return errors.New("it is not JSON")
	}
	c := checker{triesFormats: failure != nil}
	if _, err := c.check(data, pointer.Type().Elem(), path); err != nil {
		return err
	}
	if failure != nil {
		return unmarshalError(failure, data, pointer.Type().Elem(), path)
	}
	return nil
}

// unmarshal keeps the digits of a number in an interface.
func unmarshal(data []byte, into any) error {
	decoder := json.NewDecoder(bytes.NewReader(data))
	decoder.UseNumber()
	return decoder.Decode(into)
}

func marshalError(err error) error {
	if method, ok := errors.AsType[*json.MarshalerError](err); ok {
		return fmt.Errorf("a %s in the payload failed to marshal itself", method.Type)
	}
	if unsupported, ok := errors.AsType[*json.UnsupportedTypeError](err); ok {
		return fmt.Errorf("JSON cannot represent the type %s", unsupported.Type)
	}
	return errors.New("JSON cannot represent a value in the payload, such as NaN, an infinity or a cycle")
}

// unmarshalError describes why data could not be decoded as a t.
func unmarshalError(err error, data []byte, t reflect.Type, path string) error {
	mismatch, ok := errors.AsType[*json.UnmarshalTypeError](err)
	if !ok {
		return fmt.Errorf("a value has the wrong format for its type (%T)", err)
	}
	// mismatch.Field includes the keys of maps, which are data, and its dots are ambiguous.
	err = jsonv2.Unmarshal(data, reflect.New(t).Interface(),
		json.DefaultOptionsV1(), json.ReportErrorsWithLegacySemantics(false))
	if located, ok := errors.AsType[*jsonv2.SemanticError](err); ok {
		path += pathOf(located.JSONPointer, t)
	}
	return fmt.Errorf("%s does not fit the type %s", path, mismatch.Type)
}

// pathOf names a place in the JSON of a t, without the keys of maps.
func pathOf(pointer jsontext.Pointer, t reflect.Type) (path string) {
	for token := range pointer.Tokens() {
		for t.Kind() == reflect.Pointer {
			t = t.Elem()
		}
		switch kind := t.Kind(); {
		case hasOwnFormat(t):
			return path
		case kind == reflect.Slice, kind == reflect.Array:
			path, t = path+"["+token+"]", t.Elem()
		case kind == reflect.Map:
			path, t = path+".*", t.Elem()
		case kind == reflect.Struct:
			fields := fieldsOf(t)
			if i := match(fields, token); i >= 0 {
				path, t = path+"."+fields[i].name, fields[i].Type
			} else {
				path, t = path+".*", unknownMemberType(fields)
			}
		default:
			return path
		}
	}
	return path
}
