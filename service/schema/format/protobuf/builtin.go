package protobuf

import (
	"embed"
	"fmt"
	"io/fs"
	"strings"
	"sync"

	"github.com/bufbuild/protocompile"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/dynamicpb"

	"github.com/balsa-broker/balsa/service/schema/format"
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

// builtinTypes has the well-known types, and those in google/type and confluent/type.
var builtinTypes = sync.OnceValue(func() *dynamicpb.Types {
	var imports strings.Builder
	for name := range strings.FieldsSeq("any api duration empty field_mask struct timestamp type wrappers") {
		fmt.Fprintf(&imports, `import "google/protobuf/%s.proto";`, name)
	}
	files, _ := fs.Glob(embedded, "builtin/*/type/*.proto") // The pattern is valid.
	for _, name := range files {
		fmt.Fprintf(&imports, "import %q;", strings.TrimPrefix(name, "builtin/"))
	}
	return mustCompile(imports.String()).types
})

// mustCompile compiles a text that is part of this program.
func mustCompile(text string) *schema {
	s, err := compile(format.Source{Text: `syntax = "proto3";` + text}, new(protoregistry.Types))
	if err != nil {
		panic(err)
	}
	return s
}
