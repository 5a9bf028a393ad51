package protobuf

import (
	"sync"

	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/runtime/protoiface"
	"google.golang.org/protobuf/types/dynamicpb"
)

// opaqueField has the content of an Any whose type is unknown. It is not called "value", because Protobuf's JSON
// mapping and many messages give that name another meaning.
const opaqueField = "unknown_type_base64"

// anyTypes resolves the contents of google.protobuf.Any for one value: first in the schema, and then among the built-in
// types. Schemas rarely import the others, and one of them must not make a whole record unreadable.
type anyTypes struct {
	*dynamicpb.Types
	unknown string // the latest URL that was not resolved
}

func (t *anyTypes) FindMessageByURL(url string) (protoreflect.MessageType, error) {
	if known, err := t.Types.FindMessageByURL(url); err == nil {
		return known, nil
	}
	if known, err := builtinTypes().FindMessageByURL(url); err == nil {
		return known, nil
	}
	t.unknown = url
	return opaqueType{opaqueMessage()}, nil
}

var opaqueMessage = sync.OnceValue(func() protoreflect.MessageType {
	s := mustCompile("message Opaque { optional bytes " + opaqueField + " = 1; }")
	return dynamicpb.NewMessageType(s.file.Messages().Get(0))
})

type opaqueType struct{ protoreflect.MessageType }

func (t opaqueType) New() protoreflect.Message { return opaque{t.MessageType.New()} }

// opaque is a message with one field of bytes, whose wire form is the bare content of that field.
type opaque struct{ protoreflect.Message }

func (o opaque) content() protoreflect.FieldDescriptor { return o.Descriptor().Fields().Get(0) }

func (o opaque) Interface() protoreflect.ProtoMessage { return o }

func (o opaque) ProtoReflect() protoreflect.Message { return o }

func (opaque) ProtoMethods() *protoiface.Methods { return &opaqueMethods }

var opaqueMethods = protoiface.Methods{
	Flags: protoiface.SupportMarshalDeterministic | protoiface.SupportUnmarshalDiscardUnknown,
	Marshal: func(in protoiface.MarshalInput) (protoiface.MarshalOutput, error) {
		o := in.Message.(opaque)
		return protoiface.MarshalOutput{Buf: append(in.Buf, o.Get(o.content()).Bytes()...)}, nil
	},
	Unmarshal: func(in protoiface.UnmarshalInput) (protoiface.UnmarshalOutput, error) {
		o := in.Message.(opaque)
		o.Set(o.content(), protoreflect.ValueOfBytes(in.Buf))
		return protoiface.UnmarshalOutput{}, nil
	},
}
