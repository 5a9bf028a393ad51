package commandtest

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/balsa-broker/balsa/internal/testkit"
)

// fileBlock matches a file that the reader must save: a paragraph with only its name, and then a fenced block.
var fileBlock = regexp.MustCompile("(?s)\n`([\\w/.]+)`:\n\n```\\w+\n(.*?)```")

// files returns the contents of a page's files by name.
func files(page []byte) map[string]string {
	all := map[string]string{}
	for _, block := range fileBlock.FindAllSubmatch(page, -1) {
		all[string(block[1])] = string(block[2])
	}
	return all
}

// readPage returns a page of the manual, or "../README.md".
func readPage(t *testing.T, name string) []byte {
	t.Helper()
	source, err := os.ReadFile(filepath.Join(repository, "docs", name))
	testkit.Must(t, err)
	return source
}

// The linters and the type checks read the copies in examples/.
func TestProgramsEqualTheExamples(t *testing.T) {
	directories := map[string]string{".go": "go", ".java": "java", ".xml": "java", ".py": "python", ".mjs": "node"}
	for page, count := range map[string]int{"clients.md": 9, "queues.md": 2} {
		printed := files(readPage(t, page))
		if len(printed) != count {
			t.Errorf("%s prints %d files, want %d", page, len(printed), count)
		}
		for name, text := range printed {
			path := filepath.Join("examples", directories[filepath.Ext(name)], name)
			example, err := os.ReadFile(filepath.Join(repository, path))
			testkit.Must(t, err)
			if string(example) != text {
				t.Errorf("%s in %s differs from %s", name, page, path)
			}
		}
	}
}

func TestEmbeddingExampleCompiles(t *testing.T) {
	const directory = "examples/go/embedded"
	example, err := os.ReadFile(filepath.Join(repository, directory, "main.go"))
	testkit.Must(t, err)
	if !strings.Contains(string(readPage(t, "embedding.md")), "```go\n"+string(example)+"```") {
		t.Errorf("the program in embedding.md differs from %s/main.go", directory)
	}

	// With -export, go list compiles a package without linking it.
	cmd := exec.CommandContext(t.Context(), "go", "list", "-export", "./"+directory)
	cmd.Dir = repository
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("%s does not compile: %v\n%s", directory, err, out)
	}
}
