package protobuf

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/dynamicpb"

	"github.com/balsa-broker/balsa/service/schema/format"
	"github.com/balsa-broker/balsa/service/schema/format/internal/jsontree"
)

// Decode uses Protobuf's JSON mapping with the field names of the .proto file. No indexes mean the first message.
func (s *schema) Decode(payload []byte, indexes []int) (v format.Value, err error) {
	defer recoverTo(&err)
	desc, err := s.messageAt(indexes)
	if err != nil {
		return v, err
	}
	types := &anyTypes{Types: s.types}
	m := meter{extensions: types, messages: types}
	if err := m.message(payload, desc, 1); err != nil {
		return v, err
	}
	value := dynamicpb.NewMessage(desc)
	if err := (proto.UnmarshalOptions{Resolver: types, DiscardUnknown: true}).Unmarshal(payload, value); err != nil {
		return v, plain(err)
	}
	if v, err = toJSON(value, types, m.textBytes); err != nil {
		return v, err
	}
	v.Message = string(desc.FullName())
	if m.unknownIn != "" {
		v.Warnings = append(v.Warnings,
			fmt.Sprintf("fields of %s are not shown, because the schema does not define them", m.unknownIn))
	}
	switch {
	case len(indexes) == 0 && s.file.Messages().Len() > 1:
		v.Warnings = append(v.Warnings, v.Message+" is assumed, because the record does not name its message")
	case hasAmbiguousIndex(desc):
		v.Warnings = append(v.Warnings,
			v.Message+" is assumed, but serializers number the nested messages beside a map field differently")
	}
	return v, nil
}

func toJSON(value *dynamicpb.Message, types *anyTypes, textBytes int) (v format.Value, _ error) {
	writer := protojson.MarshalOptions{Resolver: types, UseProtoNames: true, AllowPartial: true}
	buffer := make([]byte, 0, textBytes+textBytes/8+64)
	spaced, err := writer.MarshalAppend(buffer, value)
	if err != nil {
		writer.Resolver = tolerantTypes{types}
		if spaced, err = writer.MarshalAppend(buffer, tolerant{value}); err != nil {
			return v, plain(err)
		}
		v.Warnings = []string{"a Timestamp, Duration, Value or FieldMask has no JSON form, so its fields are shown"}
	}
	line, err := jsontree.StripSpace(spaced) // protojson adds spaces that vary between builds
	if err != nil {
		return v, err
	}
	if len(line) > format.MaxDecodedBytes {
		return v, errValueSize
	}
	v.JSON = line
	return v, nil
}

// Encode also accepts the JSON names of fields. The indexes of the first message are [0].
func (s *schema) Encode(text []byte, message string) (payload []byte, indexes []int, err error) {
	defer recoverTo(&err)
	desc, err := s.messageNamed(message)
	if err != nil {
		return nil, nil, err
	}
	if err := s.measureJSON(text); err != nil {
		return nil, nil, err
	}
	value, types := dynamicpb.NewMessage(desc), &anyTypes{Types: s.types}
	if err := (protojson.UnmarshalOptions{Resolver: types}).Unmarshal(text, value); err != nil {
		// The caller knows the line. The runtime's line number is relative to this value.
		reason := withoutPosition(plain(err).Error())
		if types.unknown != "" {
			reason += fmt.Sprintf("; the schema does not import %.200q, so that Any needs its bytes in %q",
				types.unknown, opaqueField)
		}
		return nil, nil, fmt.Errorf("%s: %s", desc.FullName(), reason)
	}
	if payload, err = (proto.MarshalOptions{Deterministic: true}).Marshal(value); err != nil {
		return nil, nil, plain(err)
	}
	return payload, indexesOf(desc), nil
}

func (s *schema) Indexes(message string) ([]int, error) {
	desc, err := s.messageNamed(message)
	if err != nil {
		return nil, err
	}
	return indexesOf(desc), nil
}

func indexesOf(desc protoreflect.MessageDescriptor) (indexes []int) {
	for d := protoreflect.Descriptor(desc); d.Parent() != nil; d = d.Parent() {
		indexes = append(indexes, d.Index())
	}
	slices.Reverse(indexes)
	return indexes
}

func withoutPosition(message string) string {
	_, rest, _ := strings.Cut(message, "(line ")
	if _, reason, ok := strings.Cut(rest, "): "); ok {
		return reason
	}
	return message
}

func (s *schema) messageAt(indexes []int) (m protoreflect.MessageDescriptor, _ error) {
	if len(indexes) == 0 {
		indexes = []int{0}
	}
	list := s.file.Messages()
	for n, i := range indexes {
		if m = messageIn(list, i); m == nil {
			return nil, fmt.Errorf("the schema has no message with the indexes %v", indexes[:n+1])
		}
		list = m.Messages()
	}
	return m, nil
}

// messageIn returns the message with an index, or nil. No record is a map entry, so the index of one comes from a
// serializer that counts differently: Confluent's for JavaScript skips map entries, and that for Go counts the implied
// ones where their fields are, which is before the nested messages.
func messageIn(list protoreflect.MessageDescriptors, i int) protoreflect.MessageDescriptor {
	if i < 0 || i >= list.Len() {
		return nil
	}
	if !list.Get(i).IsMapEntry() {
		return list.Get(i)
	}
	messages := slices.DeleteFunc(slices.Collect(each(list)), protoreflect.MessageDescriptor.IsMapEntry)
	if i >= len(messages) {
		i -= list.Len() - len(messages)
	}
	if i < 0 {
		return nil
	}
	return messages[i]
}

// hasAmbiguousIndex reports whether a serializer that counts map entries differently could mean another message.
func hasAmbiguousIndex(m protoreflect.MessageDescriptor) bool {
	parent, nested := m.Parent().(protoreflect.MessageDescriptor)
	if !nested {
		return false
	}
	entries := 0
	for sibling := range each(parent.Messages()) {
		if sibling.IsMapEntry() {
			entries++
		}
	}
	return (entries > 0 && parent.Messages().Len()-entries > 1) || hasAmbiguousIndex(parent)
}

func (s *schema) messageNamed(name string) (protoreflect.MessageDescriptor, error) {
	if s.file.Messages().Len() == 0 {
		return nil, errors.New("the schema has no messages")
	}
	if name == "" {
		return s.file.Messages().Get(0), nil
	}
	var matches []protoreflect.MessageDescriptor
	suffix := "." + name
	for _, m := range s.messages() {
		if string(m.FullName()) == strings.TrimPrefix(name, ".") {
			return m, nil
		}
		if strings.HasSuffix(string(m.FullName()), suffix) {
			matches = append(matches, m)
		}
	}
	switch len(matches) {
	case 0:
		return nil, fmt.Errorf("the schema has no message %.200q; it has %.500s", name, strings.Join(s.Names(), ", "))
	case 1:
		return matches[0], nil
	}
	return nil, fmt.Errorf("the message name %q is ambiguous: it matches %s and %s",
		name, matches[0].FullName(), matches[1].FullName())
}
