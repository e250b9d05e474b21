package leasehold

import (
	"encoding/json"
	"fmt"
	"math"
	"reflect"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"leasehold/internal/native"
)

// encode returns the JSON of a message, with its byte string beside it.
func encode(m message) (native.Payload, error) {
	var payload native.Payload
	tree, err := toTree(reflect.ValueOf(m), m.name(), &payload)
	if err != nil {
		return payload, err
	}
	text, err := json.Marshal(tree)
	payload.JSON = string(text)
	return payload, err
}

func toTree(value reflect.Value, name string, payload *native.Payload) (tree any, err error) {
	switch value.Kind() {
	case reflect.Pointer:
		return toTree(value.Elem(), name, payload)
	case reflect.String:
		// encoding/json would replace the invalid bytes, and so give two names one lock.
		if !utf8.ValidString(value.String()) {
			return nil, &Error{Code: ErrInvalidInput, Message: "the " + name + " is not valid UTF-8"}
		}
	case reflect.Slice:
		if value.Type() == reflect.TypeFor[[]byte]() {
			payload.Bytes = value.Bytes()
			return []int{0, value.Len()}, nil
		}
		items := make([]any, value.Len())
		for i := 0; i < len(items) && err == nil; i++ {
			items[i], err = toTree(value.Index(i), name, payload)
		}
		return items, err
	case reflect.Struct:
		fields := map[string]any{}
		for i := 0; i < value.NumField() && err == nil; i++ {
			name, isOptional := strings.CutSuffix(value.Type().Field(i).Tag.Get("json"), ",omitzero")
			if !isOptional || !value.Field(i).IsZero() {
				fields[name], err = toTree(value.Field(i), name, payload)
			}
		}
		return fields, err
	}
	return value.Interface(), nil
}

// decode parses a response or an event.
func decode[T any](payload native.Payload) (value T, err error) {
	decoder := json.NewDecoder(strings.NewReader(payload.JSON))
	decoder.UseNumber()
	var tree any
	if err := decoder.Decode(&tree); err != nil {
		return value, &Error{Code: ErrInternal, Message: fmt.Sprint("cannot decode a response: ", err)}
	}
	fromTree(tree, reflect.ValueOf(&value).Elem(), payload.Bytes)
	return value, nil
}

// fromTree trusts the shape of tree, because the types are generated from the library's own.
func fromTree(tree any, target reflect.Value, bytes []byte) {
	if tree == nil {
		return
	}
	switch pointer := target.Addr().Interface().(type) {
	case *time.Duration:
		// A lock that never expires has more seconds than fit.
		*pointer = time.Duration(min(math.Round(number(tree)*1e9), math.Nextafter(math.MaxInt64, 0)))
	case *time.Time:
		*pointer = time.UnixMicro(int64(math.Round(number(tree) * 1e6)))
	case *[]byte:
		start, end := int(number(tree.([]any)[0])), int(number(tree.([]any)[1]))
		*pointer = bytes[start:end:end]
	default:
		fromPlainTree(tree, target, bytes)
	}
}

func fromPlainTree(tree any, target reflect.Value, bytes []byte) {
	switch target.Kind() {
	case reflect.Pointer:
		target.Set(reflect.New(target.Type().Elem()))
		fromTree(tree, target.Elem(), bytes)
	case reflect.Slice:
		items := tree.([]any)
		target.Set(reflect.MakeSlice(target.Type(), len(items), len(items)))
		for i, item := range items {
			fromTree(item, target.Index(i), bytes)
		}
	case reflect.Struct:
		for i := range target.NumField() {
			name := strings.TrimSuffix(target.Type().Field(i).Tag.Get("json"), ",omitzero")
			fromTree(tree.(map[string]any)[name], target.Field(i), bytes)
		}
	case reflect.Int, reflect.Int64:
		integer, _ := tree.(json.Number).Int64()
		target.SetInt(integer)
	case reflect.Float64:
		target.SetFloat(number(tree))
	default:
		target.Set(reflect.ValueOf(tree).Convert(target.Type()))
	}
}

func number(tree any) float64 {
	value, _ := tree.(json.Number).Float64()
	return value
}

// seconds returns a duration as the core parses it. The core also checks its range.
func seconds(d time.Duration) string { return strconv.FormatFloat(d.Seconds(), 'f', -1, 64) }

// optionalSeconds is for the fields of a configuration, whose zero value stands for the default.
func optionalSeconds(d time.Duration) string {
	if d == 0 {
		return ""
	}
	return seconds(d)
}

// optional returns nil for the zero value, which stands for the default.
func optional[T comparable](value T) *T {
	var zero T
	if value == zero {
		return nil
	}
	return &value
}
