package main

import (
	"cmp"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
)

// lexeme matches a comment, a literal, a word, an operator or any other character. Unlike go/scanner, it accepts
// fragments of statements.
var lexeme = regexp.MustCompile(`//.*|"(?:\\.|[^"\\\n])*"|'(?:\\.|[^'\\\n])+'|\w+|[-+<>=!:]=|&&|\|\||\S`)

// code is source text as a sequence of tokens, without comments and white space.
type code struct {
	tokens  []string
	offsets []int
}

func lex(text string, base int) (c code) {
	for _, at := range lexeme.FindAllStringIndex(text, -1) {
		if t := text[at[0]:at[1]]; !strings.HasPrefix(t, "//") {
			c.tokens, c.offsets = append(c.tokens, t), append(c.offsets, base+at[0])
		}
	}
	return c
}

// declaration is a top-level declaration of a source file.
type declaration struct {
	code
	file, source string
	function     string // empty for other declarations
}

var parsed sync.Map // from a directory to its []declaration

// declarations returns the declarations of the package in dir, without its tests.
func declarations(dir string) ([]declaration, error) {
	if known, ok := parsed.Load(dir); ok {
		return known.([]declaration), nil
	}
	files, err := filepath.Glob(filepath.Join(dir, "*.go"))
	if err != nil {
		return nil, err
	}
	var all []declaration
	for _, file := range slices.DeleteFunc(files, func(f string) bool { return strings.HasSuffix(f, "_test.go") }) {
		text, err := os.ReadFile(file)
		if err != nil {
			return nil, err
		}
		source := string(text)
		tree, err := parser.ParseFile(token.NewFileSet(), file, source, parser.SkipObjectResolution)
		if err != nil {
			return nil, err
		}
		for _, node := range tree.Decls {
			from, to := int(node.Pos()-tree.FileStart), int(node.End()-tree.FileStart)
			d := declaration{code: lex(source[from:to], from), file: file, source: source}
			if function, ok := node.(*ast.FuncDecl); ok {
				d.function = function.Name.Name
			}
			all = append(all, d)
		}
	}
	parsed.Store(dir, all)
	return all, nil
}

// matches reports whether pattern occurs at a token, and returns the new names of its renamed identifiers. An
// identifier counts as renamed only if the declaration no longer uses it, and most identifiers must be unchanged.
func (d *declaration) matches(pattern []string, at int) (renamed map[string]string, ok bool) {
	kept := 0
	for i, want := range pattern {
		switch got := d.tokens[at+i]; {
		case got == want && token.IsIdentifier(got):
			kept++
		case got == want || got == renamed[want]:
		case renamed[want] != "" || !renamable(want) || !renamable(got) || slices.Contains(d.tokens, want):
			return nil, false
		case renamed == nil:
			renamed = map[string]string{want: got}
		default:
			renamed[want] = got
		}
	}
	return renamed, kept >= 2*len(renamed)
}

func renamable(name string) bool {
	return token.IsIdentifier(name) && name != "true" && name != "false" && name != "nil"
}

// patched is the changed text of a source file.
type patched struct{ file, source string }

// mutate removes the rule from the source. It compares tokens in the whole package, so a removal still applies after
// its code has moved to another file, has been reformatted or has had an identifier renamed. An exact match has
// precedence over those with renamed identifiers.
func (r *removal) mutate(root string) (patched, error) {
	dir, function, _ := strings.Cut(r.where, ":")
	all, err := declarations(filepath.Join(root, dir))
	if err != nil {
		return patched{}, err
	}
	pattern := lex(r.old, 0).tokens
	var exact, similar []patched
	for _, d := range all {
		if len(pattern) == 0 || (function != "" && function != d.function) {
			continue
		}
		for at := range len(d.tokens) - len(pattern) + 1 {
			renamed, ok := d.matches(pattern, at)
			switch {
			case ok && renamed == nil:
				exact = append(exact, d.replace(at, len(pattern), r.new, nil))
			case ok:
				similar = append(similar, d.replace(at, len(pattern), r.new, renamed))
			}
		}
	}
	found := exact
	if found == nil {
		found = similar
	}
	if len(found) != 1 {
		return patched{}, fmt.Errorf("the code occurs %d times in %s, and %d times with other names", len(exact), r.where, len(similar))
	}
	return found[0], nil
}

// replace replaces count tokens by text, in which it renames identifiers.
func (d *declaration) replace(first, count int, text string, renamed map[string]string) patched {
	text = lexeme.ReplaceAllStringFunc(strings.TrimSpace(text), func(t string) string { return cmp.Or(renamed[t], t) })
	last := first + count - 1
	return patched{d.file, d.source[:d.offsets[first]] + text + d.source[d.offsets[last]+len(d.tokens[last]):]}
}
