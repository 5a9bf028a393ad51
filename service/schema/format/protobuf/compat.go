package protobuf

import (
	"fmt"
	"strings"

	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/balsa-broker/balsa/service/schema/format"
)

const (
	maxReasons = 100
	// These limit a comparison, because a message can be paired with its namesakes in many packages.
	maxComparedFields = 2_000_000
	maxPairs          = 200_000
)

// comparison compares each pair of messages once. The two have the same name, but may be in different packages.
type comparison struct {
	pending []messagePair // a queue, because messages can refer to each other in very long chains
	seen    map[messagePair]bool
	reasons []string
}

type messagePair struct {
	reader, writer protoreflect.MessageDescriptor
}

// CanRead compares the messages of the two files, and the imported messages that their fields use.
func (s *schema) CanRead(writer format.Schema, _ format.Policy) []string {
	w, ok := writer.(*schema)
	if !ok {
		return []string{"The reader is a Protobuf schema, but the writer is not."}
	}
	c := comparison{seen: map[messagePair]bool{}}
	if s.file.Package() != w.file.Package() {
		c.reject("The package is %q in the reader, but %q in the writer.", s.file.Package(), w.file.Package())
		return c.reasons
	}
	c.declared(s.file.Messages(), w.file.Messages())
	for i, fields := 0, 0; i < len(c.pending); i++ {
		p := c.pending[i]
		fields += p.reader.Fields().Len() + p.writer.Fields().Len()
		if fields > maxComparedFields || len(c.pending) > maxPairs {
			return append(c.reasons, "The reader and the writer are too complex to compare.")
		}
		c.fields(p.reader, p.writer)
		c.oneofs(p.reader, p.writer)
	}
	return c.reasons
}

func (c *comparison) reject(reason string, args ...any) {
	if len(c.reasons) < maxReasons {
		c.reasons = append(c.reasons, fmt.Sprintf(reason, args...))
	}
}

func (c *comparison) enqueue(reader, writer protoreflect.MessageDescriptor) {
	if p := (messagePair{reader, writer}); !c.seen[p] {
		c.seen[p] = true
		c.pending = append(c.pending, p)
	}
}

// declared requires every message of the writer's file, because a record can be any of them.
func (c *comparison) declared(reader, writer protoreflect.MessageDescriptors) {
	for w := range each(writer) {
		switch r := reader.ByName(w.Name()); {
		case w.IsMapEntry():
		case r == nil:
			c.reject("The message %s of the writer is missing in the reader.", w.FullName())
		default:
			c.enqueue(r, w)
			c.declared(r.Messages(), w.Messages())
		}
	}
}

func (c *comparison) fields(reader, writer protoreflect.MessageDescriptor) {
	for r := range each(reader.Fields()) {
		switch w := writer.Fields().ByNumber(r.Number()); {
		case w == nil || (r.Cardinality() == protoreflect.Required && oneofName(w) != ""):
			if r.Cardinality() == protoreflect.Required {
				c.reject("The field %s is required in the reader, but not in the writer.", r.FullName())
			}
		case !c.sameEncoding(r, w):
			c.reject("The field %s (number %d) has the type %s in the reader, but %s in the writer.",
				r.FullName(), r.Number(), describeType(r), describeType(w))
		case oneofName(r) != oneofName(w) && !w.IsList(): // A single value fits any label.
		case isNumeric(r) && hasLabel(r) && hasLabel(w) && r.Cardinality() != w.Cardinality():
			c.reject("The field %s (number %d) is %s in the reader, but %s in the writer.",
				r.FullName(), r.Number(), r.Cardinality(), w.Cardinality())
		}
	}
	for w := range each(writer.Fields()) {
		if w.Cardinality() == protoreflect.Required && reader.Fields().ByNumber(w.Number()) == nil {
			c.reject("The required field %s of the writer is missing in the reader.", w.FullName())
		}
	}
}

func (c *comparison) oneofs(reader, writer protoreflect.MessageDescriptor) {
	for oneof := range each(reader.Oneofs()) {
		if oneof.IsSynthetic() {
			continue
		}
		var first protoreflect.FieldDescriptor
		for r := range each(oneof.Fields()) {
			switch w := writer.Fields().ByNumber(r.Number()); {
			case w == nil:
			case first == nil:
				first = w
			case oneofName(w) == "" || oneofName(w) != oneofName(first):
				c.reject("The fields %s and %s are in the oneof %s in the reader, but the writer can set both.",
					first.FullName(), w.FullName(), oneof.Name())
			}
		}
		c.keepsFields(oneof, writer.Oneofs().ByName(oneof.Name()))
		if first != nil && oneofName(first) != oneof.Name() { // The oneof may have been renamed.
			c.keepsFields(oneof, first.ContainingOneof())
		}
	}
}

// keepsFields reports the first field that has left a oneof. The writer's oneof may be nil.
func (c *comparison) keepsFields(reader, writer protoreflect.OneofDescriptor) {
	if writer == nil || writer.IsSynthetic() {
		return
	}
	for w := range each(writer.Fields()) {
		if reader.Fields().ByNumber(w.Number()) == nil {
			c.reject("The field %s is in the oneof %s in the writer, but not in the reader.",
				w.FullName(), writer.Name())
			return
		}
	}
}

// localName returns the name of a message within its package.
func localName(m protoreflect.MessageDescriptor) string {
	return strings.TrimPrefix(string(m.FullName()[len(m.ParentFile().Package()):]), ".")
}

// sameEncoding compares the types of two fields, and enqueues the messages that they contain.
func (c *comparison) sameEncoding(r, w protoreflect.FieldDescriptor) bool {
	switch {
	case r.IsMap() && w.IsMap():
		return c.sameEncoding(r.MapKey(), w.MapKey()) && c.sameEncoding(r.MapValue(), w.MapValue())
	case encoding(r.Kind()) != encoding(w.Kind()):
		return false
	case r.Message() == nil:
		return true
	case localName(r.Message()) != localName(w.Message()):
		return false
	}
	c.enqueue(r.Message(), w.Message())
	return true
}

// encoding returns the same kind for all kinds that can replace each other.
func encoding(kind protoreflect.Kind) protoreflect.Kind {
	switch kind {
	case protoreflect.Int32Kind, protoreflect.Uint32Kind, protoreflect.Uint64Kind, protoreflect.BoolKind,
		protoreflect.EnumKind:
		return protoreflect.Int64Kind
	case protoreflect.Sint32Kind:
		return protoreflect.Sint64Kind
	case protoreflect.Sfixed32Kind:
		return protoreflect.Fixed32Kind
	case protoreflect.Sfixed64Kind:
		return protoreflect.Fixed64Kind
	case protoreflect.StringKind:
		return protoreflect.BytesKind
	}
	return kind
}

func isNumeric(f protoreflect.FieldDescriptor) bool {
	return f.Message() == nil && encoding(f.Kind()) != protoreflect.BytesKind
}

func hasLabel(f protoreflect.FieldDescriptor) bool {
	return f.Cardinality() != protoreflect.Optional || f.HasPresence()
}

func oneofName(f protoreflect.FieldDescriptor) protoreflect.Name {
	if oneof := f.ContainingOneof(); oneof != nil && !oneof.IsSynthetic() {
		return oneof.Name()
	}
	return ""
}

func describeType(f protoreflect.FieldDescriptor) string {
	switch {
	case f.IsMap():
		return fmt.Sprintf("map<%s, %s>", describeType(f.MapKey()), describeType(f.MapValue()))
	case f.Kind() == protoreflect.GroupKind:
		return "group " + string(f.Message().FullName())
	case f.Message() != nil:
		return string(f.Message().FullName())
	case f.Enum() != nil:
		return string(f.Enum().FullName())
	}
	return f.Kind().String()
}
