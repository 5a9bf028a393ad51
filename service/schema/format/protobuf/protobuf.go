// Package protobuf implements Protobuf schemas.
//
// A file has two forms here, and both are a FileDescriptorProto. The source form says what the text says: type names
// are as written and all options are uninterpreted, so the field MapEntry is set only in the entries that map<K, V>
// implies. The linked form is what protoc would produce.
//
//	text --parseText--> source form --linker.link--> linked form
//	text <--printFile-- source form <--toSource----- linked form, or a client's descriptor
//
// protocompile parses, and Go's Protobuf runtime validates. Names and options are resolved in this package, because
// registries accept explicit map entries and undeclared options, which compilers reject.
package protobuf

import (
	"encoding/base64"
	"errors"
	"fmt"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/dynamicpb"

	"github.com/balsa-broker/balsa/service/schema/format"
)

// schema is immutable.
type schema struct {
	text, normalized string
	descriptor       []byte
	// The position of a message in file is its message index: implied map entries follow all other messages.
	file        protoreflect.FileDescriptor
	types       *dynamicpb.Types // of the file and its imports
	widestOneof int              // the most fields in any oneof of those types
	linkedBytes int              // the estimated memory of those types
}

// Parse parses the text of a .proto file, or a file descriptor in base64. The result implements format.Serializable.
func Parse(src format.Source) (_ format.Schema, err error) {
	defer recoverTo(&err)
	s, err := compile(src, new(protoregistry.Types))
	if err != nil {
		return nil, err
	}
	// The custom options of a descriptor are readable only after the files that declare them have been linked.
	if hasCustomOptions(src.Text) {
		if s, err = compile(src, s.types); err != nil {
			return nil, err
		}
	}
	return s, nil
}

// read returns the source form of a text or a descriptor, and its number of tokens.
func read(text string, options protoregistry.ExtensionTypeResolver, maxTokens int) (*fileProto, int, error) {
	if len(text) > format.MaxSourceBytes {
		return nil, 0, errTextSize
	}
	if raw, ok := fromBase64(text); ok {
		var err error
		if text, err = descriptorText(raw, options); err != nil {
			return nil, 0, fmt.Errorf("the schema is neither a .proto file nor a valid file descriptor: %w", err)
		}
	}
	return parseText(text, min(maxTokens, maxFileTokens))
}

func compile(src format.Source, options protoregistry.ExtensionTypeResolver) (*schema, error) {
	file, tokens, err := read(src.Text, options, maxFileTokens)
	if err != nil {
		return nil, err
	}
	s := new(schema)
	if s.text, err = printFile(file); err != nil {
		return nil, err
	}
	l := newLinker(src.Imports, maxTokens-tokens)
	if s.file, err = l.link(l.rootName(), file, src.Lax); err != nil {
		return nil, err
	}
	// Printing can add tokens, and the stored text must be within the limits too.
	allowed := min(l.tokensLeft+tokens, maxFileTokens)
	if _, _, err := scan(s.text, allowed); err != nil {
		return nil, err
	}
	s.types, s.widestOneof = dynamicpb.NewTypes(&l.files), l.widestOneof
	s.linkedBytes = (maxTokens-l.tokensLeft)*256 + l.nameBytes*3
	l.interpretCustomOptions(file, s.types)
	if s.descriptor, err = serialize(file); err != nil {
		return nil, err
	}
	// A schema that would exceed the limits with qualified names is its own normal form.
	s.normalized = s.text
	normalize(file)
	if text, err := printFile(file); err == nil && text != s.text {
		if _, _, err := scan(text, allowed); err == nil {
			s.normalized = text
		}
	}
	return s, nil
}

// serialize encodes a linked file without its undeclared options, which some runtimes reject.
func serialize(file *fileProto) ([]byte, error) {
	undeclared := map[proto.Message][]*option{}
	for _, e := range elements(file) {
		if list := sourceOptions(e); len(list) > 0 {
			undeclared[e] = list
			setSourceOptions(e, nil)
		}
	}
	raw, err := proto.MarshalOptions{Deterministic: true, AllowPartial: true}.Marshal(file)
	for e, list := range undeclared {
		setSourceOptions(e, list)
	}
	return raw, err
}

func (s *schema) Text() string { return s.text }

func (s *schema) Normalized() string { return s.normalized }

func (s *schema) Serialized() (string, error) {
	return base64.StdEncoding.EncodeToString(s.descriptor), nil
}

// SizeBytes estimates the memory of the schema, which can be hundreds of times the size of its source.
func (s *schema) SizeBytes() int {
	return s.linkedBytes + len(s.text) + len(s.normalized) + 2*len(s.descriptor)
}

func (s *schema) Names() []string {
	var names []string
	for _, m := range s.messages() {
		names = append(names, string(m.FullName()))
	}
	return names
}

// messages lists the messages of the file in the order of the text, without map entries.
func (s *schema) messages() (all []protoreflect.MessageDescriptor) {
	var add func(protoreflect.MessageDescriptors)
	add = func(list protoreflect.MessageDescriptors) {
		for m := range each(list) {
			if !m.IsMapEntry() {
				all = append(all, m)
				add(m.Messages())
			}
		}
	}
	add(s.file.Messages())
	return all
}

var errPanic = errors.New("the Protobuf library cannot process the input")

// recoverTo turns a panic into an error. The libraries panic on some input, for example on a message that is named
// google.protobuf.Timestamp but has other fields.
func recoverTo(err *error) {
	if r := recover(); r != nil {
		*err = fmt.Errorf("%w: %v", errPanic, r)
	}
}
