package recordio

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/google/uuid"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sr"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/service/schema/format"
	"github.com/balsa-broker/balsa/service/schema/frame"
	"github.com/balsa-broker/balsa/service/schema/serde"
)

// sameSchema is the value of --key-schema and --value-schema with which each decoded record keeps its own schema.
const sameSchema = "same"

// maxOwnSchemas limits the schemas of decoded records that stay in memory.
const maxOwnSchemas = 256

// errSchemaLookup marks an error that is not the fault of the record, such as an unavailable registry.
var errSchemaLookup = errors.New("the record's schema cannot be looked up")

// ownSchema identifies the schema of a decoded record.
type ownSchema struct {
	ref     frame.Ref
	context string
}

// ownEncoder is the result of a lookup. Failures are kept too, so that they do not cost a request for each record.
type ownEncoder struct {
	encoder *serde.Encoder
	err     error
}

// encodeDecoded encodes a field that consume --decode has printed, and warns if the result is no equal copy.
func (e *partEncoder) encodeDecoded(r *kgo.Record, f inputField) ([]byte, error) {
	var o serde.Origin
	if json.Unmarshal(f.origin, &o) != nil {
		return nil, fmt.Errorf(`"%s_schema" must be an object as balsa consume --decode prints it, not %s`,
			e.part, base.Truncate(string(f.origin)))
	}
	encoder, err := e.encoderFor(o)
	if err != nil {
		return nil, err
	}
	encoded, err := encoder.Copy(f.raw, o)
	switch _, wrongMessage := errors.AsType[serde.MessageError](err); {
	case wrongMessage:
		return nil, fmt.Errorf("the %s cannot keep its type: %w; --%s selects another", e.part, err, e.messageFlag)
	case err != nil && !o.HasSchema(encoder.Info):
		return nil, fmt.Errorf("the %s does not match schema %s: %w; --%[1]s-schema same keeps each record's schema",
			e.part, encoder.Ref, err)
	case err != nil:
		return nil, fmt.Errorf("the %s does not match schema %s: %w", e.part, encoder.Ref, err)
	}
	e.warnOfChanges(encoder, o, encoded)
	if e.selected == nil && e.replaceHeader(r, encoded.Prefix) {
		return append([]byte{}, encoded.Payload...), nil // An empty payload is not null.
	}
	e.removeHeader(r)
	return append(encoded.Prefix, encoded.Payload...), nil
}

func (e *partEncoder) encoderFor(o serde.Origin) (*serde.Encoder, error) {
	if e.selected != nil {
		return e.selected, nil
	}
	key := ownSchema{frame.Ref{ID: o.ID, GUID: o.GUID}, serde.ContextOf(o.Subject)}
	found, ok := e.own[key]
	if !ok {
		found.err = base.WithRegistry(e.c, func(registry *sr.Client) (err error) {
			found.encoder, err = serde.NewEncoderFor(e.c.Context, registry, o)
			return err
		})
		if len(e.own) == maxOwnSchemas {
			clear(e.own)
		}
		e.own[key] = found
	}
	switch {
	case serde.NotFound(found.err):
		return nil, fmt.Errorf("this cluster lacks the %s's schema %s: %w (see balsa schema register and import)",
			e.part, schemaName(o), found.err)
	case found.err != nil && o.GUID != uuid.Nil:
		return nil, fmt.Errorf("%w: %w", errSchemaLookup, found.err)
	case found.err != nil:
		return nil, fmt.Errorf("--%s-schema same: %w", e.part, found.err)
	}
	return found.encoder, nil
}

func schemaName(o serde.Origin) string {
	if o.Subject != "" {
		return fmt.Sprintf("%s:%d", base.Truncate(o.Subject), o.Version)
	}
	return frame.Ref{ID: o.ID, GUID: o.GUID}.String()
}

func (e *partEncoder) warnOfChanges(encoder *serde.Encoder, o serde.Origin, encoded serde.Copy) {
	if !o.HasSchema(encoder.Info) {
		e.warnings.add("", fmt.Sprintf("%ss of schema %s are converted to schema %s:%d; --%[1]s-schema same keeps "+
			"each record's schema", e.part, schemaName(o), encoder.Subject, encoder.Version))
	}
	if o.Type != format.Protobuf || o.Message == "" {
		e.warnIfAssumed(encoder)
	}
	if !encoded.Stored && (len(o.Warnings) > 0 || o.Payload != nil) {
		reason := cmp.Or(strings.Join(o.Warnings, "; "), "its producer encodes the same JSON differently")
		e.warnings.add("", fmt.Sprintf("a changed %s is encoded from its JSON alone, although %.500s", e.part, reason))
	}
}

// replaceHeader puts a prefix into the header by which a record names its schema, and reports whether there is one.
func (e *partEncoder) replaceHeader(r *kgo.Record, prefix []byte) bool {
	for i, h := range slices.Backward(r.Headers) {
		if h.Key != e.header {
			continue
		}
		_, _, valid := frame.Cut(h.Value)
		if valid {
			r.Headers = slices.Clone(r.Headers) // Records share the headers from --header.
			r.Headers[i].Value = prefix
		}
		return valid
	}
	return false
}
