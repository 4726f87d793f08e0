// Package payload is encoding/json without its silent conversions. Errors name fields, never values.
package payload

import (
	"bytes"
	"encoding/json"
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
	if !isUTF8(value) || !utf8.Valid(data) {
		return nil, errors.New("a string in the payload is not UTF-8: put binary data into a []byte field")
	}
	var tree any
	if err := unmarshal(data, &tree); err != nil {
		return nil, unmarshalError(err, path)
	}
	if tree, err = (checker{fillsNil: true}).check(tree, value.Type(), path); err != nil {
		return nil, err
	}
	return json.Marshal(tree)
}

// decode fills in as much as it can, also if it fails.
func decode(data []byte, pointer reflect.Value, path string) error {
	var tree any
	if unmarshal(data, &tree) != nil {
		return errors.New("it is not JSON")
	}
	failure := unmarshal(data, pointer.Interface())
	if _, err := (checker{triesFormats: failure != nil}).check(tree, pointer.Type().Elem(), path); err != nil {
		return err
	}
	if failure != nil {
		return unmarshalError(failure, path)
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
	var (
		method      *json.MarshalerError
		unsupported *json.UnsupportedTypeError
	)
	switch {
	case errors.As(err, &method):
		return fmt.Errorf("a %s in the payload failed to marshal itself", method.Type)
	case errors.As(err, &unsupported):
		return fmt.Errorf("JSON cannot represent the type %s", unsupported.Type)
	default:
		return errors.New("JSON cannot represent a value in the payload, such as NaN, an infinity or a cycle")
	}
}

func unmarshalError(err error, path string) error {
	var mismatch *json.UnmarshalTypeError
	if !errors.As(err, &mismatch) {
		return fmt.Errorf("a value has the wrong format for its type (%T)", err)
	}
	if mismatch.Field != "" {
		path += "." + mismatch.Field
	}
	return fmt.Errorf("%s does not fit the type %s", path, mismatch.Type)
}
