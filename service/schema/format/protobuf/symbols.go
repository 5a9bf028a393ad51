package protobuf

import (
	"cmp"
	"fmt"
	"strings"

	"google.golang.org/protobuf/types/descriptorpb"
)

// symbol is a message, an enum or an extension.
type symbol struct {
	name string                                 // the full name, with a leading dot
	kind descriptorpb.FieldDescriptorProto_Type // typeMessage, typeEnum or kindExtension
	unit *unit
}

const kindExtension = 0

// declare records the symbols of a file. The runtime detects duplicates later.
func (l *linker) declare(u *unit, file *fileProto) error {
	for scope, e := range elements(file) {
		l.nameBytes += len(scope) + len(nameOf(e))
		if l.nameBytes > maxNamesBytes {
			return errNames
		}
		s := symbol{unit: u}
		switch e := e.(type) {
		case *messageProto:
			s.kind = typeMessage
			l.measureOneofs(e)
		case *enumProto:
			s.kind = typeEnum
		case *fieldProto:
			if e.Extendee == nil {
				continue
			}
		default:
			continue
		}
		s.name = "." + qualify(scope, nameOf(e))
		l.symbols[s.name[1:]] = s
	}
	return nil
}

func (l *linker) measureOneofs(m *messageProto) {
	widths := make([]int, len(m.OneofDecl))
	for _, f := range m.Field {
		if inOneof(f) {
			widths[f.GetOneofIndex()]++
			l.widestOneof = max(l.widestOneof, widths[f.GetOneofIndex()])
		}
	}
}

// lookUp searches a scope and then its parents for an acceptable symbol.
func (l *linker) lookUp(scope, name string, accept func(symbol) bool) (symbol, bool) {
	name, absolute := strings.CutPrefix(name, ".")
	for !absolute && scope != "" {
		l.scratch = append(append(append(l.scratch[:0], scope...), '.'), name...)
		if s, ok := l.symbols[string(l.scratch)]; ok && accept(s) {
			return s, true
		}
		scope = scope[:max(strings.LastIndexByte(scope, '.'), 0)]
	}
	s, ok := l.symbols[name]
	return s, ok && accept(s)
}

// resolve qualifies the type names of a file and interprets its standard options. It returns the other files that
// declare these types. With lax, they need not be imported directly.
func (l *linker) resolve(u *unit, file *fileProto, lax bool) (used map[string]bool, err error) {
	used = map[string]bool{}
	isType := func(s symbol) bool { return s.kind != kindExtension }
	isVisible := func(s symbol) bool { return isType(s) && u.visible.Bit(s.unit.number) == 1 }
	rewrite := func(scope string, name *string) error {
		if name == nil {
			return nil
		}
		s, ok := l.lookUp(scope, *name, isVisible)
		if !ok {
			s, ok = l.lookUp(scope, *name, isType)
		}
		l.nameBytes += len(s.name)
		switch {
		case !ok:
			return fmt.Errorf("the type %.200s is not defined", *name)
		case !lax && !isVisible(s):
			return fmt.Errorf("the type %s is defined in %.200q, which is not imported", *name, s.unit.name)
		case l.nameBytes > maxNamesBytes:
			return errNames
		case s.unit != u:
			used[s.unit.name] = true
		}
		*name = s.name
		return nil
	}
	for scope, e := range elements(file) {
		switch e := e.(type) {
		case *fieldProto:
			err = cmp.Or(rewrite(scope, e.TypeName), rewrite(scope, e.Extendee))
			if err == nil && e.Type == nil {
				e.Type = l.symbols[e.GetTypeName()[1:]].kind.Enum()
			}
		case *methodProto:
			err = cmp.Or(rewrite(scope, e.InputType), rewrite(scope, e.OutputType))
		}
		if err := cmp.Or(err, interpretStandardOptions(e, lax)); err != nil {
			return nil, fmt.Errorf("%s: %w", cmp.Or(qualify(scope, nameOf(e)), "the file"), err)
		}
	}
	return used, nil
}
