package protobuf

import (
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/dynamicpb"
)

// uninterpretedNumber is the number of the field uninterpreted_option in every kind of options.
const uninterpretedNumber = 999

// newOption returns an option in source form. Whatever its type, the value is in AggregateValue, as text with line
// breaks but without indentation.
func newOption(name string, custom bool, value string) *option {
	return &option{Name: []*optionPart{{NamePart: &name, IsExtension: &custom}}, AggregateValue: &value}
}

func optionName(o *option) string {
	parts := make([]string, len(o.Name))
	for i, part := range o.Name {
		parts[i] = part.GetNamePart()
		if part.GetIsExtension() {
			parts[i] = "(" + parts[i] + ")"
		}
	}
	return strings.Join(parts, ".")
}

func optionsField(e proto.Message) protoreflect.FieldDescriptor {
	return e.ProtoReflect().Descriptor().Fields().ByName("options")
}

// optionsOf returns the options of an element. They are read-only if the element has none.
func optionsOf(e proto.Message) protoreflect.Message {
	return e.ProtoReflect().Get(optionsField(e)).Message()
}

// sourceOptions returns the options of an element that have not been interpreted.
func sourceOptions(e proto.Message) []*option {
	return optionsOf(e).Interface().(interface{ GetUninterpretedOption() []*option }).GetUninterpretedOption()
}

func setSourceOptions(e proto.Message, list []*option) {
	options := e.ProtoReflect().Mutable(optionsField(e)).Message()
	field := options.Descriptor().Fields().ByNumber(uninterpretedNumber)
	options.Clear(field)
	for _, o := range list {
		options.Mutable(field).List().Append(protoreflect.ValueOfMessage(o.ProtoReflect()))
	}
	if len(list) == 0 && proto.Size(options.Interface()) == 0 {
		e.ProtoReflect().Clear(optionsField(e))
	}
}

// interpretStandardOptions interprets the options that descriptor.proto declares, and leaves the others.
func interpretStandardOptions(e proto.Message, lax bool) error {
	list := sourceOptions(e)
	if len(list) == 0 {
		return nil
	}
	var rest []*option
	options := optionsOf(e)
	for _, o := range list {
		name := optionName(o)
		if f, ok := e.(*fieldProto); ok && setPseudoOption(f, name, o) {
			continue
		}
		if !isCustom(o) && setOption(options, strings.Split(name, "."), o, new(protoregistry.Types)) {
			continue
		}
		known := options.Descriptor().Fields().ByName(protoreflect.Name(name))
		if known != nil && known.Message() == nil && !lax {
			return fmt.Errorf("the option %s has an invalid value", name)
		}
		rest = append(rest, o)
	}
	setSourceOptions(e, rest)
	return nil
}

func isCustom(o *option) bool { return slices.ContainsFunc(o.Name, (*optionPart).GetIsExtension) }

// setPseudoOption handles the two options that a descriptor stores in the field itself.
func setPseudoOption(f *fieldProto, name string, o *option) bool {
	switch {
	case name == "json_name" && o.StringValue != nil:
		f.JsonName = new(string(o.StringValue))
	case name != "default":
		return false
	case o.StringValue == nil:
		f.DefaultValue = o.AggregateValue
	case f.GetType() == typeBytes:
		quoted := o.GetAggregateValue()
		f.DefaultValue = new(quoted[1 : len(quoted)-1])
	default:
		f.DefaultValue = new(string(o.StringValue))
	}
	return true
}

// interpretCustomOptions interprets the options that match a declared extension, and leaves the others.
func (l *linker) interpretCustomOptions(file *fileProto, types *dynamicpb.Types) {
	work := 0
	for scope, e := range elements(file) {
		list := sourceOptions(e)
		if len(list) == 0 {
			continue
		}
		setSourceOptions(e, slices.DeleteFunc(slices.Clone(list), func(o *option) bool {
			values := len(o.Name) + strings.Count(o.GetAggregateValue(), "\n")
			work += values * (messageCost + l.widestOneof*oneofCost)
			if work > maxValueCost {
				return false
			}
			path := make([]string, len(o.Name))
			for i, part := range o.Name {
				path[i] = part.GetNamePart()
				if part.GetIsExtension() {
					found, ok := l.lookUp(scope, path[i], func(s symbol) bool { return s.kind == kindExtension })
					if !ok {
						return false
					}
					path[i] = "[" + found.name[1:] + "]"
					work += len(path[i]) * byteCost
				}
			}
			return setOption(optionsOf(e), path, o, types)
		}))
	}
}

// optionTypes resolves only extensions. Expanding nested Any values would copy them at every level.
type optionTypes struct {
	protoregistry.ExtensionTypeResolver
	protoregistry.MessageTypeResolver
}

// setOption reads the option a.b = 1 as a{b:1} in Protobuf's text format, and reports whether that is valid.
func setOption(options protoreflect.Message, path []string, o *option, types protoregistry.ExtensionTypeResolver) bool {
	text := strings.Join(path, "{") + ":" + o.GetAggregateValue() + strings.Repeat("}", len(path)-1)
	one := options.New().Interface()
	reader := prototext.UnmarshalOptions{AllowPartial: true, Resolver: optionTypes{types, new(protoregistry.Types)}}
	if path[0] == "uninterpreted_option" || reader.Unmarshal([]byte(text), one) != nil {
		return false
	}
	proto.Merge(options.Interface(), one)
	return true
}

// toSource converts the interpreted options of an element to source form.
func toSource(e proto.Message) {
	var list []*option
	options := optionsOf(e)
	for _, f := range populated(options) {
		if f.Number() == uninterpretedNumber {
			continue
		}
		name := string(f.Name())
		if f.IsExtension() {
			name = string(f.FullName())
		}
		values := []protoreflect.Value{options.Get(f)}
		if f.IsList() {
			values = slices.Collect(each(values[0].List()))
		}
		for _, value := range values {
			var text strings.Builder
			writeValue(&text, f, value)
			list = append(list, newOption(name, f.IsExtension(), text.String()))
		}
	}
	list = append(list, sourceOptions(e)...)
	if f, ok := e.(*fieldProto); ok {
		list = append(list, pseudoOptions(f)...)
	}
	e.ProtoReflect().Clear(optionsField(e))
	if len(list) > 0 {
		setSourceOptions(e, list)
	}
}

func pseudoOptions(f *fieldProto) (list []*option) {
	if f.DefaultValue != nil {
		value := f.GetDefaultValue()
		switch f.GetType() {
		case typeString:
			value = quote(value, false)
		case typeBytes:
			value = `"` + value + `"` // already escaped
		}
		list = append(list, newOption("default", false, value))
	}
	if f.GetJsonName() != "" && f.GetJsonName() != jsonName(f.GetName()) {
		list = append(list, newOption("json_name", false, quote(f.GetJsonName(), false)))
	}
	return list
}
