package protobuf

import (
	"encoding/base64"
	"errors"
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
)

// fromBase64 decodes a descriptor. No .proto file is valid base64, because it has a semicolon or a brace.
func fromBase64(text string) ([]byte, bool) {
	if strings.ContainsAny(text, ";{") {
		return nil, false
	}
	raw, err := base64.RawStdEncoding.DecodeString(strings.TrimRight(strings.TrimSpace(text), "="))
	return raw, err == nil && len(raw) > 0
}

func unmarshalDescriptor(raw []byte, options protoregistry.ExtensionTypeResolver) (*fileProto, error) {
	file := new(fileProto)
	m := meter{extensions: options}
	if err := m.message(raw, file.ProtoReflect().Descriptor(), 1); err != nil {
		return nil, err
	}
	if err := (proto.UnmarshalOptions{Resolver: options, AllowPartial: true}).Unmarshal(raw, file); err != nil {
		return nil, plain(err)
	}
	if file.Name == nil && file.Syntax == nil && len(file.MessageType)+len(file.EnumType) == 0 {
		return nil, errors.New("it declares nothing")
	}
	return file, nil
}

// hasCustomOptions reports whether text is a descriptor with options that descriptor.proto does not declare.
func hasCustomOptions(text string) bool {
	raw, ok := fromBase64(text)
	if !ok {
		return false
	}
	file, err := unmarshalDescriptor(raw, new(protoregistry.Types))
	if err != nil {
		return false
	}
	for _, e := range elements(file) {
		options := optionsOf(e)
		features := options.Get(options.Descriptor().Fields().ByName("features")).Message()
		if len(options.GetUnknown())+len(features.GetUnknown()) > 0 {
			return true
		}
	}
	return false
}

// descriptorText prints a descriptor, which need not be linked. Its map entries stay explicit, because the client
// counts them in its message indexes. Options without a declaration have no name, and are omitted.
func descriptorText(raw []byte, options protoregistry.ExtensionTypeResolver) (string, error) {
	file, err := unmarshalDescriptor(raw, options)
	if err != nil {
		return "", err
	}
	for scope, e := range elements(file) {
		if len(scope)+len(nameOf(e)) > maxNameBytes {
			return "", errNames
		}
		if !printable(e) {
			return "", fmt.Errorf("the declaration of %q is invalid", qualify(scope, nameOf(e)))
		}
		if len(sourceOptions(e)) > 0 {
			setSourceOptions(e, nil)
		}
		toSource(e)
	}
	return printFile(file)
}

// printable reports whether a text can express an element. The other checks are made when that text is parsed.
func printable(e proto.Message) bool {
	isPath := func(name string) bool {
		return name == "" || protoreflect.FullName(strings.TrimPrefix(name, ".")).IsValid()
	}
	ok := true
	switch e := e.(type) {
	case *fileProto:
		return isPath(e.GetPackage())
	case *rangeProto:
		return true
	case *messageProto:
		ok = !slices.ContainsFunc(e.Field, func(f *fieldProto) bool {
			return inOneof(f) && (f.GetOneofIndex() < 0 || int(f.GetOneofIndex()) >= len(e.OneofDecl))
		})
	case *fieldProto:
		ok = isPath(e.GetTypeName()) && isPath(e.GetExtendee()) && (e.Type != nil || e.GetTypeName() != "")
	case *methodProto:
		ok = isPath(e.GetInputType()) && isPath(e.GetOutputType())
	}
	return ok && protoreflect.Name(nameOf(e)).IsValid()
}
