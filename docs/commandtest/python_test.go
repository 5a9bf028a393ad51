package commandtest

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/balsa-broker/balsa/internal/testkit"
)

var (
	pythonBlock  = regexp.MustCompile("(?s)```python\n(.*?)```")
	printComment = regexp.MustCompile(`print\(.*\)  # (.*\n)`)
)

// runPython runs the first Python program of a page. Each call of print must print the comment that follows it.
func (s *shell) runPython(page []byte, module string) {
	block := pythonBlock.FindSubmatch(page)
	if block == nil {
		s.t.Fatal("the page has no Python program")
	}
	program := s.adapt.Replace(string(block[1]))
	testkit.Must(s.t, os.WriteFile(filepath.Join(s.dir, "program.py"), []byte(program), 0o644))
	var want strings.Builder
	for _, comment := range printComment.FindAllStringSubmatch(program, -1) {
		want.WriteString(comment[1])
	}
	if got := s.run(s.pythonWith(module) + " program.py"); got != want.String() {
		s.t.Errorf("the Python program prints\n%s\nbut the page shows\n%s", got, &want)
	}
}

// pythonWith finds an interpreter that has the module. Debian's own interpreter may not be the first in PATH.
func (s *shell) pythonWith(module string) string {
	for _, python := range []string{"python3", "/usr/bin/python3"} {
		if exec.CommandContext(s.t.Context(), python, "-c", "import "+module).Run() == nil {
			return python
		}
	}
	s.t.Skipf("no python3 has %s (Debian: apt-get install python3-%[1]s)", module)
	return ""
}
