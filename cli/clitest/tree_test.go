package clitest

import (
	"encoding/json"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	urfave "github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// The scripts in testdata/tree classify every command and flag, and run against real brokers. A line has the form
// "VERB[:EXIT-CODE] COMMAND [< INPUT]". These verbs classify a command line:
//
//	reads     It leaves the snapshot unchanged.
//	changes   It changes the snapshot, but removes no object from it.
//	destroys  It has --yes and --dry-run, asks at a terminal, and changes the snapshot only after a yes.
//	opts-in   It changes the snapshot only with its last flag, which must be one of consentFlags.
//	options   It is not run. It lists flags that select objects or tune the command, but add no mode.
//
// Wherever a command has --dry-run and --output, each of its lines also checks them. Other verbs prepare the cluster;
// see treeWorld.prepare.
var (
	effectVerbs  = []string{"reads", "changes", "destroys", "opts-in"}
	consentFlags = []string{"--execute", "--accept-data-loss", "--ack", "--force", "--replace"}
	commonFlags  = base.APIFlags(base.RemovalFlags(&urfave.DurationFlag{Name: "timeout"}, base.VHostFlag())...)
	// These commands run brokers or signal them. The tests of cli/serve and deploy/kubernetes/pods cover them.
	serverCommands = []string{"serve", "dev", "stop"}
)

// treeStep is a line of a script.
type treeStep struct {
	verb, line, input string
	code              int
}

func readTreeScript(t *testing.T, name string) (steps []treeStep) {
	content, err := os.ReadFile(filepath.Join("testdata", "tree", name))
	testkit.Must(t, err)
	for line := range strings.Lines(string(content)) {
		verb, rest, _ := strings.Cut(squeezed(line), " ")
		if verb == "" || verb == "#" {
			continue
		}
		verb, code, _ := strings.Cut(verb, ":")
		step := treeStep{verb: verb}
		step.line, step.input, _ = strings.Cut(rest, " < ")
		step.input = strings.ReplaceAll(step.input, `\n`, "\n")
		step.code, _ = strconv.Atoi(code)
		steps = append(steps, step)
	}
	return steps
}

func treeScripts(t *testing.T) (names []string) {
	entries, err := os.ReadDir(filepath.Join("testdata", "tree"))
	testkit.Must(t, err)
	for _, entry := range entries {
		names = append(names, entry.Name())
	}
	return names
}

// commandOf returns the command with which a line begins.
func commandOf(t *testing.T, app *urfave.App, line string) *urfave.Command {
	command := &urfave.Command{Subcommands: app.Commands}
	for word := range strings.FieldsSeq(line) {
		if command = command.Command(word); command == nil {
			break
		}
		if len(command.Subcommands) == 0 {
			return command
		}
	}
	t.Fatalf("%q is not a command", line)
	return nil
}

func TestCommandTreeIsClassified(t *testing.T) {
	t.Parallel()
	app := testApp()
	runs, classified := map[*urfave.Command]bool{}, map[*urfave.Command][]urfave.Flag{}
	for _, script := range treeScripts(t) {
		for _, step := range readTreeScript(t, script) {
			if step.verb != "options" && !slices.Contains(effectVerbs, step.verb) {
				continue
			}
			command := commandOf(t, app, step.line)
			runs[command] = runs[command] || (step.verb != "options" && step.code == 0)
			for word := range strings.FieldsSeq(step.line) {
				word, _, _ = strings.Cut(word, "=")
				if flag := base.FindFlag(command.Flags, strings.TrimLeft(word, "-")); word[0] == '-' && flag != nil {
					classified[command] = append(classified[command], flag)
				} else if strings.HasPrefix(word, "--") {
					t.Errorf("%s: %s: there is no flag %s", script, step.line, word)
				}
			}
		}
	}
	var visit func(path string, commands []*urfave.Command)
	visit = func(path string, commands []*urfave.Command) {
		for _, command := range commands {
			name := path + command.Name
			visit(name+" ", command.Subcommands)
			if len(command.Subcommands) > 0 || slices.Contains(serverCommands, name) {
				continue
			}
			if !runs[command] {
				t.Errorf("no script in testdata/tree runs %s successfully", name)
			}
			for _, flag := range command.Flags {
				common := slices.ContainsFunc(commonFlags, func(f urfave.Flag) bool {
					return f.Names()[0] == flag.Names()[0]
				})
				if !common && !slices.Contains(classified[command], flag) {
					t.Errorf("no script in testdata/tree classifies %s --%s", name, flag.Names()[0])
				}
			}
		}
	}
	visit("", app.Commands)
}

// profileScript cannot run in parallel, because it needs an environment variable.
const profileScript = "profiles.txt"

func TestCommandTree(t *testing.T) {
	if testing.Short() {
		t.Skip("runs hundreds of commands")
	}
	t.Parallel()
	for _, script := range treeScripts(t) {
		if script != profileScript {
			t.Run(script, func(t *testing.T) {
				t.Parallel()
				newTreeWorld(t).play(script)
			})
		}
	}
}

func TestCommandTreeOfProfiles(t *testing.T) {
	w := newTreeWorld(t)
	t.Setenv("XDG_CONFIG_HOME", w.dir)
	w.play(profileScript)
}

func (w *treeWorld) play(script string) {
	var now snapshot
	for _, step := range readTreeScript(w.t, script) {
		w.t.Log(step.verb, step.line)
		switch {
		case step.verb == "options":
		case slices.Contains(effectVerbs, step.verb):
			if now == nil {
				now = w.snapshot()
			}
			now = w.check(step, now)
		default:
			w.prepare(step)
			now = nil
		}
	}
}

// check runs a classified step, and returns the snapshot after it.
func (w *treeWorld) check(step treeStep, before snapshot) snapshot {
	if w.preview(step) {
		if difference := before.difference(w.snapshot()); difference != "" {
			w.t.Errorf("%s: a dry run, or a run without consent, has changed:\n%s", step.line, difference)
		}
	}
	if step.verb == "destroys" {
		step.input = "y\n"
	}
	w.expect(step, true)
	after := w.snapshot()
	switch difference := before.difference(after); {
	case step.verb == "reads" && difference != "":
		w.t.Errorf("%s has changed:\n%s", step.line, difference)
	case step.verb != "reads" && difference == "":
		// If the snapshot cannot see the effect, the checks above prove nothing.
		testkit.Until(w.t, step.line+" changes the snapshot", func() bool {
			after = w.snapshot()
			return before.difference(after) != ""
		})
	}
	for object := range before {
		if _, kept := after[object]; !kept && step.verb == "changes" {
			w.t.Errorf("%s has removed %s without asking", step.line, object)
		}
	}
	return after
}

// preview runs the forms of a step that must change nothing, and reports whether there are any.
func (w *treeWorld) preview(step treeStep) (ran bool) {
	switch step.verb {
	case "opts-in":
		last := strings.LastIndex(step.line, " ")
		if !slices.Contains(consentFlags, step.line[last+1:]) {
			w.t.Fatalf("%s does not end with one of %v", step.line, consentFlags)
		}
		step.line = step.line[:last]
		w.run(step.line, "", false) // It may show a preview or refuse.
		ran = true
	case "destroys":
		if !w.hasFlag(step.line, "yes") || !w.hasFlag(step.line, "dry-run") {
			w.t.Errorf("%s lacks --yes or --dry-run", step.line)
		}
		if _, stdout, stderr := w.run(step.line, "n\n", true); !strings.Contains(stdout+stderr, "[y/N]") {
			w.t.Errorf("%s does not ask at a terminal:\n%s%s", step.line, stdout, stderr)
		}
	}
	if !w.hasFlag(step.line, "dry-run") {
		return ran
	}
	step.line += " --dry-run"
	w.expect(step, false)
	if w.hasFlag(step.line, "yes") {
		step.line += " --yes"
	}
	w.expect(step, true)
	return true
}

// expect runs a step and checks its exit code. With asJSON, it adds and checks -o json if the command has it.
func (w *treeWorld) expect(step treeStep, asJSON bool) {
	output := base.FindFlag(commandOf(w.t, w.app, step.line).Flags, "output")
	asJSON = asJSON && output != nil && !strings.Contains(output.(urfave.DocGenerationFlag).GetUsage(), "`FILE`")
	if asJSON {
		step.line += " -o json"
	}
	code, stdout, stderr := w.run(step.line, step.input, step.verb == "destroys")
	switch {
	case code != step.code:
		w.t.Fatalf("%s: exit code %d, want %d\n%s%s", step.line, code, step.code, stdout, stderr)
	case asJSON && !isJSON(stdout):
		w.t.Errorf("%s does not print JSON:\n%s", step.line, stdout)
	}
}

// isJSON reports whether a text consists of one or more JSON objects or arrays.
func isJSON(text string) bool {
	decoder := json.NewDecoder(strings.NewReader(text))
	for n := 0; ; n++ {
		var value json.RawMessage
		if err := decoder.Decode(&value); err != nil || (value[0] != '{' && value[0] != '[') {
			return n > 0 && errors.Is(err, io.EOF)
		}
	}
}
