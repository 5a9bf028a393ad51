package protobuf

import (
	"fmt"

	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/balsa-broker/balsa/service/schema/format"
)

const maxReasons = 100

// comparison compares each message once, with the message of the same full name, so it takes linear time.
type comparison struct {
	pending []messagePair // a queue, because messages can refer to each other in very long chains
	seen    map[protoreflect.FullName]bool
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
	c := comparison{seen: map[protoreflect.FullName]bool{}}
	if s.file.Package() != w.file.Package() {
		c.reject("The package is %q in the reader, but %q in the writer.", s.file.Package(), w.file.Package())
		return c.reasons
	}
	c.declared(s.file.Messages(), w.file.Messages())
	for i := 0; i < len(c.pending); i++ {
		c.fields(c.pending[i].reader, c.pending[i].writer)
		c.oneofs(c.pending[i].reader, c.pending[i].writer)
	}
	return c.reasons
}

func (c *comparison) reject(reason string, args ...any) {
	if len(c.reasons) < maxReasons {
		c.reasons = append(c.reasons, fmt.Sprintf(reason, args...))
	}
}

func (c *comparison) enqueue(reader, writer protoreflect.MessageDescriptor) {
	if !c.seen[writer.FullName()] {
		c.seen[writer.FullName()] = true
		c.pending = append(c.pending, messagePair{reader, writer})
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
		// As in Confluent's registry, a field that enters or leaves a oneof counts as a new field.
		switch w := writer.Fields().ByNumber(r.Number()); {
		case w == nil || oneofName(r) != oneofName(w):
			if r.Cardinality() == protoreflect.Required {
				c.reject("The field %s is required in the reader, but not in the writer.", r.FullName())
			}
		case !c.sameEncoding(r, w):
			c.reject("The field %s (number %d) has the type %s in the reader, but %s in the writer.",
				r.FullName(), r.Number(), describeType(r), describeType(w))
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
		if old := writer.Oneofs().ByName(oneof.Name()); old != nil && !old.IsSynthetic() {
			for w := range each(old.Fields()) {
				if oneof.Fields().ByNumber(w.Number()) == nil {
					c.reject("The field %s is in the oneof %s in the writer, but not in the reader.",
						w.FullName(), oneof.Name())
				}
			}
		}
	}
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
	case r.Message().FullName() != w.Message().FullName():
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
