//go:build integration && linux

package commandtest

import (
	"context"
	"errors"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/internal/testkit/install"
)

// buildTime limits a command that downloads or compiles, on a machine with empty caches.
const buildTime = 5 * time.Minute

// A language says how to recognize and treat the commands that install and run the manual's programs.
type language struct {
	name     string
	probe    string   // This command succeeds if the tools are installed.
	packages string   // These Debian packages have the tools.
	install  string   // The pages' commands that download libraries have this prefix.
	run      []string // The pages' commands that run programs have one of these prefixes.
	extra    string   // This command runs after the installation.
	// stopCode is an exit code that the launcher may have after Ctrl-C, although the program has stopped cleanly.
	stopCode int
}

var languages = []language{
	{
		name: "Go", probe: "go version", packages: "golang", install: "go mod init ",
		run: []string{"go run ", "go -C "}, extra: "go -C examples/go/patterns mod download", stopCode: 1,
	},
	{
		name: "Java", probe: "command -v mvn && command -v javac", packages: "maven default-jdk-headless",
		install: "mvn ", run: []string{"java "}, stopCode: 128 + int(syscall.SIGINT),
	},
	{
		name: "Python", probe: "python3 -c 'import ensurepip'", packages: "python3-venv",
		install: "python3 -m venv ", run: []string{"venv/bin/python "},
	},
	{
		name: "Node.js", probe: "command -v npm", packages: "nodejs npm", install: "npm ", run: []string{"node "},
		// The types come from npm, so `make vet` cannot do this check.
		extra: "npm install typescript@5.9.3 @types/node@20.9.5 && node_modules/.bin/tsc --allowJs --checkJs " +
			"--strict --noEmit --skipLibCheck --module nodenext --target es2022 *.mjs",
	},
}

func (l language) installs(c command) bool { return strings.HasPrefix(c.line, l.install) }

func (l language) runs(c command) bool {
	return slices.ContainsFunc(l.run, func(prefix string) bool { return strings.HasPrefix(c.line, prefix) })
}

// installIn runs those of the commands that install the language's libraries. It skips the test if a tool is missing
// or a registry is unreachable.
func (l language) installIn(t *testing.T, dir string, commands []command) {
	ctx, cancel := context.WithTimeout(t.Context(), buildTime)
	defer cancel()
	if exec.CommandContext(ctx, "bash", "-c", l.probe).Run() != nil {
		t.Skipf("the tools for %s are missing (Debian: apt-get install %s)", l.name, l.packages)
	}

	var lines []string
	for _, c := range commands {
		if l.installs(c) {
			lines = append(lines, c.line)
		}
	}
	if len(lines) == 0 {
		t.Fatalf("no command of the manual begins with %q", l.install)
	}
	if l.extra != "" {
		lines = append(lines, l.extra)
	}

	for _, line := range lines {
		err := install.Download(ctx, dir, "the registry for "+l.name, "bash", "-c", line)
		if errors.Is(err, install.ErrUnavailable) {
			t.Skip(err)
		}
		if err != nil {
			t.Fatalf("$ %s\nfailed: %v", line, err)
		}
	}
}

// runProgram runs a program and compares its standard output; libraries log to standard error. If the page's output
// ends with ^C, the program is interrupted as soon as it has printed the rest.
func (s *shell) runProgram(l language, c command) {
	t := s.t
	ctx, cancel := context.WithTimeout(t.Context(), buildTime)
	defer cancel()
	shown, interrupt := strings.CutSuffix(strings.TrimSpace(c.output), "^C")

	// Like a terminal, signal the whole process group.
	var stdout, stderr testkit.Buffer
	cmd := exec.CommandContext(ctx, "bash", "-c", "exec "+c.line)
	cmd.Dir, cmd.Env = s.dir, s.env
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	testkit.Must(t, cmd.Start())
	ended := make(chan error, 1)
	go func() { ended <- cmd.Wait() }()

	if interrupt {
		lines := strings.Count(shown, "\n")
		for strings.Count(stdout.String(), "\n") < lines {
			select {
			case err := <-ended:
				t.Fatalf("$ %s\n%s%sended before Ctrl-C: %v", c.line, &stdout, &stderr, err)
			case <-time.After(10 * time.Millisecond):
			}
		}
		testkit.Must(t, syscall.Kill(-cmd.Process.Pid, syscall.SIGINT))
	}

	// `go run` reports the failure of its program only in words.
	err := <-ended
	stopped := interrupt && cmd.ProcessState.ExitCode() == l.stopCode
	if (err != nil && !stopped) || strings.Contains(stderr.String(), "exit status") {
		t.Errorf("$ %s\n%s%sfailed: %v", c.line, &stdout, &stderr, err)
	}
	if shown != "" && !matches(shown, stdout.String()) {
		t.Errorf("$ %s\nprints\n%s%s\nbut the page shows\n%s", c.line, &stdout, &stderr, shown)
	}
}
