package recordio

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sr"
	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/internal/textfile"
	"github.com/balsa-broker/balsa/service/schema/frame"
	"github.com/balsa-broker/balsa/service/schema/serde"
)

// ValueSchemaFlag returns --value-schema, which NewEncoders reads.
func ValueSchemaFlag() cli.Flag {
	return &cli.StringFlag{
		Name: "value-schema", Usage: "encode JSON input with this `SCHEMA`: latest, an ID or SUBJECT[:VERSION]",
	}
}

// MessageFlag returns --message, which NewEncoders reads.
func MessageFlag() cli.Flag {
	return &cli.StringFlag{
		Name: "message", DefaultText: "the first", Usage: "Protobuf `MESSAGE` in the schema of --value-schema",
	}
}

// Encoders holds the schemas that --key-schema and --value-schema select. The zero value encodes nothing.
type Encoders struct{ key, value *partEncoder }

// NewEncoders looks up the schemas for a topic. It connects only if a flag selects one.
func NewEncoders(c *cli.Context, topic string) (e Encoders, err error) {
	if e.key, err = newPartEncoder(c, frame.Use{Topic: topic, Key: true}); err != nil {
		return e, err
	}
	e.value, err = newPartEncoder(c, frame.Use{Topic: topic})
	return e, err
}

// encode replaces the JSON in the key and the value of a record.
func (e Encoders) encode(r *kgo.Record) (err error) {
	if r.Key, err = e.key.encode(r, r.Key); err != nil {
		return err
	}
	r.Value, err = e.value.encode(r, r.Value)
	return err
}

// partEncoder encodes either keys or values. A nil partEncoder leaves them unchanged.
type partEncoder struct {
	c                         *cli.Context
	part, header, messageFlag string
	warnings                  *warnings

	selected *serde.Encoder           // nil with sameSchema
	own      map[ownSchema]ownEncoder // with sameSchema
}

func newPartEncoder(c *cli.Context, use frame.Use) (*partEncoder, error) {
	e := &partEncoder{c: c, part: "value", header: frame.ValueHeader, messageFlag: "message"}
	if use.Key {
		e = &partEncoder{c: c, part: "key", header: frame.KeyHeader, messageFlag: "key-message"}
	}
	e.warnings = newWarnings(c, "further warnings about the encoding of "+e.part+"s are omitted")
	flag := e.part + "-schema"
	selector := c.String(flag)
	switch {
	case !c.IsSet(flag) && c.IsSet(e.messageFlag):
		return nil, base.Usagef("--%s needs --%s", e.messageFlag, flag)
	case !c.IsSet(flag):
		return nil, nil
	case selector == "":
		return nil, base.Usagef("--%s must be latest, an ID or SUBJECT[:VERSION]", flag)
	case selector == sameSchema && c.String("input") == "json":
		if c.IsSet(e.messageFlag) {
			return nil, base.Usagef("--%s and --%s same cannot be combined", e.messageFlag, flag)
		}
		e.own = map[ownSchema]ownEncoder{}
		return e, nil
	case selector == "latest" && use.Topic == "":
		return nil, base.Usagef("--%s latest needs --queue; for an exchange, name the subject", flag)
	case use.Key && firstSet(c, "key", "key-column") == "" && c.String("key-separator") == "" &&
		c.String("input") != "json":
		return nil, base.Usagef("--key-schema needs keys: add --key, --key-separator, --key-column or --input json")
	}
	err := base.WithRegistry(c, func(registry *sr.Client) (err error) {
		e.selected, err = serde.NewEncoder(c.Context, registry, use, selector, c.String(e.messageFlag))
		return err
	})
	switch _, wrongMessage := errors.AsType[serde.MessageError](err); {
	case wrongMessage:
		return nil, base.Usagef("--%s: %v", e.messageFlag, err)
	case serde.NotFound(err) && selector == sameSchema:
		return nil, base.Usagef("--%s same applies only to balsa produce --input json", flag)
	case serde.NotFound(err):
		return nil, fmt.Errorf("--%s %s: %w (see balsa schema list and balsa schema register)", flag, selector, err)
	case err != nil:
		return nil, fmt.Errorf("--%s %s: %w", flag, selector, err)
	}
	for _, warning := range e.selected.Warnings {
		base.Notef(c, "warning: %s", base.OneLine(warning))
	}
	return e, nil
}

// encode encodes a key or value of r, unless it is null. It removes a header of r that would name another schema.
func (e *partEncoder) encode(r *kgo.Record, data []byte) ([]byte, error) {
	if e == nil || data == nil {
		return data, nil
	}
	if textfile.Check(data) != nil {
		return nil, fmt.Errorf("the %s is not UTF-8; name its encoding with --encoding", e.part)
	}
	encoded, err := e.selected.Encode(data)
	if err != nil {
		if syntax := json.Unmarshal(data, new(json.RawMessage)); syntax != nil {
			return nil, fmt.Errorf("the %s %#q is not JSON: %w; a string needs double quotes, and jq -c puts each "+
				"object on one line", e.part, base.Truncate(string(data)), syntax)
		}
		return nil, fmt.Errorf("the %s does not match schema %s: %w", e.part, e.selected.Ref, err)
	}
	e.warnIfAssumed(e.selected)
	e.removeHeader(r)
	return encoded, nil
}

func (e *partEncoder) warnIfAssumed(encoder *serde.Encoder) {
	if encoder.Assumed {
		e.warnings.add("", fmt.Sprintf("%ss are encoded as %s, the first of the schema's messages; --%s selects one",
			e.part, encoder.Message, e.messageFlag))
	}
}

func (e *partEncoder) removeHeader(r *kgo.Record) {
	if outdated := func(h kgo.RecordHeader) bool { return h.Key == e.header }; slices.ContainsFunc(r.Headers, outdated) {
		r.Headers = slices.DeleteFunc(slices.Clone(r.Headers), outdated) // Records share the headers from --header.
	}
}

// inputField is the key or the value in a record of --input json.
type inputField struct {
	name   string
	raw    json.RawMessage // nil if the field is absent or in base64
	bytes  []byte          // what the field stands for without a schema
	origin json.RawMessage // a serde.Origin, if consume --decode has converted it to JSON
	failed bool            // consume --decode has left it as bytes
}

// encodeField is like encode for a field of --input json. Bytes in base64 are sent as they are.
func (e *partEncoder) encodeField(r *kgo.Record, f inputField) ([]byte, error) {
	switch {
	case e == nil && f.origin != nil:
		return nil, fmt.Errorf(`the %s was decoded; add --%[1]s-schema same to encode it again, or remove `+
			`"%[1]s_schema" to send the JSON text`, f.name)
	case e == nil, f.raw == nil, f.failed:
		return f.bytes, nil
	case f.origin != nil:
		return e.encodeDecoded(r, f)
	case f.bytes == nil, e.selected == nil:
		return f.bytes, nil
	}
	encoded, err := e.encode(r, f.raw)
	if err != nil && f.raw[0] == '"' && json.Valid(f.bytes) {
		return e.encode(r, f.bytes) // consume -o json prints the JSON text of a record as a string.
	}
	return encoded, err
}
