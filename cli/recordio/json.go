package recordio

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/internal/text"
	"github.com/balsa-broker/balsa/internal/units"
)

// jsonSource makes a record of each JSON object. It is the inverse of jsonRecord.
type jsonSource struct {
	template kgo.Record
	spread   bool // --partition overrides each record's partition
	limit    int

	in      *lineCounter
	decoder *json.Decoder
}

func (s *jsonSource) Warning() string { return "" }

func (s *jsonSource) Open(in io.Reader) error {
	decoded, err := text.NewReader(in, "utf-8") // encoding/json would replace bytes that are not UTF-8
	s.in = &lineCounter{in: decoded, line: 1}
	s.decoder = json.NewDecoder(s.in)
	s.decoder.DisallowUnknownFields()
	return err
}

// recordInput is one JSON record of the input. A json.RawMessage field is nil if the input omits it, and "null" if the
// input sets it to null.
type recordInput struct {
	Key         json.RawMessage `json:"key"`
	KeyBase64   []byte          `json:"key_base64"`
	Value       json.RawMessage `json:"value"`
	ValueBase64 []byte          `json:"value_base64"`
	Headers     []headerInput   `json:"headers"`
	Partition   *int32          `json:"partition"`
	Timestamp   json.RawMessage `json:"timestamp"`

	// These fields are accepted but ignored, because the new record gets its own values.
	Topic       json.RawMessage `json:"topic"`
	Offset      json.RawMessage `json:"offset"`
	LeaderEpoch json.RawMessage `json:"leader_epoch"`
}

type headerInput struct {
	Key         json.RawMessage `json:"key"`
	KeyBase64   []byte          `json:"key_base64"`
	Value       json.RawMessage `json:"value"`
	ValueBase64 []byte          `json:"value_base64"`
}

func (s *jsonSource) Next() (*kgo.Record, int, error) {
	s.in.budget = 2*s.limit + 1<<16 // This allows for the overhead of base64 and escapes.
	s.decoder.More()                // skips white space before the record
	line := s.in.lineAt(s.decoder.InputOffset())
	var in recordInput
	err := s.decoder.Decode(&in)
	switch {
	case errors.Is(err, io.EOF):
		return nil, line, err
	case err != nil:
		return nil, line, fmt.Errorf("this is not a JSON record: %w", err)
	}
	r, err := s.record(&in)
	return r, line, err
}

func (s *jsonSource) record(in *recordInput) (*kgo.Record, error) {
	r := s.template
	var err error
	if r.Key, err = bytesOf("key", in.Key, in.KeyBase64); err != nil {
		return nil, err
	}
	if in.Value == nil && in.ValueBase64 == nil {
		return nil, errors.New(`the record has no "value"; a tombstone has "value":null`)
	}
	if r.Value, err = bytesOf("value", in.Value, in.ValueBase64); err != nil {
		return nil, err
	}
	r.Headers = slices.Clip(r.Headers) // All records share the headers from --header.
	for _, h := range in.Headers {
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
	if in.Partition != nil && !s.spread {
		r.Partition = *in.Partition
	}
	r.Timestamp, err = timeOf(in.Timestamp)
	return &r, err
}

// bytesOf returns the bytes of a field that is text, base64 or null.
func bytesOf(what string, raw json.RawMessage, base64 []byte) ([]byte, error) {
	switch {
	case base64 != nil && raw != nil:
		return nil, fmt.Errorf("the %s is given both as text and in base64", what)
	case base64 != nil:
		return base64, nil
	case raw == nil || string(raw) == "null":
		return nil, nil
	}
	var s string
	if err := json.Unmarshal(raw, &s); err != nil {
		return nil, fmt.Errorf("the %s must be a string, not %s; nested JSON must be quoted",
			what, base.Truncate(string(raw)))
	}
	return []byte(s), nil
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

// lineCounter maps offsets of its input to lines, and bounds the size of one record.
type lineCounter struct {
	in     io.Reader
	budget int // bytes that may still be read
	read   int64
	ends   []int64 // the offset after each newline that lineAt has not passed yet
	line   int     // number of the line that ends at ends[0]
}

func (c *lineCounter) Read(p []byte) (int, error) {
	if c.budget <= 0 {
		return 0, errors.New("the record is longer than --max-line-bytes")
	}
	n, err := c.in.Read(p[:min(len(p), c.budget)])
	c.budget -= n
	for i, b := range p[:n] {
		if b == '\n' {
			c.ends = append(c.ends, c.read+int64(i)+1)
		}
	}
	c.read += int64(n)
	return n, err
}

// lineAt returns the line of an offset. Offsets must not decrease from call to call.
func (c *lineCounter) lineAt(offset int64) int {
	passed := 0
	for passed < len(c.ends) && c.ends[passed] <= offset {
		passed++
	}
	c.ends = c.ends[passed:]
	c.line += passed
	return c.line
}
