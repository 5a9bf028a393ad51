package main

import (
	"go/ast"
	"go/parser"
	"go/token"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/balsa-broker/balsa/internal/testkit"
)

// callTrees lists the files whose package comment has a call tree, each with patterns for the directories that declare
// its names. Only names with a dot are checked, so write Type.Method, package.Function or package.Type.Method.
var callTrees = map[string][]string{
	"partition/doc.go": {
		"partition", "segment", "cluster/transport", "service/queue/leader", "service/gateway", "server/kafka",
	},
	"service/queue/doc.go": {"service/queue/*", "service/gateway"},
}

var dottedName = regexp.MustCompile(`\b[A-Za-z]\w*(\.[A-Za-z]\w*)+`)

func TestCallTreesNameOnlyWhatExists(t *testing.T) {
	for path, dirs := range callTrees {
		file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.PackageClauseOnly|parser.ParseComments)
		testkit.Must(t, err)
		names := dottedName.FindAllString(file.Doc.Text(), -1)
		if len(names) == 0 {
			t.Errorf("the package comment in %s names no function, want a call tree", path)
		}

		declared := declaredNames(t, dirs)
		for _, name := range names {
			isFile := strings.HasSuffix(name, ".go") || strings.HasSuffix(name, ".md")
			if !isFile && !declared[name] {
				t.Errorf("%s names %s, which is not declared in %v", path, name, dirs)
			}
		}
	}
}

// declaredNames returns what the directories declare outside their tests, both with and without the package's name.
func declaredNames(t *testing.T, dirs []string) map[string]bool {
	declared := map[string]bool{}
	for _, dir := range dirs {
		paths, err := filepath.Glob(filepath.Join(dir, "*.go"))
		testkit.Must(t, err)

		for _, path := range paths {
			if strings.HasSuffix(path, "_test.go") {
				continue
			}
			file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.SkipObjectResolution)
			testkit.Must(t, err)
			for _, name := range namesIn(file) {
				declared[name] = true
				declared[file.Name.Name+"."+name] = true
			}
		}
	}
	return declared
}

// namesIn returns the top-level names of a file. Methods and fields have the form Type.Name.
func namesIn(file *ast.File) (names []string) {
	add := func(prefix string, idents ...*ast.Ident) {
		for _, ident := range idents {
			names = append(names, prefix+ident.Name)
		}
	}

	ast.Inspect(file, func(node ast.Node) bool {
		switch node := node.(type) {
		case *ast.File, *ast.GenDecl:
			return true
		case *ast.FuncDecl:
			add(receiverPrefix(node), node.Name)
		case *ast.ValueSpec:
			add("", node.Names...)
		case *ast.TypeSpec:
			add("", node.Name)
			ast.Inspect(node.Type, func(inner ast.Node) bool {
				member, ok := inner.(*ast.Field)
				if ok {
					add(node.Name.Name+".", member.Names...)
				}
				return !ok
			})
		}
		return false
	})
	return names
}

// receiverPrefix returns "Type." for a method, and "" for a function.
func receiverPrefix(f *ast.FuncDecl) string {
	if f.Recv != nil {
		for node := range ast.Preorder(f.Recv.List[0].Type) {
			if ident, ok := node.(*ast.Ident); ok {
				return ident.Name + "."
			}
		}
	}
	return ""
}
