package cli

import (
	"bytes"
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
)

func testApp() *cli.App { return newApp(strings.NewReader(""), io.Discard, io.Discard) }

// eachLeaf calls f for every command that does something, with the words that lead to it.
func eachLeaf(commands []*cli.Command, path []string, f func(path []string, c *cli.Command)) {
	for _, c := range commands {
		below := append(slices.Clone(path), c.Name)
		if len(c.Subcommands) > 0 {
			eachLeaf(c.Subcommands, below, f)
		} else if !c.Hidden {
			f(below, c)
		}
	}
}

// sampleLeaves is like eachLeaf, but visits only every tenth command with -short. Parsing has no goroutines, and is
// slow under the race detector.
func sampleLeaves(commands []*cli.Command, f func(path []string, c *cli.Command)) {
	n := 0
	eachLeaf(commands, nil, func(path []string, c *cli.Command) {
		if n++; n%10 == 0 || !testing.Short() {
			f(path, c)
		}
	})
}

// A flag may appear before the command or anywhere among the arguments, with its value separate or after "=". The
// command receives the same arguments in each case.
func TestFlagsAnywhere(t *testing.T) {
	t.Parallel()
	app := testApp()
	sampleLeaves(app.Commands, func(path []string, command *cli.Command) {
		t.Run(strings.Join(path, "_"), func(t *testing.T) {
			for _, f := range command.Flags {
				for _, name := range f.Names() {
					if name == "help" || name == "h" {
						continue
					}
					dashes := "--"
					if len(name) == 1 {
						dashes = "-"
					}
					forms := [][]string{{dashes + name}}
					if takesValue(f) {
						apart, behind := "-5", "v"
						switch f.(type) {
						case *cli.DurationFlag:
							apart, behind = "-5s", "7s"
						case *cli.IntFlag, *cli.Int64Flag, *cli.IntSliceFlag:
							behind = "7"
						}
						if name == "o" {
							apart = "json" // consume reads -o -5 as an offset, like kcat.
						}
						forms = [][]string{{dashes + name, apart}, {dashes + name + "=" + behind}}
					}
					for _, form := range forms {
						want := slices.Concat([]string{"balsa"}, path, form, []string{"--", "one", "two"})
						for _, words := range [][]string{
							slices.Concat(form, path, []string{"one", "two"}),
							slices.Concat(path, form, []string{"one", "two"}),
							slices.Concat(path, []string{"one"}, form, []string{"two"}),
							slices.Concat(path, []string{"one", "two"}, form),
							slices.Concat(path, form, []string{"--", "one", "two"}),
						} {
							got, err := normalizeArgs(app, append([]string{"balsa"}, words...))
							if err != nil || !slices.Equal(got, want) {
								t.Fatalf("balsa %s\n got %q, %v\nwant %q", strings.Join(words, " "), got, err, want)
							}
						}
					}
				}
			}
		})
	})
}

func TestEveryCommandRefusesWhatItDoesNotKnow(t *testing.T) {
	t.Parallel()
	sampleLeaves(testApp().Commands, func(path []string, command *cli.Command) {
		for _, words := range [][]string{{"--no-such-flag"}, {"topic", "--no-such-flag=1"}, {"-Q", "topic"}} {
			var stderr bytes.Buffer
			args := slices.Concat([]string{"balsa"}, path, words)
			if code := run(t.Context(), args, strings.NewReader(""), io.Discard, &stderr); code != base.ExitUsage {
				t.Errorf("%v: exit code %d, want %d", args, code, base.ExitUsage)
			}
			if !strings.Contains(stderr.String(), "unknown flag") || strings.Count(stderr.String(), "\n") != 1 {
				t.Errorf("%v: %q", args, stderr.String())
			}
		}
	})
}

func TestEveryCommandHasHelpWithExamples(t *testing.T) {
	t.Parallel()
	sampleLeaves(testApp().Commands, func(path []string, command *cli.Command) {
		for _, args := range [][]string{
			slices.Concat([]string{"balsa"}, path, []string{"--help"}),
			slices.Concat([]string{"balsa", "help"}, path),
			slices.Concat([]string{"balsa"}, path, []string{"arg", "-h"}),
		} {
			var stdout, stderr bytes.Buffer
			if code := run(t.Context(), args, strings.NewReader(""), &stdout, &stderr); code != base.ExitOK {
				t.Fatalf("%v: exit code %d: %s", args, code, stderr.String())
			}
			if !strings.Contains(stdout.String(), "USAGE:") || command.Usage == "" {
				t.Errorf("%v: no usage in %q", args, stdout.String())
			}
			if command.Name != "version" && !strings.Contains(stdout.String(), "Examples:") {
				t.Errorf("%v: no examples", args)
			}
		}
	})
}

func TestWrongCommandLines(t *testing.T) {
	for _, c := range []struct {
		line, want string
	}{
		{"balsa nonsense", `unknown command "nonsense"`},
		{"balsa topic craete orders", "did you mean create?"},
		{"balsa topic", "topic needs a command: create"},
		{"balsa topic list --brokres x", "did you mean --brokers?"},
		{"balsa topic create orders --partitions", "needs a value"},
		{"balsa topic create", "TOPIC is missing"},
		{"balsa topic create orders -p none", `-p: "none" is not a whole number`},
		{"balsa topic create orders -p 0x10", `"0x10" is not a whole number`},
		{"balsa topic create orders -p 99999999999999999999", "too large"},
		{"balsa topic list --timeout 30", "has no unit"},
		{"balsa topic create orders -p 0", "not a number of partitions"},
		{"balsa topic create orders -c novalue", "KEY=VALUE"},
		{"balsa topic alter orders", "nothing to change"},
		{"balsa topic list -o xml", "table or json"},
		{"balsa produce", "TOPIC is missing"},
		{"balsa produce a b", "the arguments after the topic must be files"},
		{"balsa produce a --acks 2", "--acks must be"},
		{"balsa produce a --compression br", "--compression must be"},
		{"balsa consume a --from yesterday", "expected start, end, an offset, -N or @TIME"},
		{"balsa consume a --format %", "--format"},
		{"balsa consume a --count 0", "--count"},
		{"balsa topic list -b [x", "not HOST:PORT"},
		{"balsa bench produce --record-size 0", "--record-size"},
		{"balsa completion tcsh", "bash, zsh and fish"},
		{"balsa health --http 9644", "not HOST:PORT"},
		{"balsa partition recover orders --node 2", "--node is for one partition"},
		{"balsa topic alter orders -d retension.ms", "did you mean retention.ms?"},
		{"balsa partition transfer-leader orders:1 --to 4294967297", "--to must fit"},
		{"balsa produce orders --partition 4294967297", "--partition must fit"},
		{"balsa policy set p --pattern a max-length=1 --priority 4294967297", "--priority must fit"},
		{"balsa bench produce --partitions 4294967297", "--partitions must fit"},
		{"balsa partition recover :1", "not TOPIC:PARTITION"},
		{"balsa partition recover orders:-1", "not TOPIC:PARTITION"},
		{"balsa partition recover orders:1 --http 9644", "not HOST:PORT"},
		{"balsa partition rebuild orders:x --node 1", "not TOPIC:PARTITION"},
		{"balsa partition rebuild orders:1", "--node BROKER is missing"},
		{"balsa partition rebuild orders:1 --node 2 --http 9644", "not HOST:PORT"},
		{"balsa cluster plan orders", "takes no arguments"},
		{"balsa cluster plan --tolerance 0", "--tolerance must be 1 to 100"},
		{"balsa cluster plan --exclude x", "--exclude:"},
		{"balsa cluster rebalance --max-moves 0", "--max-moves must be 1 to"},
		{"balsa cluster rebalance --throttle fast", "--throttle:"},
		{"balsa cluster rebalance -o json", "--yes is needed"},
		{"balsa cluster status --watch --check", "--check and --watch cannot be combined"},
		{"balsa cluster status --watch -o json", "--watch cannot be combined with -o json"},
		{"balsa version extra", "takes no arguments"},
		{"balsa config check --set no.such.setting=1", "no.such.setting"},
		{"balsa config check --node-id x", "--node-id"},
		{"balsa serve --kafka-listen 0.0.0.0:9092", "--kafka-advertise"},
	} {
		var stdout, stderr bytes.Buffer
		if code := run(t.Context(), strings.Fields(c.line), strings.NewReader(""), &stdout, &stderr); code != base.ExitUsage {
			t.Errorf("%s: exit code %d, want %d", c.line, code, base.ExitUsage)
		}
		if !strings.Contains(stderr.String(), c.want) || strings.Count(stderr.String(), "\n") != 1 {
			t.Errorf("%s: want one line with %q, got %q", c.line, c.want, stderr.String())
		}
		if stdout.Len() > 0 {
			t.Errorf("%s: printed %q to standard output", c.line, stdout.String())
		}
	}
}

func TestNobodyAnswers(t *testing.T) {
	t.Parallel()
	var stderr bytes.Buffer
	code := run(t.Context(), []string{"balsa", "topic", "list", "-b", "127.0.0.1:1"}, strings.NewReader(""), io.Discard, &stderr)
	if code != base.ExitUnreachable || !strings.Contains(stderr.String(), "no broker answers at 127.0.0.1:1") {
		t.Fatalf("exit code %d, %q", code, stderr.String())
	}
}

// A command runs only with the arguments that its help shows, and none of them may be empty.
func TestArgumentsAreCheckedAgainstTheHelp(t *testing.T) {
	for _, c := range []struct {
		args []string
		want string
	}{
		{[]string{"partition", "list", ""}, "an argument is empty"},
		{[]string{"partition", "elect-leader", ""}, "an argument is empty"},
		{[]string{"partition", "reassign", "", "--to", "1"}, "an argument is empty"},
		{[]string{"txn", "find-hanging", ""}, "an argument is empty"},
		{[]string{"exchange", "bind", "orders"}, "QUEUE is missing"},
		{[]string{"log-level", "set"}, "LEVEL is missing"},
		{[]string{"queue", "cancel", "jobs", "1", "2"}, `too many arguments: "2"`},
		{[]string{"partition", "recover"}, "give TOPIC"},
		{[]string{"partition", "recover", "orders", "--all"}, "give TOPIC"},
	} {
		var stderr bytes.Buffer
		args := slices.Concat([]string{"balsa", "--brokers", "127.0.0.1:1"}, c.args)
		code := run(t.Context(), args, strings.NewReader(""), io.Discard, &stderr)
		if code != base.ExitUsage || !strings.Contains(stderr.String(), c.want) {
			t.Errorf("%q: exit code %d, want %q in %q", c.args, code, c.want, stderr.String())
		}
	}
}
