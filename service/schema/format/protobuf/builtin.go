package protobuf

import (
	"embed"
	"io/fs"

	"github.com/bufbuild/protocompile"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// builtin/NOTICE states the origin and the license of these files.
//
//go:embed builtin/google builtin/confluent
var embedded embed.FS

// embeddedFile returns the text of a file in google/type or confluent. A reference with the same name takes
// precedence, because it may be a newer version.
func embeddedFile(name string) (string, bool) {
	text, err := embedded.ReadFile("builtin/" + name)
	return string(text), err == nil
}

// standardFile returns a file in google/protobuf, or nil. A reference cannot replace it, because the runtime depends
// on the exact definitions.
func standardFile(name string) protoreflect.FileDescriptor {
	nothing := protocompile.ResolverFunc(func(string) (protocompile.SearchResult, error) {
		return protocompile.SearchResult{}, fs.ErrNotExist
	})
	found, _ := protocompile.WithStandardImports(nothing).FindFileByPath(name)
	return found.Desc
}
