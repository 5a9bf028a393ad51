package protobuf

import (
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/runtime/protoiface"
	"google.golang.org/protobuf/types/dynamicpb"
	"google.golang.org/protobuf/types/known/wrapperspb"
)

// anyTypes resolves the contents of google.protobuf.Any. Schemas rarely import these types, and one such value must
// not make a whole record unreadable. Its JSON form is therefore {"@type": URL, "value": BASE64}.
type anyTypes struct{ *dynamicpb.Types }

func (t anyTypes) FindMessageByURL(url string) (protoreflect.MessageType, error) {
	if known, err := t.Types.FindMessageByURL(url); err == nil {
		return known, nil
	}
	return opaqueType{new(wrapperspb.BytesValue).ProtoReflect().Type()}, nil
}

type opaqueType struct{ protoreflect.MessageType }

func (opaqueType) New() protoreflect.Message {
	content := new(wrapperspb.BytesValue)
	return opaque{content.ProtoReflect(), content}
}

// opaque is a BytesValue whose wire form is its bare content.
type opaque struct {
	protoreflect.Message
	content *wrapperspb.BytesValue
}

func (o opaque) Interface() protoreflect.ProtoMessage { return o }

func (o opaque) ProtoReflect() protoreflect.Message { return o }

func (opaque) ProtoMethods() *protoiface.Methods { return &opaqueMethods }

var opaqueMethods = protoiface.Methods{
	Flags: protoiface.SupportMarshalDeterministic | protoiface.SupportUnmarshalDiscardUnknown,
	Marshal: func(in protoiface.MarshalInput) (protoiface.MarshalOutput, error) {
		return protoiface.MarshalOutput{Buf: append(in.Buf, in.Message.(opaque).content.Value...)}, nil
	},
	Unmarshal: func(in protoiface.UnmarshalInput) (protoiface.UnmarshalOutput, error) {
		in.Message.(opaque).content.Value = in.Buf
		return protoiface.UnmarshalOutput{}, nil
	},
}
