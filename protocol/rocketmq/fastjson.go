package rocketmq

import (
	"bytes"
	"encoding/json"
	"fmt"
)

// Object is a JSON object in the dialect of fastjson, the library of RocketMQ's Java client, in which a key may be a
// number or another object.
type Object []Member

// Member is a key of an Object with its value.
type Member struct{ Key, Value any }

// JSON encodes a body without white space. An Object may be nested only in an Object or an []Object. All other values
// are encoded by encoding/json, and JSON panics if that fails.
func JSON(v any) []byte { return appendJSON(nil, v) }

func appendJSON(dst []byte, v any) []byte {
	switch v := v.(type) {
	case string:
		return appendQuoted(dst, v)
	case Object:
		dst = append(dst, '{')
		for i, m := range v {
			if i > 0 {
				dst = append(dst, ',')
			}
			dst = appendJSON(append(appendJSON(dst, m.Key), ':'), m.Value)
		}
		return append(dst, '}')
	case []Object:
		dst = append(dst, '[')
		for i, o := range v {
			if i > 0 {
				dst = append(dst, ',')
			}
			dst = appendJSON(dst, o)
		}
		return append(dst, ']')
	}
	b, err := json.Marshal(v)
	if err != nil {
		panic("rocketmq: a body cannot be encoded: " + err.Error())
	}
	return append(dst, b...)
}

// maxCommas limits the values in a JSON body, because a decoded value can need twenty times the bytes of its text.
const maxCommas = 100_000

// ReadJSON decodes the body of a request. Clients write standard JSON in all requests that Balsa serves.
func ReadJSON(body []byte, into any) error {
	if n := bytes.Count(body, []byte(",")); n > maxCommas {
		return fmt.Errorf("%w: the body has %d values, and the limit is %d", ErrTooLarge, n, maxCommas)
	}
	if err := json.Unmarshal(body, into); err != nil {
		return malformed("the body is not the expected JSON: %.200s", err)
	}
	return nil
}
