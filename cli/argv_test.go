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

func testApp() *cli.App { return NewApp(strings.NewReader(""), io.Discard, io.Discard) }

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

func TestTopicsOfDerivedQueuesAreNoFlags(t *testing.T) {
	for line, want := range map[string]string{
		"balsa topic describe -DLQ-mails-1a2b -o json": "balsa topic describe -o json -- -DLQ-mails-1a2b",
		"balsa consume -DELAY-events-1a2b -D-":         "balsa consume -D=- -- -DELAY-events-1a2b",
		"balsa partition describe -RETRY-g-1a2b:0":     "balsa partition describe -- -RETRY-g-1a2b:0",
	} {
		if got, err := normalizeArgs(testApp(), strings.Fields(line)); err != nil || strings.Join(got, " ") != want {
			t.Errorf("%s\n got %q, %v\nwant %s", line, strings.Join(got, " "), err, want)
		}
	}
}

func TestEveryCommandRefusesWhatItDoesNotKnow(t *testing.T) {
	t.Parallel()
	sampleLeaves(testApp().Commands, func(path []string, command *cli.Command) {
		for _, words := range [][]string{{"--no-such-flag"}, {"topic", "--no-such-flag=1"}, {"-Q", "topic"}} {
			var stderr bytes.Buffer
			args := slices.Concat([]string{"balsa"}, path, words)
			if code := Run(t.Context(), args, strings.NewReader(""), io.Discard, &stderr); code != base.ExitUsage {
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
			if code := Run(t.Context(), args, strings.NewReader(""), &stdout, &stderr); code != base.ExitOK {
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

// Numbers are decimal, although urfave reads 010 as 8. A list of numbers becomes several values.
func TestValuesOfFlags(t *testing.T) {
	for line, want := range map[string]string{
		"balsa topic create t -p 010":                   "balsa topic create -p 10 -- t",
		"balsa topic create t --partitions=1_000":       "balsa topic create --partitions=1000 -- t",
		"balsa consume t --count 00000000000000123456":  "balsa consume --count 123456 -- t",
		"balsa consume t -p 0,3":                        "balsa consume -p 0 -p 3 -- t",
		"balsa consume t -p 1 --partition 2":            "balsa consume -p 1 -p 2 -- t",
		"balsa consume t --timeout 1d":                  "balsa consume --timeout 24h0m0s -- t",
		"balsa bench consume --fetch-bytes 200MB":       "balsa bench consume --fetch-bytes 200000000",
		"balsa topic create t -c cleanup.policy=a,b":    "balsa topic create -c cleanup.policy=a,b -- t",
		"balsa partition transfer-leader t:1 --to 0010": "balsa partition transfer-leader --to 10 -- t:1",
	} {
		if got, err := normalizeArgs(testApp(), strings.Fields(line)); err != nil || strings.Join(got, " ") != want {
			t.Errorf("%s\n got %q, %v\nwant %s", line, strings.Join(got, " "), err, want)
		}
	}
}
