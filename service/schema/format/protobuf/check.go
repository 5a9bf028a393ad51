package protobuf

import (
	"fmt"

	"google.golang.org/protobuf/types/descriptorpb"
)

// checkMessages prepares the map entries of a resolved file, and makes the checks that Go's runtime omits but the
// runtimes of other languages make.
func checkMessages(file *fileProto, lax bool) error {
	entries := map[*messageProto]bool{}
	for scope, e := range elements(file) {
		switch e := e.(type) {
		case *messageProto:
			name := qualify(scope, e.GetName())
			if e.GetOptions().GetMapEntry() && !entries[e] {
				e.Options.MapEntry = nil // no field uses it as a map
			}
			nameEntries(name, e, entries)
			if !lax && file.Syntax != nil {
				if err := checkJSONNames(name, e); err != nil {
					return err
				}
			}
		case *fieldProto:
			if file.GetSyntax() == "editions" && (e.GetType() == typeGroup || e.GetLabel() == labelRequired) {
				return fmt.Errorf("%s: editions have no group and no required", qualify(scope, e.GetName()))
			}
		}
	}
	return nil
}

func entryName(f *fieldProto) string { return jsonName("_"+f.GetName()) + "Entry" }

// nameEntries gives the map entries of a message the names that runtimes require, and adds them to found. Confluent's
// descriptors call the entry of a field n "nEntry" and not "NEntry".
func nameEntries(name string, m *messageProto, found map[*messageProto]bool) {
	entries := map[string]*messageProto{}
	for _, nested := range m.NestedType {
		if nested.GetOptions().GetMapEntry() {
			entries["."+name+"."+nested.GetName()] = nested
		}
	}
	for _, f := range m.Field {
		if entry := entries[f.GetTypeName()]; entry != nil {
			entry.Name = new(entryName(f))
			f.TypeName = new("." + name + "." + entry.GetName())
			sortBy(entry.Field, (*fieldProto).GetNumber)
			found[entry] = true
		}
	}
}

func checkJSONNames(name string, m *messageProto) error {
	fields := map[string]string{}
	for _, f := range m.Field {
		if other, ok := fields[f.GetJsonName()]; ok && other != f.GetName() {
			return fmt.Errorf("%s: the fields %s and %s have the same JSON name", name, other, f.GetName())
		}
		fields[f.GetJsonName()] = f.GetName()
	}
	return nil
}

// relax removes what can make a stored file invalid but is not needed to read its records.
func relax(file *fileProto) {
	for _, e := range elements(file) {
		switch e := e.(type) {
		case *messageProto:
			e.ReservedName, e.ReservedRange = nil, nil
		case *fieldProto:
			e.DefaultValue = nil
		case *enumProto:
			e.ReservedName, e.ReservedRange = nil, nil
			numbers := map[int32]bool{}
			for _, v := range e.Value {
				numbers[v.GetNumber()] = true
			}
			e.Options = &descriptorpb.EnumOptions{AllowAlias: new(len(numbers) < len(e.Value))}
		}
	}
}
