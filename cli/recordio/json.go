package recordio

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/internal/textfile"
	"github.com/balsa-broker/balsa/internal/units"
)

// jsonSource makes a record of each JSON object. It is the inverse of jsonPrinter, and also reads the output of
// kcat -J and rpk.
type jsonSource struct {
	template kgo.Record
	spread   bool // --partition overrides each record's partition
	null     bool // an empty or missing value is null
	limit    int
	encoders Encoders

	objects jsonSplitter
	text    bytes.Reader
	decoder *json.Decoder // reads text; nil after an error
}

func (s *jsonSource) Warning() string { return "" }

func (s *jsonSource) Open(in io.Reader) error {
	decoded, err := textfile.NewReader(in, "utf-8") // encoding/json would replace bytes that are not UTF-8
	s.objects = jsonSplitter{in: bufio.NewReaderSize(decoded, 64<<10), limit: s.limit, at: Place{Line: 1}}
	return err
}

// recordInput is one JSON record of the input. A json.RawMessage field is nil if the input omits it, and "null" if the
// input sets it to null.
type recordInput struct {
	Key         json.RawMessage `json:"key"`
	KeyBase64   []byte          `json:"key_base64"`
	Value       json.RawMessage `json:"value"`
	ValueBase64 []byte          `json:"value_base64"`
	Headers     json.RawMessage `json:"headers"`
	Partition   *int32          `json:"partition"`
	Timestamp   json.RawMessage `json:"timestamp"`

	// consume --decode adds these fields; see JSONLine.Decoded.
	KeySchema   json.RawMessage `json:"key_schema"`
	KeyError    json.RawMessage `json:"key_error"`
	ValueSchema json.RawMessage `json:"value_schema"`
	ValueError  json.RawMessage `json:"value_error"`

	// These are kcat's names for the value and the timestamp.
	Payload json.RawMessage `json:"payload"`
	Millis  *int64          `json:"ts"`

	// These fields are accepted but ignored, because the new record gets its own values.
	Topic       json.RawMessage `json:"topic"`
	Offset      json.RawMessage `json:"offset"`
	LeaderEpoch json.RawMessage `json:"leader_epoch"`
	Broker      json.RawMessage `json:"broker"`
	TimeType    json.RawMessage `json:"tstype"`
}

type headerInput struct {
	Key         json.RawMessage `json:"key"`
	KeyBase64   []byte          `json:"key_base64"`
	Value       json.RawMessage `json:"value"`
	ValueBase64 []byte          `json:"value_base64"`
}

func (s *jsonSource) Next() (Item, error) {
	item, err := s.objects.next()
	if err != nil {
		return item, fmt.Errorf("this is not a JSON record: %w", err)
	}
	var in recordInput
	if s.decoder == nil {
		s.decoder = json.NewDecoder(&s.text)
		s.decoder.DisallowUnknownFields()
	}
	s.text.Reset(item.Text)
	err = s.decoder.Decode(&in)
	if err == nil && item.Text[0] != '{' { // The decoder accepts null, and would ignore the text after it.
		err = errors.New(recordForm)
	}
	if err != nil {
		s.decoder = nil
		item.Invalid = fmt.Errorf("this is not a JSON record: %w", expectedForm(err))
		return item, nil
	}
	if json.Unmarshal(in.Offset, &item.Origin.Offset) == nil {
		_ = json.Unmarshal(in.Topic, &item.Origin.Topic) // Other tools may use these names differently.
	}
	item.Record, item.Invalid = s.record(&in)
	if errors.Is(item.Invalid, errSchemaLookup) {
		return item, item.Invalid
	}
	return item, nil
}

func (s *jsonSource) record(in *recordInput) (*kgo.Record, error) {
	r := s.template
	var err error
	if r.Key, err = bytesOf("key", in.Key, in.KeyBase64); err != nil {
		return nil, err
	}
	switch {
	case in.Payload != nil && in.Value != nil:
		return nil, errors.New(`the record has both "value" and "payload"`)
	case in.Millis != nil && in.Timestamp != nil:
		return nil, errors.New(`the record has both "timestamp" and "ts"`)
	case in.Payload != nil:
		in.Value = in.Payload
	case in.Value == nil && in.ValueBase64 == nil && !s.null:
		return nil, errors.New(`the record has no "value"; a tombstone has "value":null, or needs --null`)
	}
	if r.Value, err = bytesOf("value", in.Value, in.ValueBase64); err != nil {
		return nil, err
	}
	if s.null && len(r.Value) == 0 {
		r.Value = nil
	}
	if err := textfile.CheckSurrogates(in.Headers); err != nil {
		return nil, fmt.Errorf("in the headers, %w", err)
	}
	headers, ok := headersOf(in.Headers)
	if !ok {
		return nil, fmt.Errorf(`"headers" must look like {"a":"1"}, ["a","1"] or [{"key":"a","value":"1"}], not %s`,
			base.Truncate(string(in.Headers)))
	}
	r.Headers = slices.Clip(r.Headers) // All records share the headers from --header.
	for _, h := range headers {
		key, err := bytesOf("header's key", h.Key, h.KeyBase64)
		if err != nil {
			return nil, err
		}
		value, err := bytesOf("header's value", h.Value, h.ValueBase64)
		if err != nil {
			return nil, err
		}
		r.Headers = append(r.Headers, kgo.RecordHeader{Key: string(key), Value: value})
	}
	key := inputField{"key", in.Key, r.Key, in.KeySchema, in.KeyError != nil}
	if r.Key, err = s.encoders.key.encodeField(&r, key); err != nil {
		return nil, err
	}
	value := inputField{"value", in.Value, r.Value, in.ValueSchema, in.ValueError != nil}
	if r.Value, err = s.encoders.value.encodeField(&r, value); err != nil {
		return nil, err
	}
	if in.Partition != nil && !s.spread {
		r.Partition = *in.Partition
	}
	r.Timestamp, err = timeOf(in.Timestamp)
	if in.Millis != nil && *in.Millis >= 0 {
		r.Timestamp = time.UnixMilli(*in.Millis)
	}
	return &r, err
}

const recordForm = `a record is an object such as {"key":"k","value":"v"}`

// expectedForm rewords the errors of encoding/json, which name Go types.
func expectedForm(err error) error {
	if name, unknown := strings.CutPrefix(err.Error(), "json: unknown field "); unknown {
		return fmt.Errorf("the field %s is not known; %s. To send each line as a value, omit --input json",
			name, recordForm)
	}
	switch e, ok := errors.AsType[*json.UnmarshalTypeError](err); {
	case !ok:
		return err
	case e.Field == "":
		return errors.New(recordForm + "; jq '.[]' splits a list of them")
	case strings.HasSuffix(e.Field, "_base64"):
		return fmt.Errorf("%q must be a string in base64", e.Field)
	default:
		return fmt.Errorf("%q must be a whole number within its range", e.Field)
	}
}

// headersOf reads a list of headers, a list of alternating keys and values, or an object. It keeps the order of the
// headers, and repeated keys.
func headersOf(raw json.RawMessage) (headers []headerInput, ok bool) {
	if raw == nil || string(raw) == "null" {
		return nil, true
	}
	if raw[0] != '[' && raw[0] != '{' {
		return nil, false
	}
	d := json.NewDecoder(bytes.NewReader(raw))
	d.DisallowUnknownFields()
	if bytes.TrimSpace(raw[1:])[0] == '{' {
		err := d.Decode(&headers)
		return headers, err == nil
	}
	_, _ = d.Token() // the opening bracket
	for d.More() {
		token, _ := d.Token()
		key, isText := token.(string)
		h := headerInput{KeyBase64: []byte(key)}
		if !isText || d.Decode(&h.Value) != nil {
			return nil, false
		}
		headers = append(headers, h)
	}
	return headers, true
}

// bytesOf returns the bytes of a field that is text, base64 or null. Any other value stands for its own JSON text.
func bytesOf(what string, raw json.RawMessage, base64 []byte) ([]byte, error) {
	switch {
	case base64 != nil && raw != nil:
		return nil, fmt.Errorf("the %s is given both as text and in base64", what)
	case base64 != nil:
		return base64, nil
	case raw == nil || string(raw) == "null":
		return nil, nil
	case raw[0] != '"':
		var compact bytes.Buffer
		err := json.Compact(&compact, raw)
		return compact.Bytes(), err
	}
	if err := textfile.CheckSurrogates(raw); err != nil {
		return nil, fmt.Errorf("in the %s, %w", what, err)
	}
	var s string
	err := json.Unmarshal(raw, &s)
	return []byte(s), err
}

// timeOf parses the timestamp of a record. It returns the zero time if there is none, which makes the Kafka client use
// the current time.
func timeOf(raw json.RawMessage) (time.Time, error) {
	if raw == nil || string(raw) == "null" {
		return time.Time{}, nil
	}
	s := string(raw)
	_ = json.Unmarshal(raw, &s) // A number fails to decode and leaves s unchanged.
	if at, err := time.Parse(time.RFC3339Nano, s); err == nil {
		return at, nil
	}
	at, err := units.Moment(s, time.Now())
	if err != nil {
		return at, fmt.Errorf("the timestamp %w", err)
	}
	return at, nil
}
