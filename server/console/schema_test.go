package console_test

import (
	"cmp"
	"encoding"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"path"
	"reflect"
	"slices"
	"strings"
	"time"
)

type object = map[string]any

// schemas makes JSON Schemas of Go's types, as encoding/json writes them. It keeps those of named structs.
type schemas object

func (s schemas) of(t reflect.Type) object {
	switch {
	case t == reflect.TypeFor[time.Time]():
		return object{"type": "string", "format": "date-time"}
	case t.Kind() == reflect.Pointer:
		return object{"anyOf": []any{s.of(t.Elem()), object{"type": "null"}}}
	case t.Kind() == reflect.Interface, t.Implements(reflect.TypeFor[json.Marshaler]()):
		return object{}
	case t.Kind() == reflect.String, t.Implements(reflect.TypeFor[encoding.TextMarshaler]()):
		return object{"type": "string"}
	case t.Kind() == reflect.Slice && t.Elem().Kind() == reflect.Uint8:
		return object{"type": []any{"string", "null"}, "contentEncoding": "base64"}
	case t.Kind() == reflect.Slice, t.Kind() == reflect.Array:
		return object{"type": []any{"array", "null"}, "items": s.of(t.Elem())}
	case t.Kind() == reflect.Map:
		return object{"type": []any{"object", "null"}, "additionalProperties": s.of(t.Elem())}
	case t.Kind() == reflect.Bool:
		return object{"type": "boolean"}
	case t.Kind() == reflect.Float64:
		return object{"type": "number"}
	case t.Kind() != reflect.Struct:
		return object{"type": "integer"}
	case t.Name() == "":
		return s.ofStruct(t)
	}
	if s[t.String()] == nil {
		s[t.String()] = object{} // a type may contain itself
		s[t.String()] = s.ofStruct(t)
	}
	return object{"$ref": "#/components/schemas/" + t.String()}
}

func (s schemas) ofStruct(t reflect.Type) object {
	properties, required := object{}, []any{}
	var add func(t reflect.Type)
	add = func(t reflect.Type) {
		for f := range t.Fields() {
			name, options, _ := strings.Cut(f.Tag.Get("json"), ",")
			switch {
			case f.Anonymous && name == "":
				add(f.Type)
			case f.IsExported() && name != "-":
				name = cmp.Or(name, f.Name)
				if properties[name] = s.of(f.Type); options == "" {
					required = append(required, name)
				}
			}
		}
	}
	add(t)
	return object{"type": "object", "properties": properties, "required": required}
}

// check returns how a decoded value differs from a schema. A field that the schema does not name is a difference.
func (s schemas) check(schema object, value any, at string) error {
	if ref, ok := schema["$ref"].(string); ok {
		return s.check(s[path.Base(ref)].(object), value, at)
	}
	if choices, ok := schema["anyOf"].([]any); ok {
		var all []error
		for _, one := range choices {
			all = append(all, s.check(one.(object), value, at))
		}
		if slices.Contains(all, nil) {
			return nil
		}
		return errors.Join(all...)
	}
	kind := "null"
	var all []error
	switch v := value.(type) {
	case string:
		kind = "string"
	case bool:
		kind = "boolean"
	case float64:
		if kind = "number"; v == math.Trunc(v) && schema["type"] == "integer" {
			kind = "integer"
		}
	case []any:
		kind = "array"
		for _, item := range v {
			if of, ok := schema["items"].(object); ok {
				all = append(all, s.check(of, item, at+"[]"))
			}
		}
	case object:
		kind, all = "object", s.checkFields(schema, v, at)
	}
	if len(schema) > 0 && !strings.Contains(fmt.Sprint(schema["type"]), kind) {
		return fmt.Errorf("%s is %s, not %v", at, kind, schema["type"])
	}
	return errors.Join(all...)
}

func (s schemas) checkFields(schema, value object, at string) (all []error) {
	properties, closed := schema["properties"].(object)
	for name, field := range value {
		of, ok := schema["additionalProperties"].(object)
		if closed {
			of, ok = properties[name].(object)
		}
		if ok {
			all = append(all, s.check(of, field, at+"."+name))
		} else if closed {
			all = append(all, fmt.Errorf("%s.%s is not described", at, name))
		}
	}
	required, _ := schema["required"].([]any)
	for _, name := range required {
		if _, ok := value[name.(string)]; !ok {
			all = append(all, fmt.Errorf("%s.%s is missing", at, name))
		}
	}
	return all
}
