package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestRemovalSurvivesEdits(t *testing.T) {
	const guard = "{ if p.applied < index {} }"
	for name, c := range map[string]struct{ where, source, want string }{
		"reformatted":      {".", "func f() {\nif p.applied < // why\nindex {}\n}", "if p.applied < 0 {}"},
		"renamed":          {".", "func f() { if s.applied < index {} }", "if s.applied < 0 {}"},
		"exact is first":   {".", "func f() { if s.applied < index {} }\nfunc g() " + guard, "g() { if p.applied < 0"},
		"in one function":  {".:g", "func f() " + guard + "\nfunc g() " + guard, "g() { if p.applied < 0"},
		"ambiguous":        {".", "func f() " + guard + "\nfunc g() " + guard, ""},
		"another variable": {".", "func f(p, s T) { if s.applied < index {} }", ""},
		"another operator": {".", "func f() { if p.applied <= index {} }", ""},
		"other code":       {".", "func f() { if p.size < limit {} }", ""},
	} {
		dir := t.TempDir()
		if err := os.WriteFile(filepath.Join(dir, "any.go"), []byte("package p\n"+c.source), 0o600); err != nil {
			t.Fatal(err)
		}
		r := removal{where: c.where, old: "if p.applied < index {", new: "if p.applied < 0 {"}
		got, err := r.mutate(dir)
		if (err != nil) != (c.want == "") || !strings.Contains(got.source, c.want) {
			t.Errorf("%s: got %q and error %v, want %q", name, got.source, err, c.want)
		}
	}
}
