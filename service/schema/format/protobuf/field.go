package protobuf

import (
	"cmp"

	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/balsa-broker/balsa/service/schema/format"
)

func (s *schema) Field(message, name string) format.Field {
	desc, err := s.messageNamed(message)
	if err != nil {
		return format.Field{}
	}
	f := cmp.Or(desc.Fields().ByJSONName(name), desc.Fields().ByTextName(name))
	if f == nil || f.IsList() {
		return format.Field{}
	}
	text := f.Kind() == protoreflect.StringKind || f.Kind() == protoreflect.BytesKind ||
		(f.Message() != nil && f.Message().FullName() == "google.protobuf.StringValue")
	return format.Field{Text: text, Nullable: true} // null leaves a field unset.
}

func (s *schema) FieldNames(message string) (names []string) {
	desc, err := s.messageNamed(message)
	if err != nil {
		return nil
	}
	for i := range desc.Fields().Len() {
		f := desc.Fields().Get(i)
		names = append(names, f.TextName(), f.JSONName())
	}
	return names
}
