package protobuf

import (
	"slices"

	"google.golang.org/protobuf/types/descriptorpb"
)

// normalize converts a linked file to the source form of its normalized text. Linking has qualified the types. Messages
// keep their order, because message indexes depend on it.
func normalize(file *fileProto) {
	for _, e := range elements(file) {
		if m, ok := e.(*messageProto); ok && m.GetOptions().GetMapEntry() {
			continue // from now on, it counts as implied
		}
		toSource(e)
		sortOptions(sourceOptions(e))
		switch e := e.(type) {
		case *fileProto:
			sortImports(e)
			sortExtensions(e.Extension)
		case *messageProto:
			sortBy(e.Field, (*fieldProto).GetNumber)
			sortBy(e.ReservedRange, (*descriptorpb.DescriptorProto_ReservedRange).GetStart)
			sortBy(e.ExtensionRange, (*rangeProto).GetStart)
			slices.Sort(e.ReservedName)
			sortExtensions(e.Extension)
		case *fieldProto:
			if e.Options != nil {
				tidyFieldOptions(e)
			}
		case *enumProto:
			sortBy(e.Value[1:], (*valueProto).GetNumber) // the first value is the default
			sortBy(e.ReservedRange, (*descriptorpb.EnumDescriptorProto_EnumReservedRange).GetStart)
			slices.Sort(e.ReservedName)
		}
	}
}

func sortOptions(list []*option) {
	names := make(map[*option]string, len(list))
	for _, o := range list {
		names[o] = optionName(o)
	}
	sortBy(list, func(o *option) string { return names[o] })
}

func sortExtensions(list []*fieldProto) {
	sortBy(list, (*fieldProto).GetNumber)
	sortBy(list, (*fieldProto).GetExtendee)
}

func sortImports(file *fileProto) {
	sorted := slices.Sorted(slices.Values(file.Dependency))
	for _, indexes := range [][]int32{file.PublicDependency, file.WeakDependency} {
		for i, old := range indexes {
			now, _ := slices.BinarySearch(sorted, file.Dependency[old])
			indexes[i] = int32(now)
		}
	}
	file.Dependency = sorted
}
