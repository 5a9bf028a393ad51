package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

const lowerSource = `package lower

const Limit = 1

func Allowed(n int) bool {
	if n > 5 {
		return false
	}
	return true
}

func Other() {}
`

// A changed function body needs only the linker. A changed constant must reach the packages above too.
func TestRelinkingIsRefusedIfOtherPackagesWouldChange(t *testing.T) {
	root := t.TempDir()
	for name, text := range map[string]string{
		"go.mod":         "module example.com/m\n\ngo 1.27\n",
		"lower/lower.go": lowerSource,
		"upper/upper_test.go": `package upper
			import ("testing"; "example.com/m/lower")
			func TestRule(t *testing.T) { if lower.Allowed(6) || lower.Limit != 1 { t.Fail() } }`,
	} {
		file := filepath.Join(root, name)
		if err := os.MkdirAll(filepath.Dir(file), 0o755); err != nil || os.WriteFile(file, []byte(text), 0o600) != nil {
			t.Fatalf("cannot write %s", name)
		}
	}
	b, err := compileTests(t.Context(), root, "upper")
	if err != nil {
		t.Fatal(err)
	}

	for _, c := range []struct {
		old, new        string
		relinks, passes bool
	}{
		{"n > 5", "n >= 6", true, true},
		{"if n > 5 {\n\t\treturn false\n\t}\n", "", true, false},
		{"return false", "if n > 6 {\nreturn false\n}", true, false},
		{"Limit = 1", "Limit = 2", false, false},
	} {
		change := &patched{filepath.Join(root, "lower", "lower.go"), strings.Replace(lowerSource, c.old, c.new, 1)}
		tmp := t.TempDir()
		if err := b.relink(t.Context(), tmp, filepath.Join(tmp, "relinked"), change); (err == nil) != c.relinks {
			t.Errorf("linking with %q: %v; want success: %v", c.new, err, c.relinks)
		}
		binary, err := b.binary(t.Context(), tmp, change)
		if err != nil {
			t.Fatal(err)
		}
		if err := exec.CommandContext(t.Context(), binary).Run(); (err == nil) != c.passes {
			t.Errorf("the test with %q: %v; want success: %v", c.new, err, c.passes)
		}
	}
}
