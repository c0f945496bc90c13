package proglog

import (
	"bytes"
	"encoding"
	"encoding/json"
	"fmt"
	"reflect"
	"slices"
	"strings"
)

// checkRoundTrip returns an error unless a reader would decode data to the same value. It names a place, but no content.
func checkRoundTrip[T any](value *T, data []byte) error {
	read := new(T)
	if err := json.Unmarshal(data, read); err != nil {
		return fmt.Errorf("a reader could not decode it: %w", err)
	}
	if place, isChanged := findChange(reflect.ValueOf(value), reflect.ValueOf(read)); isChanged {
		return fmt.Errorf("value%s would be read with other content; use a type that JSON preserves, or the tag `json:\"-\"`", place)
	}
	return nil
}

// findChange compares by content: nil equals an empty slice or map, and a value in an interface may take the form of its JSON.
func findChange(given, read reflect.Value) (place string, isChanged bool) {
	isUntyped := read.Kind() == reflect.Interface
	given, read = contentOf(given), contentOf(read)
	switch {
	case isUntyped && given.IsValid() && isPlainJSON(read) && changesForm(given):
		return findChangedJSON(given, read)
	case isNothing(given) || isNothing(read):
		return "", !(isNothing(given) && isNothing(read)) && !haveSameJSON(given, read)
	case given.Type() == read.Type() && given.Kind() == reflect.Struct:
		return findChangedField(given, read)
	case given.Type() == read.Type() && encodesItself(given) && !given.Comparable():
		return "", !haveSameJSON(given, read)
	case isList(given) && isList(read) && given.Len() == read.Len():
		if given.Type() == reflect.TypeFor[[]byte]() && given.Type() == read.Type() {
			return "", !bytes.Equal(given.Bytes(), read.Bytes())
		}
		for at := range given.Len() {
			if place, isChanged := findChange(given.Index(at), read.Index(at)); isChanged {
				return fmt.Sprintf("[%d]%s", at, place), true
			}
		}
		return "", false
	case given.Kind() == reflect.Map && read.Kind() == reflect.Map && given.Len() == read.Len():
		return findChangedEntry(given, read)
	case given.Kind() == read.Kind() && given.CanConvert(read.Type()):
		return "", !given.Comparable() || !given.Convert(read.Type()).Equal(read)
	default:
		return "", !read.CanFloat() || !haveSameJSON(given, read)
	}
}

func findChangedField(given, read reflect.Value) (string, bool) {
	// The unexported fields of types such as time.Time, big.Int and protobuf messages are not their content.
	_, isMessage := reflect.PointerTo(given.Type()).MethodByName("ProtoReflect")
	isOpaque := isMessage || encodesItself(given)
	for at := range given.NumField() {
		field := given.Type().Field(at)
		switch {
		case isOmitted(field) || (isOpaque && !field.IsExported()):
		case isOpaque && field.Anonymous && encodesItself(given.Field(at)):
			// A wrapper chooses its own format, such as a time.Time in whole seconds.
		case field.IsExported() || field.Anonymous:
			if place, isChanged := findChange(given.Field(at), read.Field(at)); isChanged {
				return "." + field.Name + place, true
			}
		case isHiddenByMistake(given, at) && read.Field(at).IsZero():
			return "." + field.Name, true
		}
	}
	return "", isOpaque && !haveSameJSON(given, read)
}

func isOmitted(field reflect.StructField) bool {
	return field.Tag.Get("json") == "-" || field.Type.PkgPath() == "sync"
}

// isHiddenByMistake reports whether an unexported field is set and was meant to be stored, because it has a JSON name or
// its struct exports nothing. Other unexported fields are the usual way to keep local state out of JSON.
func isHiddenByMistake(value reflect.Value, at int) bool {
	field := value.Type().Field(at)
	if field.IsExported() || field.Anonymous || isOmitted(field) || value.Field(at).IsZero() {
		return false
	}
	return field.Tag.Get("json") != "" || !slices.ContainsFunc(reflect.VisibleFields(value.Type()), reflect.StructField.IsExported)
}

// isPlainJSON reports whether encoding/json could have decoded the value into an empty interface.
func isPlainJSON(value reflect.Value) bool {
	return !value.IsValid() || value.Type().PkgPath() == ""
}

// changesForm reports whether the value cannot be compared directly with its JSON.
func changesForm(value reflect.Value) bool {
	kind := value.Type()
	return kind.Kind() == reflect.Struct || encodesItself(value) || kind == reflect.TypeFor[json.Number]() ||
		(kind.Kind() == reflect.Slice && kind.Elem().Kind() == reflect.Uint8) ||
		(kind.Kind() == reflect.Map && kind.Key().Kind() != reflect.String)
}

// findChangedJSON compares the JSON of a value with what an interface holds, whose float64 can round an integer.
func findChangedJSON(given, read reflect.Value) (string, bool) {
	if given.Type() == reflect.TypeFor[json.Number]() {
		return "", !read.CanFloat() || !(strings.ContainsAny(given.String(), ".eE") || haveSameJSON(given, read))
	}
	if given.Kind() == reflect.Struct && !encodesItself(given) {
		for at := range given.NumField() {
			if isHiddenByMistake(given, at) {
				return "." + given.Type().Field(at).Name, true
			}
		}
	}
	var exact any
	decoder := json.NewDecoder(bytes.NewReader(jsonOf(given)))
	decoder.UseNumber()
	if decoder.Decode(&exact) != nil {
		return "", true
	}
	if number, isNumber := exact.(json.Number); isNumber {
		return findChangedJSON(reflect.ValueOf(number), read)
	}
	return findChange(reflect.ValueOf(exact), read)
}

func findChangedEntry(given, read reflect.Value) (string, bool) {
	keyType := read.Type().Key()
	if given.Type().Key().Kind() != keyType.Kind() {
		return "", true
	}
	for key, item := range given.Seq2() {
		found := read.MapIndex(key.Convert(keyType))
		if !found.IsValid() {
			// A key such as a time.Time need not be identical after decoding.
			return "", !encodesItself(key) || !haveSameJSON(given, read)
		}
		if place, isChanged := findChange(item, found); isChanged {
			return "[...]" + place, true
		}
	}
	return "", false
}

// contentOf follows pointers and interfaces. The result for nil is not valid.
func contentOf(value reflect.Value) reflect.Value {
	for value.Kind() == reflect.Pointer || value.Kind() == reflect.Interface {
		value = value.Elem()
	}
	return value
}

func isList(value reflect.Value) bool {
	return value.Kind() == reflect.Slice || value.Kind() == reflect.Array
}

func isNothing(value reflect.Value) bool {
	return !value.IsValid() || ((isList(value) || value.Kind() == reflect.Map) && value.Len() == 0)
}

func encodesItself(value reflect.Value) bool {
	pointer := reflect.PointerTo(value.Type())
	return pointer.Implements(reflect.TypeFor[json.Marshaler]()) || pointer.Implements(reflect.TypeFor[encoding.TextMarshaler]())
}

func haveSameJSON(given, read reflect.Value) bool {
	one, other := jsonOf(given), jsonOf(read)
	return one != nil && bytes.Equal(one, other)
}

// jsonOf returns nil if the value cannot be encoded.
func jsonOf(value reflect.Value) []byte {
	if !value.IsValid() {
		return []byte("null")
	}
	if !value.CanInterface() {
		return nil
	}
	// The methods of the pointer count too, although encoding/json skips them for the items of a map.
	pointer := reflect.New(value.Type())
	pointer.Elem().Set(value)
	data, _ := json.Marshal(pointer.Interface())
	return data
}
