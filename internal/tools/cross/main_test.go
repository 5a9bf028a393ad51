package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// What is wrong for one target only is found there, and nowhere else: a type, and what vet would say.
func TestCheck(t *testing.T) {
	dir, err := filepath.EvalSymlinks(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	for name, text := range map[string]string{
		"go.mod":       "module example.org/a\n\ngo 1.26.0\n",
		"a.go":         "// Package a prints.\npackage a\n\nimport (\n\t\"fmt\"\n\t\"net/http\"\n)\n\nfunc say() { fmt.Println(word, http.StatusOK) }\n",
		"a_linux.go":   "package a\n\nvar word = \"linux\"\n",
		"a_darwin.go":  "package a\n\nimport \"fmt\"\n\nvar word = fmt.Sprintf(\"%d\", \"darwin\")\n",
		"a_windows.go": "package a\n\nvar wort = \"windows\"\n",
	} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	for target, want := range map[string]string{"linux/arm64": "", "darwin/amd64": "format %d", "windows/arm64": "undefined: word"} {
		n, err := check(dir, target)
		if n != 1 || (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %d packages, %v; want %q", target, n, err, want)
		}
	}
}
