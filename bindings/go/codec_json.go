package leasehold

import (
	"encoding"
	"encoding/json"
	"fmt"
	"math"
	"reflect"
	"unicode/utf8"
)

// jsonCodec is encoding/json, with an error wherever that would change a value silently.
type jsonCodec struct{}

func (jsonCodec) Marshal(value any) ([]byte, error) {
	// This comes first, because it rejects cycles.
	data, err := json.Marshal(value)
	if err != nil {
		return nil, err
	}
	return data, walk(reflect.ValueOf(value), checkEncodable)
}

func (jsonCodec) Unmarshal(data []byte, pointer any) error {
	if err := json.Unmarshal(data, pointer); err != nil {
		return err
	}
	return walk(reflect.ValueOf(pointer), checkNotRounded)
}

func checkEncodable(v reflect.Value) error {
	switch v.Kind() {
	case reflect.String:
		if !utf8.ValidString(v.String()) {
			return changedByJSON("a string that is not valid UTF-8: use []byte")
		}
	case reflect.Struct:
		for field, value := range v.Fields() {
			if !isEncoded(field) && !isExcluded(field) && !value.IsZero() {
				return changedByJSON(fmt.Sprintf("the unexported field %s of %s: export it, tag it `json:\"-\"`", field.Name, v.Type()))
			}
		}
	}
	return nil
}

func checkNotRounded(v reflect.Value) error {
	if v.Kind() == reflect.Interface && v.Elem().Kind() == reflect.Float64 {
		if size := math.Abs(v.Elem().Float()); size >= 1<<53 && size <= 1<<64 {
			return changedByJSON("an integer of over 53 bits in an interface: declare its type")
		}
	}
	return nil
}

func changedByJSON(problemAndFix string) error {
	return &Error{Code: ErrInvalidInput, Message: "JSON would not preserve " + problemAndFix + ", or set a Codec"}
}

// walk checks v and each part of it that encoding/json converts by its own rules.
func walk(v reflect.Value, check func(reflect.Value) error) error {
	if !v.IsValid() || marshalsItself(v) {
		return nil
	}
	if err := check(v); err != nil {
		return err
	}
	for _, part := range partsOf(v) {
		if err := walk(part, check); err != nil {
			return err
		}
	}
	return nil
}

func partsOf(v reflect.Value) (parts []reflect.Value) {
	switch v.Kind() {
	case reflect.Pointer, reflect.Interface:
		parts = append(parts, v.Elem())
	case reflect.Map:
		for key, value := range v.Seq2() {
			parts = append(parts, key, value)
		}
	case reflect.Slice, reflect.Array:
		if v.Type().Elem().Kind() != reflect.Uint8 {
			for _, element := range v.Seq2() {
				parts = append(parts, element)
			}
		}
	case reflect.Struct:
		for field, value := range v.Fields() {
			if isEncoded(field) {
				parts = append(parts, value)
			}
		}
	}
	return parts
}

func marshalsItself(v reflect.Value) bool {
	isMarshaler := func(t reflect.Type) bool {
		return t.Implements(reflect.TypeFor[json.Marshaler]()) || t.Implements(reflect.TypeFor[encoding.TextMarshaler]())
	}
	return isMarshaler(v.Type()) || v.CanAddr() && isMarshaler(v.Addr().Type())
}

// isEncoded is true for an embedded struct of any name, because its fields are promoted.
func isEncoded(field reflect.StructField) bool {
	kind := field.Type.Kind()
	isEmbeddedStruct := field.Anonymous && (kind == reflect.Struct || kind == reflect.Pointer)
	return (field.IsExported() || isEmbeddedStruct) && !isExcluded(field)
}

func isExcluded(field reflect.StructField) bool { return field.Tag.Get("json") == "-" }
