package main

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// The table is of this code: what it takes out is there, once, and so are the tests that it names. Whether they fail
// shows `make mutation-tests`.
func TestTable(t *testing.T) {
	root := filepath.Join("..", "..", "..")
	rules, err := documented(root)
	if err != nil {
		t.Fatal(err)
	}
	for i := range removals {
		r := &removals[i]
		if !slices.Contains(rules, r.rule) {
			t.Errorf("rule %s has a removal, but no design page states it", r.rule)
		}
		if _, err := r.mutate(root); err != nil {
			t.Errorf("rule %s, %s: %v", r.rule, r.what, err)
		}
		if r.old == r.new || r.what == "" {
			t.Errorf("rule %s, %s: nothing is taken out", r.rule, r.what)
		}
		testsExist(t, root, r.rule, r.pkg, r.run)
	}
	for _, f := range further {
		testsExist(t, root, f.rule, f.pkg, f.run)
	}
	if !slices.IsSortedFunc(removals, func(a, b removal) int { return int(a.rule - b.rule) }) {
		t.Error("the table is not in the order of the rules")
	}
}

func TestEveryDocumentedRuleHasARemoval(t *testing.T) {
	if err := checkSelection(filepath.Join("..", "..", ".."), 0); err != nil {
		t.Error(err)
	}
}

func TestUnknownRuleIsAnError(t *testing.T) {
	for _, unknown := range []rule{99, q + 99, sh + 99} {
		if err := checkSelection(filepath.Join("..", "..", ".."), unknown); err == nil {
			t.Errorf("rule %s is accepted", unknown)
		}
	}
}

// testsExist checks that the package has every test of run, a list with | between the names.
func testsExist(t *testing.T, root string, rule rule, pkg, run string) {
	t.Helper()
	files, err := filepath.Glob(filepath.Join(root, pkg, "*_test.go"))
	if err != nil {
		t.Fatal(err)
	}
	var src strings.Builder
	for _, f := range files {
		b, err := os.ReadFile(f)
		if err != nil {
			t.Fatal(err)
		}
		src.Write(b)
	}
	for name := range strings.SplitSeq(run, "|") {
		if !regexp.MustCompile(`func ` + regexp.QuoteMeta(name) + `\(`).MatchString(src.String()) {
			t.Errorf("rule %s: there is no %s in %s", rule, name, pkg)
		}
	}
}
