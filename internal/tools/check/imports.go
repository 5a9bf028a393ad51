package main

import (
	"errors"
	"go/parser"
	"go/token"
	"io/fs"
	"path"
	"regexp"
	"strconv"
	"strings"
)

const modulePath = "github.com/balsa-broker/balsa"

// ignoredByGo matches the paths that the go command leaves out, such as the lock files of editors.
var ignoredByGo = regexp.MustCompile(`(^|/)[._]`)

// An importGraph has the Go packages of all modules in the repository, by their directories. It ignores build
// constraints, so it has the imports of every system and of every tag.
type importGraph map[string]*imports

// imports lists the directories that a package imports.
type imports struct{ code, tests []string }

// readImports reads the Go files among the named ones. It ignores files that have been deleted.
func readImports(repository fs.FS, files []string) (importGraph, error) {
	graph := importGraph{}
	for _, name := range files {
		if path.Ext(name) != ".go" || isTestdata(name) || ignoredByGo.MatchString(name) {
			continue
		}
		source, err := fs.ReadFile(repository, name)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return nil, err
		}
		file, err := parser.ParseFile(token.NewFileSet(), name, source, parser.ImportsOnly)
		if err != nil {
			return nil, err
		}

		dir := path.Dir(name)
		if graph[dir] == nil {
			graph[dir] = &imports{}
		}
		list := &graph[dir].code
		if strings.HasSuffix(name, "_test.go") {
			list = &graph[dir].tests
		}
		for _, spec := range file.Imports {
			importPath, _ := strconv.Unquote(spec.Path.Value)
			if imported, ours := strings.CutPrefix(importPath, modulePath+"/"); ours {
				*list = append(*list, imported)
			}
		}
	}
	return graph, nil
}

func isTestdata(file string) bool { return strings.Contains("/"+file, "/testdata/") }

// reachable returns the given packages and all that their code imports, directly or not.
func (g importGraph) reachable(dirs []string) map[string]bool {
	found := map[string]bool{}
	var visit func(dirs []string)
	visit = func(dirs []string) {
		for _, dir := range dirs {
			if !found[dir] && g[dir] != nil {
				found[dir] = true
				visit(g[dir].code)
			}
		}
	}
	visit(dirs)
	return found
}

// owner returns the package to which a file belongs, or "". A file that is not Go source belongs to the nearest package
// above it, which may embed or read it. The package in the root of the repository has no such files.
func (g importGraph) owner(file string) string {
	dir := path.Dir(file)
	if path.Ext(file) == ".go" && !isTestdata(file) {
		if g[dir] == nil {
			return ""
		}
		return dir
	}
	for ; dir != "."; dir = path.Dir(dir) {
		if g[dir] != nil {
			return dir
		}
	}
	return ""
}
