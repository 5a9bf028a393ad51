package amqp10

import (
	"bytes"
	"encoding/hex"
	"encoding/json"
	"errors"
	"maps"
	"os"
	"testing"
	"time"

	client "github.com/Azure/go-amqp"

	"github.com/balsa-broker/balsa/internal/testkit"
	amqp091 "github.com/balsa-broker/balsa/protocol/amqp"
	wire "github.com/balsa-broker/balsa/protocol/amqp10"
	"github.com/balsa-broker/balsa/protocol/fieldtable"
	"github.com/balsa-broker/balsa/service/queue"
	"github.com/balsa-broker/balsa/service/queue/queuetest"
)

// recorded is a message of either protocol in testdata/conversions.jsonl.
type recorded struct {
	Hex        string
	Properties map[string]any
	Body       any
}

// deviations has Balsa's results for the lines on which it does not follow RabbitMQ.
var deviations = map[string]string{
	"amqp-value with a string":     `{"properties":{},"body":"crate"}`,
	"amqp-value with binary":       `{"properties":{},"body":"crate"}`,
	"ulong above the largest long": `{"properties":{"headers":{"big":["S","9223372036854775813"]}},"body":"crate"}`,
	"char application property":    `{"properties":{"headers":{"c":["S","☺"]}},"body":"crate"}`,
	"uuid application property": `{"body":"crate",
		"properties":{"headers":{"u":["S","urn:uuid:6f1c2a34-0b5d-4e67-8f90-a1b2c3d4e5f6"]}}}`,
}

var deviations10 = map[string]*client.Message{
	"id that is not UTF-8":                          {Properties: &client.MessageProperties{CorrelationID: []byte{0xff, 0, 1}}},
	"decimal header":                                {ApplicationProperties: map[string]any{"price": "19.99", "other": "kept"}},
	"type amqp-1.0 with a body that is not encoded": {Annotations: client.Annotations{"x-basic-type": "amqp-1.0"}},
}

func TestRecordedConversions(t *testing.T) {
	b := start(t, "conv")
	file, err := os.ReadFile("testdata/conversions.jsonl")
	testkit.Must(t, err)
	r, count := b.raw().sender(0, "/queues/conv").receiver(1, "/queues/conv"), uint32(0)
	for line := range bytes.Lines(file) {
		var c struct {
			Name, From, Outcome, Deviate string
			Sent                         recorded
			Old                          recorded `json:"read_0_9_1"`
			New                          recorded `json:"read_1_0"`
		}
		testkit.Must(t, json.Unmarshal(line, &c))
		t.Log(c.Name)
		sent, _ := hex.DecodeString(c.Sent.Hex)
		switch {
		case c.From == "0-9-1":
			testkit.Must(t, queuetest.SendOne(t, b.Service, "", "conv", textOf(c.Sent.Body), c.Sent.properties()))
		case c.Outcome != "accepted":
			equal(t, r.publish(sent), wire.DescribesRejected)
			continue
		default:
			equal(t, r.publish(sent), wire.DescribesAccepted)
			d, consumer, _, err := b.Get(t.Context(), "/", "conv", "")
			testkit.Must(t, err)
			consumer.Settle(queue.Acked, d.Number)
			if c.Deviate != "" {
				c.Old = recorded{}
				testkit.Must(t, json.Unmarshal([]byte(deviations[c.Name]), &c.Old))
			}
			got, err := amqp091.ReadProperties(d.Message.Properties)
			testkit.Must(t, err)
			equal(t, got, c.Old.properties())
			equal(t, string(d.Message.Body), textOf(c.Old.Body))
			equal(t, r.publish(sent), wire.DescribesAccepted)
		}
		got := r.drain(1, count, 1)[0]
		r.settle(count, count, wire.Accepted)
		count++
		want, _ := hex.DecodeString(c.New.Hex)
		if c.From == "1.0" {
			equal(t, bare(got), bare(sent))
			got, want = got[:len(got)-len(bare(got))], want[:len(want)-len(bare(want))]
		} else if m := deviations10[c.Name]; c.Deviate != "" {
			own := *m
			own.Header, own.Data = &client.MessageHeader{FirstAcquirer: true, Priority: 4}, [][]byte{[]byte("crate")}
			own.Annotations = client.Annotations{"x-exchange": "", "x-routing-key": "conv"}
			maps.Copy(own.Annotations, m.Annotations)
			want, _ = own.MarshalBinary()
		}
		var decoded, wanted client.Message // another implementation decodes both
		testkit.Must(t, errors.Join(decoded.UnmarshalBinary(got), wanted.UnmarshalBinary(want)))
		equal(t, decoded, wanted)
	}
	equal(t, count, 51)
}

// bare returns the sections from the properties on.
func bare(b []byte) []byte {
	for {
		v, rest, _ := wire.ReadValue(b)
		if kind, _ := v.Descriptor(); kind >= wire.DescribesProperties || v == nil {
			return b
		}
		b = rest
	}
}

func textOf(v any) string {
	if m, ok := v.(map[string]any); ok {
		b, _ := hex.DecodeString(m["hex"].(string))
		return string(b)
	}
	s, _ := v.(string)
	return s
}

func (r *recorded) properties() amqp091.Properties {
	text := func(name string) string { return textOf(r.Properties[name]) }
	number := func(name string) float64 { n, _ := r.Properties[name].(float64); return n }
	p := amqp091.Properties{
		ContentType: text("content_type"), ContentEncoding: text("content_encoding"), ReplyTo: text("reply_to"),
		CorrelationID: text("correlation_id"), Expiration: text("expiration"), MessageID: text("message_id"),
		Type: text("type"), UserID: text("user_id"), AppID: text("app_id"),
		DeliveryMode: uint8(number("delivery_mode")), Priority: uint8(number("priority")),
	}
	if n := number("timestamp"); n != 0 {
		p.Timestamp = time.Unix(int64(n), 0).UTC()
	}
	if headers := r.Properties["headers"]; headers != nil {
		p.Headers = recordedField([]any{"F", headers}).(fieldtable.Table)
	}
	return p
}

func recordedField(pair any) any {
	letter, v := pair.([]any)[0].(string), pair.([]any)[1]
	switch letter {
	case "F":
		table := fieldtable.Table{}
		for name, field := range v.(map[string]any) {
			table[name] = recordedField(field)
		}
		return table
	case "A":
		var list []any
		for _, element := range v.([]any) {
			list = append(list, recordedField(element))
		}
		return list
	case "D":
		return fieldtable.Decimal{Scale: uint8(v.([]any)[0].(float64)), Value: int32(v.([]any)[1].(float64))}
	}
	n, _ := v.(float64)
	return map[string]any{
		"b": int8(n), "B": uint8(n), "s": int16(n), "u": uint16(n), "I": int32(n), "i": uint32(n), "l": int64(n),
		"f": float32(n), "d": n, "t": v, "T": time.Unix(int64(n), 0).UTC(), "S": textOf(v), "x": []byte(textOf(v)),
	}[letter]
}
