//go:build integration && linux

package commandtest

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// These variables pass the prepared directory and the installed languages to the test in the network namespace.
const dirEnv, languagesEnv = "MANUAL_DIR", "MANUAL_LANGUAGES"

// startCommand is the tutorial's first command. It runs before the README, which also needs a cluster.
const startCommand = "balsa dev --detach"

// assumed creates what a page expects from its reader. Earlier pages must provide everything else.
var assumed = map[string][]string{
	"streams-groups.md": fixtures["streams-groups.md"].setup, // the reader's application
	"schemas.md":        fixtures["schemas.md"].setup,        // files
	"commands.md":       fixtures["commands.md"].setup,       // a topic to delete
}

// effects checks what the commands that contain a key have done without printing it.
var effects = map[string]string{
	// A consumer has committed its records and left its group.
	"./consume": readersAreDone, "Consume.java": readersAreDone,
	"consume.py": readersAreDone, "consume.mjs": readersAreDone,
	// The worker has acknowledged its messages.
	"work.py": `until balsa queue list | grep -E '^packing +classic +0 +0 +0 +0 '; do sleep 0.1; done`,
	// The console has the pages that the tutorial visits.
	"reassign visits": `shows() { curl -s "127.0.0.1:9644/console/$1" | grep -c "$2"; }
		shows 'messages?topic=visits' pay && shows groups stats && shows queues %DLQ%invoices`,
}

const readersAreDone = `balsa group describe readers | grep -w Empty && balsa group lag readers | grep 'total lag: 0'`

// observation matches the commands that only show a state, which may take a moment to follow the previous command.
var observation = regexp.MustCompile(`^balsa (cluster status|group lag|queue peek) `)

// A reader can follow the README, the tutorial and then the user pages on one `balsa dev` cluster, with its default
// ports. Commands and programs run as printed, and print what the pages show.
func TestManualOnOneCluster(t *testing.T) {
	if harness.Isolated() {
		followManual(t)
		return
	}
	cmd, err := harness.Isolate(t.Context(), "-test.v", "-test.run=^"+t.Name()+"$")
	if errors.Is(err, harness.ErrNoIsolation) {
		t.Skip(err)
	}
	testkit.Must(t, err)

	// Save the files of all pages, beside the binary and the repository's examples.
	dir := t.TempDir()
	binary, err := harness.Build()
	testkit.Must(t, err)
	t.Cleanup(harness.RemoveBuild)
	link(t, binary, filepath.Join(dir, "bin", "balsa"))
	link(t, filepath.Join(repository, "examples"), filepath.Join(dir, "examples"))
	var commands []command
	for _, page := range readingOrder(t) {
		source := readPage(t, page)
		commands = append(commands, extractAll(source)...)
		for name, text := range files(source) {
			path := filepath.Join(dir, name)
			testkit.Must(t, os.MkdirAll(filepath.Dir(path), 0o755))
			testkit.Must(t, os.WriteFile(path, []byte(text), 0o644))
		}
	}

	// The namespace reaches no registry, so install the libraries first.
	var installed []string
	for _, l := range languages {
		t.Run(l.name, func(t *testing.T) {
			l.installIn(t, dir, commands)
			installed = append(installed, l.name)
		})
	}

	cmd.Env = append(cmd.Env, dirEnv+"="+dir, languagesEnv+"="+strings.Join(installed, " "))
	cmd.Stdout, cmd.Stderr = nil, nil
	out, err := cmd.CombinedOutput()
	t.Logf("%s", out)
	testkit.Must(t, err)
}

func link(t *testing.T, target, name string) {
	target, err := filepath.Abs(target)
	testkit.Must(t, err)
	testkit.Must(t, os.MkdirAll(filepath.Dir(name), 0o755))
	testkit.Must(t, os.Symlink(target, name))
}

// readingOrder returns the README, the introduction, the pages of the index's section "Use", the page on tiered topics,
// and the list of commands.
func readingOrder(t *testing.T) []string {
	_, section, _ := strings.Cut(string(readPage(t, "README.md")), "\n## Use\n")
	section, _, _ = strings.Cut(section, "\n## ")
	links := regexp.MustCompile(`\]\(([\w-]+\.md)\)`).FindAllStringSubmatch(section, -1)
	if len(links) == 0 {
		t.Fatal(`docs/README.md has no pages under "Use"`)
	}

	pages := []string{"../README.md", "tutorial.md", "concepts.md"}
	for _, l := range links {
		pages = append(pages, l[1])
	}
	return append(pages, "tiered.md", "commands.md")
}

// followManual runs in the namespace, whose processes all end with it.
func followManual(t *testing.T) {
	dir := os.Getenv(dirEnv)
	config, err := os.UserConfigDir()
	testkit.Must(t, err)
	env := slices.DeleteFunc(os.Environ(), func(v string) bool { return strings.HasPrefix(v, "BALSA_") })
	env = append(env,
		"PATH="+filepath.Join(dir, "bin")+":"+os.Getenv("PATH"),
		"XDG_CONFIG_HOME="+t.TempDir(), // for profiles; Go keeps its usual settings
		"GOENV="+cmp.Or(os.Getenv("GOENV"), filepath.Join(config, "go", "env")),
		"PYTHONUNBUFFERED=1", // as on a terminal
		"no_proxy=127.0.0.1",
	)
	s := shell{t: t, dir: dir, env: env, adapt: strings.NewReplacer("curl ", "curl --fail ")}

	// Tiered topics need the object store that their page asks for.
	start := extract(readPage(t, "tutorial.md"))[0]
	if start.line != startCommand {
		t.Fatalf("the tutorial begins with %q, want %q", start.line, startCommand)
	}
	s.compare(start, s.run("BALSA_REMOTE_URL=file://"+t.TempDir()+" "+start.line))
	if t.Failed() {
		return
	}

	for _, page := range readingOrder(t) {
		t.Run(strings.TrimPrefix(page, "../"), func(t *testing.T) {
			onPage := s
			onPage.t = t
			onPage.followPage(page)
		})
	}
	s.run("balsa dev stop all && balsa dev purge --yes")
}

func (s *shell) followPage(page string) {
	source := readPage(s.t, page)
	for _, line := range assumed[page] {
		s.run(line)
	}
	for _, c := range extractAll(source) {
		began := time.Now()
		if !s.follow(c) {
			continue
		}
		for part, line := range effects {
			if strings.Contains(c.line, part) {
				s.run(line)
			}
		}
		s.t.Logf("ran in %.1f s: %s", time.Since(began).Seconds(), c.line)
	}
	if module := fixtures[page].python; module != "" {
		s.runPython(source, module)
	}
}

// follow runs a command if the reader would, and reports whether it did.
func (s *shell) follow(c command) bool {
	for _, l := range languages {
		if c.inline || !l.runs(c) {
			continue
		}
		installed := slices.Contains(strings.Fields(os.Getenv(languagesEnv)), l.name)
		if installed {
			s.runProgram(l, c)
		}
		return installed
	}

	// Leave out what is no step: other text, the names of commands, and forms with a placeholder.
	isStep := len(c.balsaCalls()) > 0 || c.usesKcat() || c.output != "" ||
		(!c.inline && strings.HasPrefix(c.line, "curl "))
	changesBrokers := !c.inline && strings.HasPrefix(c.line, "balsa dev ") && c.line != startCommand
	if !isStep || (whyNotRun("", c) != "" && !changesBrokers) {
		return false
	}
	for _, tool := range []string{"kcat", "curl"} {
		if _, err := exec.LookPath(tool); err != nil && slices.Contains(words(c.line), tool) {
			s.t.Logf("skipped (%s is not installed): %s", tool, c.line)
			return false
		}
	}

	if c.output == "" || !observation.MatchString(c.line+" ") {
		s.compare(c, s.run(c.line))
		return true
	}
	testkit.UntilOK(s.t, "$ "+c.line, func() error {
		got, err := s.try(c.line)
		if err == nil && !matches(c.output, got) {
			err = fmt.Errorf("the page shows\n%s", c.output)
		}
		if err != nil {
			return fmt.Errorf("it prints\n%s%w", got, err)
		}
		return nil
	})
	return true
}
