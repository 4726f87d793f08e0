package payload

import (
	"bytes"
	"encoding/json"
	"encoding/json/jsontext"
	"fmt"
	"reflect"
	"slices"
	"strconv"
	"strings"
)

const root = "payload"

// checker compares JSON with a Go type, token by token. It leaves mismatched kinds to encoding/json.
type checker struct {
	// fillsNil replaces the null of a nil slice or map, instead of rejecting it.
	fillsNil bool
	// triesFormats finds the value that an UnmarshalJSON rejects, which encoding/json does not name.
	triesFormats bool

	tokens *jsontext.Decoder
	// rootType and rootPath describe the whole value.
	rootType reflect.Type
	rootPath string
	fills    []fill
	// hasOwnObject is set if a type with its own format may have written an object.
	hasOwnObject bool
}

// fill is an empty value that replaces the null which ends at an offset.
type fill struct {
	end   int
	empty string
}

// check returns data with its replacements. That must be valid JSON, since a syntax error would quote it.
func (c *checker) check(data []byte, t reflect.Type, path string) ([]byte, error) {
	c.tokens = jsontext.NewDecoder(bytes.NewBuffer(data), json.DefaultOptionsV1())
	c.rootType, c.rootPath = t, path

	if err := c.value(t); err != nil || c.fills == nil {
		return data, err
	}

	filled, copied := make([]byte, 0, len(data)), 0
	for _, f := range c.fills {
		filled = append(filled, data[copied:f.end-len("null")]...)
		filled = append(filled, f.empty...)
		copied = f.end
	}
	return append(filled, data[copied:]...), nil
}

// path names the value that was read last.
func (c *checker) path() string {
	return c.rootPath + pathOf(c.tokens.StackPointer(), c.rootType)
}

func (c *checker) value(t reflect.Type) error {
	next := c.tokens.PeekKind()
	if next == jsontext.KindNull {
		return c.null(t)
	}
	for t.Kind() == reflect.Pointer {
		t = t.Elem()
	}

	switch kind := t.Kind(); {
	case hasOwnFormat(t):
		return c.ownFormat(t)
	case next == jsontext.KindBeginObject && kind == reflect.Struct:
		return c.structure(fieldsOf(t))
	case next == jsontext.KindBeginObject && kind == reflect.Map:
		return c.entries(t.Elem())
	case next == jsontext.KindBeginArray && (kind == reflect.Slice || kind == reflect.Array):
		return c.items(t)
	case next == jsontext.KindNumber && (kind == reflect.Float32 || kind == reflect.Float64):
		return c.float(t)
	default:
		_, err := c.tokens.ReadValue()
		return err
	}
}

func (c *checker) null(t reflect.Type) error {
	if err := c.tokens.SkipValue(); err != nil {
		return err
	}

	var empty string
	switch kind := t.Kind(); {
	case isOptional(t), hasOwnFormat(t) && isZeroNull(t):
		return nil
	case c.fillsNil && kind == reflect.Map:
		empty = "{}"
	case c.fillsNil && kind == reflect.Slice && t.Elem().Kind() == reflect.Uint8:
		empty = `""`
	case c.fillsNil && kind == reflect.Slice:
		empty = "[]"
	default:
		return fmt.Errorf("%s is null: if it is optional, use a pointer", c.path())
	}
	c.fills = append(c.fills, fill{end: int(c.tokens.InputOffset()), empty: empty})
	return nil
}

func (c *checker) ownFormat(t reflect.Type) error {
	value, err := c.tokens.ReadValue()
	c.hasOwnObject = c.hasOwnObject || bytes.ContainsRune(value, '{')
	if err == nil && c.triesFormats && !fits(value, t) {
		return fmt.Errorf("%s does not have the format of %s", c.path(), t)
	}
	return err
}

func (c *checker) float(t reflect.Type) error {
	number, err := c.tokens.ReadValue()
	if err == nil && isRounded(string(number), t.Bits()) {
		return fmt.Errorf("%s would lose digits as a %s: use int64 or json.Number", c.path(), t)
	}
	return err
}

// each reads an array or an object, and calls read for each of its items or members.
func (c *checker) each(end jsontext.Kind, read func() error) error {
	if _, err := c.tokens.ReadToken(); err != nil {
		return err
	}
	for c.tokens.PeekKind() != end {
		if err := read(); err != nil {
			return err
		}
	}
	_, err := c.tokens.ReadToken()
	return err
}

func (c *checker) items(t reflect.Type) error {
	count := 0
	err := c.each(jsontext.KindEndArray, func() error {
		count++
		return c.value(t.Elem())
	})
	if err == nil && t.Kind() == reflect.Array && t.Len() != count {
		return fmt.Errorf("%s must have %d items", c.path(), t.Len())
	}
	return err
}

func (c *checker) entries(element reflect.Type) error {
	return c.each(jsontext.KindEndObject, func() error {
		if _, err := c.tokens.ReadToken(); err != nil {
			return err
		}
		return c.value(element)
	})
}

func (c *checker) structure(fields []field) error {
	// The key that each field was found under.
	keys := make([]string, len(fields))

	err := c.each(jsontext.KindEndObject, func() error {
		name, err := c.tokens.ReadToken()
		if err != nil {
			return err
		}
		key := name.String()
		i := match(fields, key)
		if i < 0 {
			return c.value(unknownMemberType(fields))
		}

		if keys[i] != "" && keys[i] != key {
			return fmt.Errorf("%s occurs twice, in upper and lower case", c.path())
		}
		keys[i] = key
		if fields[i].isOptional && c.tokens.PeekKind() == jsontext.KindNull {
			return c.tokens.SkipValue()
		}
		return c.value(fields[i].Type)
	})
	if err != nil {
		return err
	}

	for i, f := range fields {
		if keys[i] == "" && !f.isOptional {
			return fmt.Errorf("%s.%s is missing: if it is optional, use a pointer or omitempty", c.path(), f.name)
		}
	}
	return nil
}

func fits(value any, t reflect.Type) bool {
	data, err := json.Marshal(value)
	return err == nil && json.Unmarshal(data, reflect.New(t).Interface()) == nil
}

// match finds the field of a key as encoding/json does: exactly, or else in any case.
func match(fields []field, key string) int {
	if i := slices.IndexFunc(fields, func(f field) bool { return !f.isFallback && f.name == key }); i >= 0 {
		return i
	}
	return slices.IndexFunc(fields, func(f field) bool { return !f.isFallback && strings.EqualFold(f.name, key) })
}

// isRounded reports an integer that is neither the exact nor the shortest form of a float.
func isRounded(number string, bits int) bool {
	if strings.ContainsAny(number, ".eE") {
		return false
	}
	parsed, err := strconv.ParseFloat(number, bits)
	return err != nil || number != strconv.FormatFloat(parsed, 'f', 0, bits) &&
		number != strconv.FormatFloat(parsed, 'f', -1, bits)
}
