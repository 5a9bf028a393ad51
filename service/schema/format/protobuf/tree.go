package protobuf

import (
	"errors"
	"fmt"
	"iter"
	"strings"
	"unicode"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/descriptorpb"
)

type (
	fileProto    = descriptorpb.FileDescriptorProto
	messageProto = descriptorpb.DescriptorProto
	fieldProto   = descriptorpb.FieldDescriptorProto
	enumProto    = descriptorpb.EnumDescriptorProto
	valueProto   = descriptorpb.EnumValueDescriptorProto
	methodProto  = descriptorpb.MethodDescriptorProto
	rangeProto   = descriptorpb.DescriptorProto_ExtensionRange
	option       = descriptorpb.UninterpretedOption
	optionPart   = descriptorpb.UninterpretedOption_NamePart
)

const (
	typeGroup     = descriptorpb.FieldDescriptorProto_TYPE_GROUP
	typeMessage   = descriptorpb.FieldDescriptorProto_TYPE_MESSAGE
	typeEnum      = descriptorpb.FieldDescriptorProto_TYPE_ENUM
	typeString    = descriptorpb.FieldDescriptorProto_TYPE_STRING
	typeBytes     = descriptorpb.FieldDescriptorProto_TYPE_BYTES
	labelRepeated = descriptorpb.FieldDescriptorProto_LABEL_REPEATED
	labelRequired = descriptorpb.FieldDescriptorProto_LABEL_REQUIRED
)

// elements yields the file and everything in it that can have options, parents first, each with the full name of the
// scope that contains it.
func elements(file *fileProto) iter.Seq2[string, proto.Message] {
	return func(yield func(string, proto.Message) bool) {
		visit(yield, file.GetPackage(), []*fileProto{file})
	}
}

func visit[E proto.Message](yield func(string, proto.Message) bool, scope string, list []E) bool {
	for _, e := range list {
		if !yield(scope, e) || !visitChildren(yield, scope, e) {
			return false
		}
	}
	return true
}

func visitChildren(yield func(string, proto.Message) bool, scope string, e proto.Message) bool {
	switch e := e.(type) {
	case *fileProto:
		return visit(yield, scope, e.MessageType) && visit(yield, scope, e.EnumType) &&
			visit(yield, scope, e.Extension) && visit(yield, scope, e.Service)
	case *messageProto:
		scope = qualify(scope, e.GetName())
		return visit(yield, scope, e.Field) && visit(yield, scope, e.OneofDecl) &&
			visit(yield, scope, e.ExtensionRange) && visit(yield, scope, e.NestedType) &&
			visit(yield, scope, e.EnumType) && visit(yield, scope, e.Extension)
	case *enumProto:
		return visit(yield, scope, e.Value)
	case *descriptorpb.ServiceDescriptorProto:
		return visit(yield, qualify(scope, e.GetName()), e.Method)
	}
	return true
}

type indexed[E any] interface {
	Len() int
	Get(int) E
}

// each iterates over one of the runtime's lists.
func each[E any](list indexed[E]) iter.Seq[E] {
	return func(yield func(E) bool) {
		for i := range list.Len() {
			if !yield(list.Get(i)) {
				return
			}
		}
	}
}

// nameOf returns the name that an element declares. Files and extension ranges declare none.
func nameOf(e proto.Message) string {
	_, isFile := e.(*fileProto)
	if named, ok := e.(interface{ GetName() string }); ok && !isFile {
		return named.GetName()
	}
	return ""
}

func qualify(scope, name string) string {
	if scope == "" || name == "" {
		return scope + name
	}
	return scope + "." + name
}

func shortName(name string) string { return name[strings.LastIndexByte(name, '.')+1:] }

// jsonName returns the default json_name of a field.
func jsonName(field string) string {
	var name strings.Builder
	upper := false
	for _, r := range field {
		if upper {
			r = unicode.ToUpper(r)
		}
		upper = r == '_'
		if !upper {
			name.WriteRune(r)
		}
	}
	return name.String()
}

// inOneof ignores the synthetic oneof of an optional field.
func inOneof(f *fieldProto) bool { return f.OneofIndex != nil && !f.GetProto3Optional() }

// plain shortens an error of the libraries, which may quote the input, and removes the runtime's prefix, whose
// spelling varies between builds.
func plain(err error) error {
	return errors.New(strings.TrimSpace(strings.ReplaceAll(fmt.Sprintf("%.1500s", err), "proto:", "")))
}
