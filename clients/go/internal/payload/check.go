package payload

import (
	"encoding/json"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strconv"
	"strings"
)

const root = "payload"

// checker compares parsed JSON with a Go type. It leaves mismatched kinds to encoding/json.
type checker struct {
	// fillsNil replaces the null of a nil slice or map, instead of rejecting it.
	fillsNil bool
	// triesFormats finds the value that an UnmarshalJSON rejects, which encoding/json does not name.
	triesFormats bool
}

// check returns the value with its replacements.
func (c checker) check(value any, t reflect.Type, path string) (any, error) {
	if value == nil {
		return c.null(t, path)
	}
	for t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	if hasOwnFormat(t) {
		if c.triesFormats && !fits(value, t) {
			return nil, fmt.Errorf("%s does not have the format of %s", path, t)
		}
		return value, nil
	}
	switch value := value.(type) {
	case map[string]any:
		return value, c.object(value, t, path)
	case []any:
		return value, c.array(value, t, path)
	case json.Number:
		if isRounded(string(value), t) {
			return nil, fmt.Errorf("%s would lose digits as a %s: use int64 or json.Number", path, t)
		}
	}
	return value, nil
}

func (c checker) null(t reflect.Type, path string) (any, error) {
	switch kind := t.Kind(); {
	case isOptional(t), hasOwnFormat(t) && isZeroNull(t):
		return nil, nil
	case c.fillsNil && kind == reflect.Map:
		return map[string]any{}, nil
	case c.fillsNil && kind == reflect.Slice && t.Elem().Kind() == reflect.Uint8:
		return "", nil
	case c.fillsNil && kind == reflect.Slice:
		return []any{}, nil
	default:
		return nil, fmt.Errorf("%s is null: if it is optional, use a pointer", path)
	}
}

func (c checker) array(items []any, t reflect.Type, path string) (err error) {
	if t.Kind() != reflect.Slice && t.Kind() != reflect.Array {
		return nil
	}
	if t.Kind() == reflect.Array && t.Len() != len(items) {
		return fmt.Errorf("%s must have %d items", path, t.Len())
	}
	for i, item := range items {
		if items[i], err = c.check(item, t.Elem(), path+"["+strconv.Itoa(i)+"]"); err != nil {
			return err
		}
	}
	return nil
}

func (c checker) object(members map[string]any, t reflect.Type, path string) (err error) {
	switch t.Kind() {
	case reflect.Struct:
		return c.structure(members, fieldsOf(t), path)
	case reflect.Map:
		for key, member := range members {
			// The keys of a map are data, so the path omits them.
			if members[key], err = c.check(member, t.Elem(), path+".*"); err != nil {
				return err
			}
		}
	}
	return nil
}

func (c checker) structure(members map[string]any, fields []field, path string) (err error) {
	isPresent := make([]bool, len(fields))
	for _, key := range slices.Sorted(maps.Keys(members)) {
		i := match(fields, key)
		if i < 0 {
			if members[key], err = c.check(members[key], unknownMemberType(fields), path+".*"); err != nil {
				return err
			}
			continue
		}
		f := fields[i]
		if isPresent[i] {
			return fmt.Errorf("%s.%s occurs twice, in upper and lower case", path, f.name)
		}
		isPresent[i] = true
		if members[key] == nil && f.isOptional {
			continue
		}
		if members[key], err = c.check(members[key], f.Type, path+"."+f.name); err != nil {
			return err
		}
	}
	for i, f := range fields {
		if !isPresent[i] && !f.isOptional {
			return fmt.Errorf("%s.%s is missing: if it is optional, use a pointer or omitempty", path, f.name)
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
func isRounded(number string, t reflect.Type) bool {
	if t.Kind() != reflect.Float32 && t.Kind() != reflect.Float64 || strings.ContainsAny(number, ".eE") {
		return false
	}
	parsed, err := strconv.ParseFloat(number, t.Bits())
	return err != nil || number != strconv.FormatFloat(parsed, 'f', 0, t.Bits()) &&
		number != strconv.FormatFloat(parsed, 'f', -1, t.Bits())
}
