package protobuf

import (
	"slices"
	"strconv"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// scopePrinter prints the declarations of one message or file.
type scopePrinter struct {
	*printer
	message *messageProto
	bodies  map[*fieldProto]*messageProto // of groups and maps, whose fields also declare a message
	owners  map[*messageProto]*fieldProto // the inverse of bodies
	places  map[*messageProto]int         // of the nested messages, from 1
	oneofs  map[int32][]*fieldProto       // the oneofs that have not been printed
}

// body prints a message after its opening line.
func (p *printer) body(m *messageProto) {
	for _, r := range m.ReservedRange {
		p.line("reserved ", span(r.GetStart(), r.GetEnd()-1, int32(protowire.MaxValidNumber)), ";")
	}
	p.reservedNames(m.ReservedName)
	p.section()
	p.options(m)
	p.declarations(m)
	p.end()
}

func (p *printer) declarations(m *messageProto) {
	s := scopePrinter{
		printer: p, message: m, oneofs: map[int32][]*fieldProto{}, places: map[*messageProto]int{},
		bodies: map[*fieldProto]*messageProto{}, owners: map[*messageProto]*fieldProto{},
	}
	s.findBodies()
	s.section()
	var oneofs []int32
	for _, f := range m.Field {
		if inOneof(f) {
			i := f.GetOneofIndex()
			if s.oneofs[i] == nil {
				oneofs = append(oneofs, i)
			}
			s.oneofs[i] = append(s.oneofs[i], f)
		} else if !s.isGroup(f) {
			s.field(f)
		}
	}
	s.section()
	for _, i := range oneofs {
		if !slices.ContainsFunc(s.oneofs[i], s.isGroup) {
			s.oneof(i)
		}
	}
	s.section()
	for _, r := range m.ExtensionRange {
		s.line("extensions ", span(r.GetStart(), r.GetEnd()-1, int32(protowire.MaxValidNumber)), bracketed(r), ";")
	}
	s.section()
	for _, nested := range m.NestedType {
		s.nested(nested)
	}
	for _, e := range m.EnumType {
		s.enum(e)
	}
	s.section()
	s.extensions(slices.DeleteFunc(slices.Clone(m.Extension), s.isGroup))
}

func (s *scopePrinter) findBodies() {
	byName := map[string]*messageProto{}
	for i, nested := range s.message.NestedType {
		s.places[nested] = i + 1
		byName[nested.GetName()] = nested
	}
	for _, f := range slices.Concat(s.message.Field, s.message.Extension) {
		body := byName[shortName(f.GetTypeName())]
		if body == nil || s.owners[body] != nil {
			continue
		}
		isMap := body.GetOptions().GetMapEntry() && body.GetName() == entryName(f)
		if isMap || (f.GetType() == typeGroup && s.syntax != "editions") {
			s.bodies[f], s.owners[body] = body, f
		}
	}
}

func (s *scopePrinter) isGroup(f *fieldProto) bool {
	return f.GetType() == typeGroup && s.bodies[f] != nil
}

// nested prints a message. A group is printed here and not among the fields, so that message indexes do not change.
func (s *scopePrinter) nested(m *messageProto) {
	switch owner := s.owners[m]; {
	case owner == nil:
		s.line("message ", m.GetName(), " {")
		s.body(m)
	case !s.isGroup(owner): // the map field implies it
	case owner.GetExtendee() != "":
		s.extensions([]*fieldProto{owner})
	case inOneof(owner):
		s.oneof(owner.GetOneofIndex())
	default:
		s.field(owner)
	}
}

func (s *scopePrinter) oneof(i int32) {
	fields := s.oneofs[i]
	if fields == nil {
		return
	}
	delete(s.oneofs, i)
	sortBy(fields, func(f *fieldProto) int { return s.places[s.bodies[f]] }) // groups last, in their original order
	s.line("oneof ", s.message.OneofDecl[i].GetName(), " {")
	s.options(s.message.OneofDecl[i])
	s.section()
	for _, f := range fields {
		s.field(f)
	}
	s.end()
}

func (s *scopePrinter) extensions(fields []*fieldProto) {
	for i, f := range fields {
		if i == 0 || fields[i-1].GetExtendee() != f.GetExtendee() {
			s.line("extend ", f.GetExtendee(), " {")
		}
		s.field(f)
		if i == len(fields)-1 || fields[i+1].GetExtendee() != f.GetExtendee() {
			s.end()
		}
	}
}

func (s *scopePrinter) field(f *fieldProto) {
	tail := " = " + strconv.Itoa(int(f.GetNumber())) + bracketed(f)
	switch body := s.bodies[f]; {
	case body == nil:
		s.line(s.label(f), typeName(f), " ", f.GetName(), tail, ";")
	case s.isGroup(f):
		s.line(s.label(f), "group ", body.GetName(), tail, " {")
		s.body(body)
	default:
		s.line("map<", typeName(body.Field[0]), ", ", typeName(body.Field[1]), "> ", f.GetName(), tail, ";")
	}
}

func (p *printer) label(f *fieldProto) string {
	switch {
	case f.GetLabel() == labelRepeated:
		return "repeated "
	case f.GetLabel() == labelRequired:
		return "required "
	case f.GetProto3Optional() || (p.syntax == "proto2" && !inOneof(f)):
		return "optional "
	}
	return ""
}

func typeName(f *fieldProto) string {
	if f.GetTypeName() != "" {
		return f.GetTypeName()
	}
	return protoreflect.Kind(f.GetType()).String()
}
