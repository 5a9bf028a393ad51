package protobuf

import (
	"errors"
	"fmt"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	"github.com/balsa-broker/balsa/service/schema/format"
)

// The runtime has no limit on memory, and turns two bytes of input into a message of hundreds of bytes. The cost of a
// value is therefore estimated first. The unit is about one allocated byte.
const (
	maxValueCost = 96 << 20
	messageCost  = 512
	fieldCost    = 160
	byteCost     = 4
	oneofCost    = 2 // setting a field of a oneof clears each of the others
)

var errValueSize = fmt.Errorf("the value is too large: the limit is %d MiB of JSON, and %d MiB of memory to convert it",
	format.MaxDecodedBytes>>20, maxValueCost>>20)

// meter checks the depth and the cost of a value in wire format.
type meter struct {
	extensions protoregistry.ExtensionTypeResolver
	messages   protoregistry.MessageTypeResolver // nil if Any is not expanded
	cost       int
	textBytes  int // of the names and strings in its text form
	// unknownIn names a message with a field that the runtime discards, if there is one.
	unknownIn protoreflect.FullName

	// The runtime merges the occurrences of a singular field. An Any without content can thereby change the type of
	// content that has been measured.
	merged, emptyAny bool
}

func (m *meter) check() error {
	if m.merged && m.emptyAny {
		return errors.New("a value with an empty google.protobuf.Any must not repeat a singular field")
	}
	if m.cost+m.textBytes*byteCost > maxValueCost || m.textBytes > format.MaxDecodedBytes {
		return errValueSize
	}
	return nil
}

func (m *meter) message(b []byte, desc protoreflect.MessageDescriptor, depth int) error {
	if depth > format.MaxDepth {
		return errDepth
	}
	m.cost += messageCost
	isAny := m.messages != nil && desc.FullName() == "google.protobuf.Any"
	var url, content []byte
	var previous protowire.Number
	singular := map[protowire.Number]bool{}
	for len(b) > 0 {
		number, wire, value, size := consumeField(b)
		if size < 0 {
			return fmt.Errorf("invalid %s: %w", desc.FullName(), plain(protowire.ParseError(size)))
		}
		b = b[size:]
		m.cost += fieldCost
		if wire == protowire.StartGroupType {
			m.cost += size // each level of groups is read once more to find its end
		}
		f := m.find(desc, number)
		if f == nil || !acceptsWire(f, wire) {
			m.unknownIn = desc.FullName()
		}
		switch {
		case isAny && wire == protowire.BytesType && number == 1:
			url = value
			m.textBytes += escapedBytes(url)
		case isAny && wire == protowire.BytesType && number == 2:
			content = value
			m.cost += len(content)
		case f != nil:
			if f.Message() != nil && f.Cardinality() != protoreflect.Repeated {
				m.merged = m.merged || singular[number]
				singular[number] = true
			}
			if number != previous || f.IsExtension() {
				m.textBytes += len(f.TextName())
			}
			if err := m.field(f, wire, value, depth); err != nil {
				return err
			}
		}
		previous = number
		if err := m.check(); err != nil {
			return err
		}
	}
	if url != nil || content != nil {
		return m.anyContent(string(url), content, depth)
	}
	return nil
}

// acceptsWire reports whether a field can have a wire type. The runtime treats any other as an unknown field.
func acceptsWire(f protoreflect.FieldDescriptor, wire protowire.Type) bool {
	packed := wire == protowire.BytesType && f.IsList()
	switch encoding(f.Kind()) {
	case protoreflect.Int64Kind, protoreflect.Sint64Kind:
		return packed || wire == protowire.VarintType
	case protoreflect.Fixed32Kind, protoreflect.FloatKind:
		return packed || wire == protowire.Fixed32Type
	case protoreflect.Fixed64Kind, protoreflect.DoubleKind:
		return packed || wire == protowire.Fixed64Type
	case protoreflect.GroupKind:
		return wire == protowire.StartGroupType
	}
	return wire == protowire.BytesType
}

// anyContent measures the content of an Any.
func (m *meter) anyContent(url string, content []byte, depth int) error {
	if url == "" && len(content) > 0 {
		return errors.New("a google.protobuf.Any has a value but no type")
	}
	m.emptyAny = m.emptyAny || content == nil
	t, err := m.messages.FindMessageByURL(url)
	if err != nil {
		return plain(err)
	}
	if _, ok := t.(opaqueType); ok {
		m.textBytes += len(content) * 4 / 3
		return m.check()
	}
	return m.message(content, t.Descriptor(), depth+1)
}

// consumeField returns the first field of b, without its tags and length. A negative size is an error of protowire.
func consumeField(b []byte) (number protowire.Number, wire protowire.Type, value []byte, size int) {
	number, wire, tag := protowire.ConsumeTag(b)
	if tag < 0 {
		return 0, 0, nil, tag
	}
	switch wire {
	case protowire.BytesType:
		value, size = protowire.ConsumeBytes(b[tag:])
	case protowire.StartGroupType:
		value, size = protowire.ConsumeGroup(number, b[tag:])
	default:
		size = protowire.ConsumeFieldValue(number, wire, b[tag:])
		value = b[tag : tag+max(size, 0)]
	}
	if size < 0 {
		return 0, 0, nil, size
	}
	return number, wire, value, tag + size
}

func (m *meter) find(desc protoreflect.MessageDescriptor, number protowire.Number) protoreflect.FieldDescriptor {
	f := desc.Fields().ByNumber(number)
	if f == nil && desc.ExtensionRanges().Has(number) {
		if extension, err := m.extensions.FindExtensionByNumber(desc.FullName(), number); err == nil {
			m.cost += messageCost
			return extension.TypeDescriptor()
		}
	}
	return f
}

func (m *meter) field(f protoreflect.FieldDescriptor, wire protowire.Type, value []byte, depth int) error {
	if oneof := f.ContainingOneof(); oneof != nil {
		m.cost += oneof.Fields().Len() * oneofCost
	}
	switch kind := f.Kind(); {
	case kind == protoreflect.MessageKind && wire == protowire.BytesType,
		kind == protoreflect.GroupKind && wire == protowire.StartGroupType:
		if f.IsMap() && f.MapValue().Enum() != nil {
			m.textBytes += len(f.MapValue().Enum().Values().Get(0).Name()) // the entry may omit its value
		}
		return m.message(value, f.Message(), depth+1)
	case kind == protoreflect.StringKind:
		m.textBytes += escapedBytes(value)
	case kind == protoreflect.BytesKind:
		m.textBytes += len(value) * 4 / 3
	case isNumeric(f):
		more := m.numbers(f, value) - 1
		m.cost += more * fieldCost
		if f.IsExtension() { // in a descriptor, each number becomes an option
			m.cost += more * (messageCost + len(f.FullName())*byteCost)
		}
	}
	return nil
}

// numbers counts the numbers in a value, which may be packed, and adds the names of enum values to the text.
func (m *meter) numbers(f protoreflect.FieldDescriptor, value []byte) (count int) {
	switch encoding(f.Kind()) {
	case protoreflect.Fixed32Kind, protoreflect.FloatKind:
		return max(len(value)/4, 1)
	case protoreflect.Fixed64Kind, protoreflect.DoubleKind:
		return max(len(value)/8, 1)
	}
	for ; count*fieldCost <= maxValueCost; count++ {
		number, size := protowire.ConsumeVarint(value)
		if size < 0 {
			break
		}
		value = value[size:]
		if f.Enum() != nil {
			if known := f.Enum().Values().ByNumber(protoreflect.EnumNumber(number)); known != nil {
				m.textBytes += len(known.Name())
			}
		}
	}
	return max(count, 1)
}

// escapedBytes returns the length of a string in JSON.
func escapedBytes(s []byte) int {
	n := len(s)
	for _, c := range s {
		switch {
		case c == '"' || c == '\\' || c == '\n' || c == '\r' || c == '\t':
			n++
		case c < ' ':
			n += len("u0000")
		}
	}
	return n
}
