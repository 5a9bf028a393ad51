package amqp10

import "bytes"

// Indexes of the fields of the properties section.
const (
	MessageID = iota
	UserID
	To
	Subject
	ReplyTo
	CorrelationID
	ContentType
	ContentEncoding
	AbsoluteExpiryTime
	CreationTime
	GroupID
	GroupSequence
	ReplyToGroupID
)

// PropertyNames lists the names of those fields.
var PropertyNames = [...]string{
	"message-id", "user-id", "to", "subject", "reply-to", "correlation-id", "content-type", "content-encoding",
	"absolute-expiry-time", "creation-time", "group-id", "group-sequence", "reply-to-group-id",
}

// Message is a valid message. It shares memory with its encoding. Delivery annotations are left out, because they are
// meant for one hop only.
type Message struct {
	Durable               bool
	Priority, TTL         Value
	Annotations           Value // a map
	Properties            [len(PropertyNames)]Value
	ApplicationProperties Value // a map

	// The encoded sections from the properties to the footer.
	beforeBody, body, footer []byte
}

// sectionTypes lists the type of each section from the header on. An amqp-value may have any type.
var sectionTypes = [...]Type{TypeList, TypeMap, TypeMap, TypeList, TypeMap, TypeBinary, TypeList, 0, TypeMap}

// Read validates and decodes a message. A message without a body is accepted, because Qpid Proton sends such messages.
func (m *Message) Read(b []byte) error {
	*m = Message{}
	for previous := Descriptor(0); len(b) > 0; {
		section, rest, err := readContent(b)
		if err != nil {
			return err
		}
		kind, v := section.Descriptor()
		if err := checkSection(previous, kind, v); err != nil {
			return err
		}
		// extend adds this section to the adjacent sections before it.
		extend := func(sections []byte) []byte {
			if sections == nil {
				return b[:len(section)]
			}
			return sections[:len(sections)+len(section)]
		}
		switch kind {
		case DescribesHeader:
			f := fields{rest: v.items()}
			m.Durable, m.Priority, m.TTL = f.flag(), f.typed(TypeUbyte), f.typed(TypeUint)
			err = f.err("the header")
		case DescribesDeliveryAnnotations:
		case DescribesMessageAnnotations:
			m.Annotations, err = v, CheckAnnotations(v)
		case DescribesProperties:
			m.beforeBody, err = extend(m.beforeBody), m.readProperties(v)
		case DescribesApplicationProperties:
			m.beforeBody, m.ApplicationProperties, err = extend(m.beforeBody), v, checkNames(v)
		case DescribesFooter:
			if m.footer != nil {
				return Errorf(DecodeError, "a message has two footers")
			}
			m.footer = section
			if m.body == nil { // rhea sends the footer before the body
				kind = DescribesApplicationProperties
			}
		default:
			m.body = extend(m.body)
		}
		if err != nil {
			return err
		}
		previous, b = kind, rest
	}
	return nil
}

func checkSection(previous, kind Descriptor, v Value) error {
	if kind < DescribesHeader || kind > DescribesFooter {
		return Errorf(DecodeError, "a message contains a value that is not a section")
	}
	if want := sectionTypes[kind-DescribesHeader]; want != 0 && v.Type() != want && !v.IsNull() {
		return Errorf(DecodeError, "section %#x of a message has the wrong type", kind)
	}
	repeats := kind == previous && (kind == DescribesData || kind == DescribesAMQPSequence)
	if !repeats && (kind <= previous || (previous >= DescribesData && kind != DescribesFooter)) {
		return Errorf(DecodeError, "section %#x of a message may not follow section %#x", kind, previous)
	}
	return nil
}

func (m *Message) readProperties(list Value) error {
	f := fields{rest: list.items()}
	for i := range m.Properties {
		v := f.next()
		t, valid := v.Type(), false
		switch i {
		case MessageID, CorrelationID:
			valid = t < TypeList // the standard allows four types, but clients also send other numbers
		case UserID:
			valid = v.Bytes() != nil
		case AbsoluteExpiryTime, CreationTime:
			valid = t == TypeTimestamp
		case GroupSequence:
			valid = t == TypeUint
		default:
			valid = t == TypeString || t == TypeSymbol
		}
		if !valid && t != TypeNull {
			return Errorf(DecodeError, "the property %s has the wrong type", PropertyNames[i])
		}
		m.Properties[i] = v
	}
	return nil
}

// CheckAnnotations refuses the keys that AMQP reserves.
func CheckAnnotations(annotations Value) error {
	for key := range annotations.Entries() {
		if key.Type() == TypeBinary || !isAnnotation(key.Bytes()) {
			return Errorf(InvalidField, "the name of the message annotation %.100q does not start with x-", key.Bytes())
		}
	}
	return nil
}

func isAnnotation(name []byte) bool { return bytes.HasPrefix(name, []byte("x-")) }

func checkNames(properties Value) error {
	for key := range properties.Entries() {
		if key.Type() != TypeString && key.Type() != TypeSymbol {
			return Errorf(DecodeError, "the name of an application property is not a string")
		}
	}
	return nil
}

// Value returns the content of the first body section.
func (m *Message) Value() Value {
	if m.body == nil {
		return nil
	}
	section, _ := cut(m.body)
	_, v := section.Described()
	return v
}

// encodedBody reports whether other protocols get the body in its AMQP 1.0 encoding, because it is not plain bytes or
// text.
func (m *Message) encodedBody() bool {
	kind, _ := Value(m.body).Descriptor()
	t := m.Value().Type()
	return kind == DescribesAMQPSequence || (kind == DescribesAMQPValue && t != TypeString && t != TypeBinary)
}

// bodyParts iterates over the body. Each part has framing, followed by content that other protocols get.
func (m *Message) bodyParts(yield func(framing, content []byte) bool) {
	if m.encodedBody() {
		yield(nil, m.body)
		return
	}
	for b := m.body; len(b) > 0; {
		var section Value
		section, b = cut(b)
		_, v := section.Described()
		if content := v.Bytes(); !yield(section[:len(section)-len(content)], content) {
			return
		}
	}
}
