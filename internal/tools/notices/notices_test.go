package main

import (
	"os"
	"strings"
	"testing"
	"testing/fstest"
)

func TestNoticesAreCurrent(t *testing.T) {
	found, err := collect("../../..", targets)
	if err != nil {
		t.Fatal(err)
	}
	committed, err := os.ReadFile("../../../NOTICES")
	if err != nil || strings.ReplaceAll(string(committed), "\r\n", "\n") != found.String() {
		t.Errorf("NOTICES is out of date: run `make notices` (%v)", err)
	}
	if !strings.Contains(found.texts["The Go runtime and standard library: LICENSE"], "The Go Authors") {
		t.Error("the licence of Go is missing")
	}
}

func TestTextsOfLinkedPackagesAndEmbeddedFilesAreFound(t *testing.T) {
	files := fstest.MapFS{}
	for name, text := range map[string]string{
		"go.mod":             "module program\ngo 1.26\nrequire a.test/Lib v1.0.0\nreplace a.test/Lib => ./lib",
		"LICENSE":            "unwanted",
		"main.go":            "package main\nimport _ `embed`\n//go:embed static/chart.js\nvar chart string",
		"main_windows.go":    "package main\nimport _ `a.test/Lib/used`",
		"static/chart.js":    "",
		"static/LICENSE.txt": "the script's licence",
		"lib/go.mod":         "module a.test/Lib",
		"lib/LICENSE":        "Mozilla Public License",
		"lib/used/NOTICE":    "the package's notice",
		"lib/used/used.go":   "package used",
		"lib/unused/LICENSE": "unwanted",
	} {
		files[name] = &fstest.MapFile{Data: []byte(text)}
	}
	dir, two := t.TempDir(), []string{"linux/amd64", "windows/amd64"}
	if err := os.CopyFS(dir, files); err != nil {
		t.Fatal(err)
	}
	found, err := collect(dir, two)
	if err != nil || strings.Contains(found.String(), "unwanted") {
		t.Fatalf("%v\n%s", err, found)
	}
	for _, want := range []string{"the script's licence", "the package's notice", "/a.test/!lib/@v/v1.0.0.zip"} {
		if !strings.Contains(found.String(), want) {
			t.Errorf("%q is missing:\n%s", want, found)
		}
	}
	if err := os.Remove(dir + "/lib/LICENSE"); err != nil {
		t.Fatal(err)
	}
	if _, err := collect(dir, two); err == nil {
		t.Error("a module without a licence was accepted")
	}
}
