package console

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/service/schema/frame"
	"github.com/balsa-broker/balsa/service/schema/serde"
)

// encodeRecord returns a copy of a record in which the key and the value are encoded with the schemas that the form
// names. It adds these schemas to the preview.
func (v *visit) encodeRecord(c *Change, typed kgo.Record, in url.Values) (r *kgo.Record, err error) {
	switch hasSchema := in.Get("value-schema") != ""; {
	case hasSchema && in.Get("format") == "base64":
		return nil, operations.Invalid("a value with a schema is entered as JSON text, not in base64")
	case !hasSchema && in.Get("message") != "":
		return nil, operations.Invalid("a Protobuf message needs a value schema")
	case in.Get("key-schema") == "" && in.Get("key-message") != "":
		return nil, operations.Invalid("a Protobuf message of the key needs a key schema")
	case in.Get("key-schema") != "" && typed.Key == nil:
		return nil, operations.Invalid("a key schema needs a key")
	}
	r = &typed
	for _, part := range []struct {
		name, header, message string
		data                  *[]byte
	}{
		{"key", frame.KeyHeader, in.Get("key-message"), &r.Key},
		{"value", frame.ValueHeader, in.Get("message"), &r.Value},
	} {
		selector := in.Get(part.name + "-schema")
		if selector == "" || *part.data == nil {
			continue
		}
		if slices.ContainsFunc(r.Headers, func(h kgo.RecordHeader) bool { return h.Key == part.header }) {
			return nil, operations.Invalid("the header %s would override the %s schema", part.header, part.name)
		}
		use := frame.Use{Key: part.name == "key"}
		use.Topic, _ = v.schemaTopic(r.Topic)
		var s *serde.Encoder
		if *part.data, s, err = v.encode(use, selector, part.message, *part.data); err != nil {
			return nil, fmt.Errorf("cannot encode the %s: %w", part.name, err)
		}
		c.Columns = []string{"Encoded", "Type", "Subject", "Version", "Schema ID"}
		c.row(part.name, strings.TrimSpace(typeName(string(s.Type))+" "+s.Message), s.Subject, s.Version, s.Ref)
		for _, warning := range s.Warnings {
			c.Warnings = append(c.Warnings, sentence(warning))
		}
		if strings.Trim(selector, "0123456789") != "" { // The latest version may change before the confirmation.
			in.Set(part.name+"-schema", fmt.Sprintf("%s:%d", s.Subject, s.Version))
		}
	}
	return r, nil
}

func (v *visit) encode(
	use frame.Use, selector, message string, text []byte,
) (data []byte, s *serde.Encoder, err error) {
	err = v.convert(func() error {
		encoder, err := serde.NewEncoder(v.ctx, v.registry(), use, selector, message)
		if wrong, ok := errors.AsType[serde.MessageError](err); ok {
			return operations.Invalid("%v", wrong)
		}
		if err != nil {
			return err
		}
		s = encoder
		if data, err = encoder.Encode(text); err != nil {
			return operations.Invalid("it does not match schema %s: %v", s.Ref, err)
		}
		return nil
	})
	return data, s, err
}

// validates reports whether the brokers require registered schemas in a topic.
func (v *visit) validates(topic string) bool {
	t := v.topic(topic)
	return t != nil && t.Schema.Validates()
}

// compactJSON removes the white space between the tokens of JSON. It returns any other text unchanged.
func compactJSON(text []byte) []byte {
	var line bytes.Buffer
	if json.Compact(&line, text) != nil {
		return text
	}
	return line.Bytes()
}
