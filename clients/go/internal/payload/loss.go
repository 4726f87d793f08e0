package payload

import (
	"bytes"
	"encoding/json"
	jsonv2 "encoding/json/v2"
	"fmt"
	"reflect"
	"slices"
	"strconv"
)

// findLoss reports data that the JSON of v loses although no type has asked for that. It follows
// encoding/json, which uses a pointer's methods only where v is addressable.
func findLoss(v reflect.Value, path string) error {
	switch kind := v.Kind(); {
	case kind == reflect.Invalid, isLock(v.Type()):
	case kind == reflect.Pointer, kind == reflect.Interface:
		return findLoss(v.Elem(), path)
	case marshalsItself(v):
		return findLossInOwnFormat(v, path)
	case kind == reflect.Struct:
		return findLossInStruct(v, path)
	case kind == reflect.Map:
		for _, item := range v.Seq2() {
			// The keys of a map are data, so the path omits them.
			if err := findLoss(item, path+".*"); err != nil {
				return err
			}
		}
	case (kind == reflect.Slice || kind == reflect.Array) && !isBytes(v.Type()):
		for i := range v.Len() {
			if err := findLoss(v.Index(i), path+"["+strconv.Itoa(i)+"]"); err != nil {
				return err
			}
		}
	}
	return nil
}

func findLossInStruct(v reflect.Value, path string) error {
	fields := fieldsOf(v.Type())
	if len(fields) == 0 && hasHiddenData(v) {
		return fmt.Errorf("%s would be written as {}, since %s has no exported field: "+
			"export its fields, or give it a MarshalJSON; if its pointer has one, use a pointer", path, v.Type())
	}
	for _, f := range fields {
		if item, err := v.FieldByIndexErr(f.Index); err == nil {
			if err := findLoss(item, path+"."+f.name); err != nil {
				return err
			}
		}
	}
	return nil
}

// findLossInOwnFormat does not look into the fields, because the type's method decides on those.
func findLossInOwnFormat(v reflect.Value, path string) error {
	if v.Kind() != reflect.Struct || !v.CanInterface() {
		return nil
	}
	v = addressable(v)
	data, err := json.Marshal(v.Addr().Interface())
	if err != nil || newComparer().roundTrip(v, data, path) == nil {
		return nil
	}
	if name, isLost := droppedByEmbedding(v, data); isLost {
		return fmt.Errorf("%s.%s would be lost, since %s is written as its embedded field alone: "+
			"give that field a name, or give the type its own MarshalJSON", path, name, v.Type())
	}
	if hasIgnoredMember(v, data) {
		return fmt.Errorf("%s is written with a member that %s does not read, so a value would be lost: "+
			"add an UnmarshalJSON that matches its MarshalJSON", path, v.Type())
	}
	return nil
}

// droppedByEmbedding finds a field beside an embedded one whose JSON is that of the whole struct, as
// beside a time.Time.
func droppedByEmbedding(v reflect.Value, data []byte) (name string, isLost bool) {
	for i := range v.NumField() {
		if !v.Type().Field(i).Anonymous || !marshalsItself(v.Field(i)) {
			continue
		}
		if inner, err := json.Marshal(exposed(v.Field(i)).Addr().Interface()); err != nil || !bytes.Equal(inner, data) {
			continue
		}
		for _, f := range fieldsOf(v.Type()) {
			if f.Index[0] != i && isSet(v, f) {
				return f.name, true
			}
		}
	}
	return "", false
}

// hasIgnoredMember reports a one-way alias: the decoder ignores a member, and no member fills a
// field that has a value. A member that only adds something, such as a total, loses nothing.
func hasIgnoredMember(v reflect.Value, data []byte) bool {
	switch v.Addr().Interface().(type) {
	case json.Unmarshaler, jsonv2.UnmarshalerFrom:
		return false
	}
	var members map[string]json.RawMessage
	if json.Unmarshal(data, &members) != nil {
		return false
	}
	fields := fieldsOf(v.Type())
	isFilled, isAnyIgnored := make([]bool, len(fields)), false
	for key := range members {
		if i := match(fields, key); i >= 0 {
			isFilled[i] = true
		} else {
			isAnyIgnored = true
		}
	}
	for i, f := range fields {
		if !isFilled[i] && isSet(v, f) {
			return isAnyIgnored
		}
	}
	return isAnyIgnored && len(fields) == 0 && hasHiddenData(v)
}

func marshalsItself(v reflect.Value) bool {
	t := v.Type()
	if v.CanAddr() && t.Kind() != reflect.Pointer {
		t = reflect.PointerTo(t)
	}
	return slices.ContainsFunc(marshalers, t.Implements)
}

func isSet(v reflect.Value, f field) bool {
	item, err := v.FieldByIndexErr(f.Index)
	return err == nil && !item.IsZero()
}

// hasHiddenData reports whether a struct without visible fields holds anything worth sending.
func hasHiddenData(v reflect.Value) bool {
	if isGenerated(v.Type()) {
		return false
	}
	for i := range v.NumField() {
		switch f, item := v.Type().Field(i), v.Field(i); {
		case isLeftOut(f), item.Kind() == reflect.Func, item.Kind() == reflect.Chan:
		case f.Anonymous && item.Kind() == reflect.Struct && !hasHiddenData(item):
		case !item.IsZero():
			return true
		}
	}
	return false
}
