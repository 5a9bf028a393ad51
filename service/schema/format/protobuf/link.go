package protobuf

import (
	"errors"
	"fmt"
	"maps"
	"math/big"
	"slices"

	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	"github.com/balsa-broker/balsa/service/schema/format"
)

// linker links one schema with the files that it imports.
type linker struct {
	references  map[string]string // texts by file name
	units       map[string]*unit
	symbols     map[string]symbol
	files       protoregistry.Files
	tokensLeft  int
	nameBytes   int
	widestOneof int
	scratch     []byte // for lookUp
}

// unit is a file that has been linked or is being linked.
type unit struct {
	name   string
	number int
	linked bool
	// Bit sets of unit numbers: the files whose types this file may use, and those that an import of it provides.
	visible, exported big.Int
}

// importError is an error in an imported file.
type importError struct{ error }

func newLinker(imports []format.Import, tokens int) *linker {
	l := &linker{
		references: map[string]string{}, units: map[string]*unit{}, symbols: map[string]symbol{}, tokensLeft: tokens,
	}
	for _, i := range imports {
		l.references[i.Name] = i.Text
	}
	return l
}

// rootName returns the file name of the schema itself. It is the name that Confluent uses, unless a reference has it.
func (l *linker) rootName() string {
	name := "default"
	for l.references[name] != "" {
		name += "_"
	}
	return name
}

func (l *linker) newUnit(name string) *unit {
	u := &unit{name: name, number: len(l.units)}
	u.visible.SetBit(&u.visible, u.number, 1)
	u.exported.Set(&u.visible)
	l.units[name] = u
	return u
}

// load links an imported file, unless that has been done.
func (l *linker) load(name string) error {
	if u := l.units[name]; u != nil {
		if !u.linked {
			return fmt.Errorf("the file %.200q imports itself", name)
		}
		return nil
	}
	if file := standardFile(name); file != nil {
		return l.loadStandard(file)
	}
	text, ok := l.references[name]
	if !ok {
		text, ok = embeddedFile(name)
	}
	if !ok {
		return fmt.Errorf("the import %.200q is neither built in nor among the references", name)
	}
	file, tokens, err := read(text, new(protoregistry.Types), l.tokensLeft)
	if err == nil {
		l.tokensLeft -= tokens
		_, err = l.link(name, file, true)
	}
	if _, located := errors.AsType[importError](err); err != nil && !located {
		return importError{fmt.Errorf("import %.200q: %w", name, err)}
	}
	return err
}

func (l *linker) loadStandard(file protoreflect.FileDescriptor) error {
	for imported := range each(file.Imports()) {
		if err := l.load(imported.Path()); err != nil {
			return err
		}
	}
	u := l.newUnit(file.Path())
	if err := l.declare(u, protodesc.ToFileDescriptorProto(file)); err != nil {
		return err
	}
	return l.register(u, file)
}

func (l *linker) register(u *unit, file protoreflect.FileDescriptor) error {
	if err := l.files.RegisterFile(file); err != nil {
		return plain(err)
	}
	u.linked = true
	return nil
}

// link converts file to the linked form, except for its custom options, and validates it.
func (l *linker) link(name string, file *fileProto, lax bool) (protoreflect.FileDescriptor, error) {
	file.Name = &name
	u := l.newUnit(name)
	seen := map[string]bool{}
	for _, imported := range file.Dependency {
		if seen[imported] && !lax {
			return nil, fmt.Errorf("the file %.200q is imported twice", imported)
		}
		seen[imported] = true
		if err := l.load(imported); err != nil {
			return nil, err
		}
		u.visible.Or(&u.visible, &l.units[imported].exported)
	}
	for _, i := range file.PublicDependency {
		u.exported.Or(&u.exported, &l.units[file.Dependency[i]].exported)
	}
	if err := l.declare(u, file); err != nil {
		return nil, err
	}
	used, err := l.resolve(u, file, lax)
	if err != nil {
		return nil, err
	}
	if err := checkMessages(file, lax); err != nil {
		return nil, err
	}
	// The runtime follows every path through public imports, which can take exponential time. It therefore gets the
	// files that declare the used types as direct imports.
	flat := &fileProto{
		Name: file.Name, Package: file.Package, Syntax: file.Syntax, Edition: file.Edition, Options: file.Options,
		MessageType: file.MessageType, EnumType: file.EnumType, Extension: file.Extension, Service: file.Service,
		Dependency: slices.Sorted(maps.Keys(used)),
	}
	linked, err := protodesc.NewFile(flat, &l.files)
	if err != nil && lax {
		relax(flat)
		linked, err = protodesc.NewFile(flat, &l.files)
	}
	if err != nil {
		return nil, plain(err)
	}
	return linked, l.register(u, linked)
}
