package protobuf

import (
	"math"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// tolerant is a view of a message in which a well-known type without a JSON form, such as a Timestamp after the year
// 9999, is an ordinary message. protojson selects the special forms by name, and has no option for this.
type tolerant struct{ protoreflect.Message }

func (t tolerant) Interface() protoreflect.ProtoMessage { return t }

func (t tolerant) ProtoReflect() protoreflect.Message { return t }

func (t tolerant) Descriptor() protoreflect.MessageDescriptor {
	if hasJSONForm(t.Message) {
		return t.Message.Descriptor()
	}
	return ordinary{t.Message.Descriptor()}
}

func (t tolerant) Get(f protoreflect.FieldDescriptor) protoreflect.Value {
	return tolerate(t.Message.Get(f))
}

func (t tolerant) Range(yield func(protoreflect.FieldDescriptor, protoreflect.Value) bool) {
	t.Message.Range(func(f protoreflect.FieldDescriptor, v protoreflect.Value) bool { return yield(f, tolerate(v)) })
}

// hasJSONForm checks a message itself, but not the messages within it.
func hasJSONForm(m protoreflect.Message) bool {
	switch d := m.Descriptor(); d.FullName() {
	case "google.protobuf.Timestamp", "google.protobuf.Duration", "google.protobuf.FieldMask":
		_, err := protojson.Marshal(m.Interface())
		return err == nil
	case "google.protobuf.Value":
		number := m.Get(d.Fields().ByName("number_value")).Float()
		return m.WhichOneof(d.Oneofs().Get(0)) != nil && !math.IsNaN(number) && !math.IsInf(number, 0)
	}
	return true
}

type ordinary struct{ protoreflect.MessageDescriptor }

func (o ordinary) FullName() protoreflect.FullName { return protoreflect.FullName(o.Name()) }

func tolerate(v protoreflect.Value) protoreflect.Value {
	switch content := v.Interface().(type) {
	case protoreflect.Message:
		return protoreflect.ValueOfMessage(tolerant{content})
	case protoreflect.List:
		return protoreflect.ValueOfList(tolerantList{content})
	case protoreflect.Map:
		return protoreflect.ValueOfMap(tolerantMap{content})
	}
	return v
}

type tolerantList struct{ protoreflect.List }

func (l tolerantList) Get(i int) protoreflect.Value { return tolerate(l.List.Get(i)) }

type tolerantMap struct{ protoreflect.Map }

func (m tolerantMap) Range(yield func(protoreflect.MapKey, protoreflect.Value) bool) {
	m.Map.Range(func(k protoreflect.MapKey, v protoreflect.Value) bool { return yield(k, tolerate(v)) })
}

// tolerantTypes extends the view to the contents of google.protobuf.Any.
type tolerantTypes struct{ *anyTypes }

func (t tolerantTypes) FindMessageByURL(url string) (protoreflect.MessageType, error) {
	found, err := t.anyTypes.FindMessageByURL(url)
	if _, isOpaque := found.(opaqueType); isOpaque || err != nil {
		return found, err
	}
	return tolerantContent{found, tolerant{found.New()}}, nil
}

// tolerantContent is the type of the content of one Any. protojson asks for the descriptor after it has read the
// content, so the descriptor can depend on it.
type tolerantContent struct {
	protoreflect.MessageType
	content tolerant
}

func (t tolerantContent) New() protoreflect.Message { return t.content }

func (t tolerantContent) Descriptor() protoreflect.MessageDescriptor { return t.content.Descriptor() }
