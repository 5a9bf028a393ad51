package admin

import (
	"encoding/json"
	"io"
	"reflect"
)

// marshalOrSend is json.Marshal for a status whose longest list can be as large as the broker's state. It sends all but
// the last piece of a large one to w. The result whole is false if it has sent anything.
func marshalOrSend(w io.Writer, value any) (rest []byte, whole bool, err error) {
	status, list := longestList(value)
	if !list.IsValid() {
		rest, err = json.Marshal(value)
		return rest, true, err
	}

	// The encodings with one element and with two first differ where the list ends.
	all := list.Slice(0, list.Len())
	list.Set(all.Slice(0, 1))
	one, err := json.Marshal(status)
	if err != nil {
		return nil, true, err
	}
	list.Set(all.Slice(0, 2))
	two, err := json.Marshal(status)
	if err != nil || len(two) == len(one) { // the list is not encoded
		return two, true, err
	}
	end := 0
	for one[end] == two[end] {
		end++
	}

	rest, whole = two[:end], true
	for i := 1; i < all.Len(); i++ {
		element, err := json.Marshal(all.Index(i).Addr().Interface())
		if err != nil {
			return nil, whole, err
		}
		if rest = append(append(rest, ','), element...); len(rest) > maxIndented {
			_, _ = w.Write(rest) // fails only if the client has disconnected
			rest, whole = rest[:0], false
		}
	}
	return append(rest, one[end:]...), whole, nil
}

// longestList returns a shallow copy of a status that is a pointer to a struct, and the field of that copy with the
// longest list of structs. The field is not valid if no list has two elements.
func longestList(value any) (status any, list reflect.Value) {
	v := reflect.ValueOf(value)
	if _, custom := value.(json.Marshaler); custom || v.Kind() != reflect.Pointer || v.Elem().Kind() != reflect.Struct {
		return nil, list
	}
	copied := reflect.New(v.Type().Elem())
	copied.Elem().Set(v.Elem())

	longest := 1
	for _, f := range copied.Elem().Fields() {
		if f.CanSet() && f.Kind() == reflect.Slice && f.Type().Elem().Kind() == reflect.Struct && f.Len() > longest {
			list, longest = f, f.Len()
		}
	}
	return copied.Interface(), list
}
