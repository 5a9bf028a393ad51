// Command mutate proves that the safety rules of docs/design/safety.md are tested. It removes each rule, or a part of
// it, by replacing a piece of source code, and runs the tests that must then fail.
//
//	go -C internal/tools run ./mutate [-rule 15] [-packages REGEXP] [-list]
//
// The rules of queues have a Q before their number, here and in docs/design/queues.md. Those of share groups have an S.
// Those of sleeping partitions have an L, those of RocketMQ an R, those of mirrors an M, and those of backups and
// tiered storage a T. Those of the schema registry have a G.
//
// The source files are not modified: build.go passes the changed file to the compiler. A removal passes if its tests
// succeed with the rule and fail without it. A build failure, a missing test or a timeout proves nothing. The exit
// status is 1 if a removal does not pass, or if a rule is unknown or has no removal.
package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"text/tabwriter"
	"time"
)

// removal describes how to remove one part of a rule from the code.
type removal struct {
	rule     rule
	what     string // the part that is removed
	where    string // the package's directory, followed by a colon and a function if old is ambiguous without it
	old, new string // source code; see mutate
	pkg, run string // the package and the tests, separated by |, of which at least one must fail
}

// rule is the number of a rule. The rules of queues are offset by q, those of share groups by sh, those of
// sleeping partitions by sl, those of RocketMQ by rq, those of mirrors by mi, those of object storage by ti, those
// of leader epochs by ep, those of the schema registry by sg, those of the gateway by ac, and those of links by lk.
type rule int

const (
	q  rule = 100
	sh rule = 200
	sl rule = 300
	rq rule = 400
	mi rule = 500
	ti rule = 600
	ep rule = 700
	sg rule = 800
	ac rule = 900
	lk rule = 1000
)

// prefixes has the letter of each hundred of rules.
var prefixes = []string{"", "Q", "S", "L", "R", "M", "T", "E", "G", "A", "K"}

func (r rule) String() string { return prefixes[r/q] + strconv.Itoa(int(r%q)) }

// Set parses the format of String.
func (r *rule) Set(s string) error {
	digits := strings.TrimLeft(s, strings.Join(prefixes, ""))
	hundred := slices.Index(prefixes, strings.TrimSuffix(s, digits))
	n, err := strconv.ParseUint(digits, 10, 8)
	if err != nil || hundred < 0 || n == 0 || rule(n) >= q {
		return errors.New("want a number such as 15, Q1, S1, L1, R1, M1, T1, E1, G1, A1 or K1")
	}
	*r = rule(hundred)*q + rule(n)
	return nil
}

func main() {
	var only rule
	flag.Var(&only, "rule", "only this rule, such as 15 or Q1")
	list := flag.Bool("list", false, "list the tests of each rule, and run nothing")
	timeout := flag.Duration("timeout", 3*time.Minute, "timeout for one run of tests")
	parallel := flag.Int("parallel", runtime.GOMAXPROCS(0)+1, "how many removals to try at once")
	var packages regexp.Regexp
	flag.TextVar(&packages, "packages", regexp.MustCompile(""), "only the removals whose tests are in a matching package")
	flag.Parse()
	root, err := moduleRoot()
	if err == nil {
		err = checkSelection(root, only)
	}
	switch {
	case err != nil:
	case *list:
		err = printTables(os.Stdout, only)
	default:
		selected := slices.DeleteFunc(slices.Clone(removals), func(r removal) bool {
			return (only != 0 && r.rule != only) || !packages.MatchString(r.pkg)
		})
		err = prove(context.Background(), root, selected, *parallel, *timeout)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

// moduleRoot returns the root of the repository, given the working directory of the tools module.
func moduleRoot() (string, error) {
	out, err := exec.CommandContext(context.Background(), "go", "env", "GOMOD").Output()
	return filepath.Join(filepath.Dir(strings.TrimSpace(string(out))), "..", ".."), err
}

// printTables lists the tests of one rule or of all rules, starting with the tests that detect a removal.
func printTables(w io.Writer, only rule) error {
	out := tabwriter.NewWriter(w, 0, 8, 2, ' ', 0)
	fmt.Fprintln(out, "RULE\tPART\tPACKAGE\tTESTS THAT FAIL WITHOUT IT")
	for _, r := range removals {
		if only == 0 || r.rule == only {
			fmt.Fprintf(out, "%s\t%s\t%s\t%s\n", r.rule, r.what, r.pkg, strings.ReplaceAll(r.run, "|", ", "))
		}
	}
	fmt.Fprintln(out, "\t\t\t\nRULE\t\tPACKAGE\tFURTHER TESTS")
	for _, f := range further {
		if only == 0 || f.rule == only {
			fmt.Fprintf(out, "%s\t\t%s\t%s\n", f.rule, f.pkg, strings.ReplaceAll(f.run, "|", ", "))
		}
	}
	return out.Flush()
}

// runTests runs the tests of a removal with a changed file, which may be nil. It returns the names of the failed tests,
// or an error if the run is inconclusive.
func runTests(
	ctx context.Context, b *testBuild, r *removal, change *patched, timeout time.Duration,
) (failed []string, err error) {
	tmp, err := os.MkdirTemp("", "rules")
	if err != nil {
		return nil, err
	}
	defer func() { _ = os.RemoveAll(tmp) }()
	binary, err := b.binary(ctx, tmp, change)
	if err != nil {
		return nil, err
	}

	dir := filepath.Join(b.root, r.pkg)
	args := []string{
		"tool", "test2json", binary, "-test.v=test2json", "-test.paniconexit0", "-test.timeout=" + timeout.String(),
		"-test.run=^(" + r.run + ")$",
	}
	if usesRapid(dir) {
		args = append(args, "-rapid.nofailfile") // The failures are expected.
	}
	cmd := exec.CommandContext(ctx, "go", args...)
	cmd.Dir = dir
	// A test that waits for a condition must give up before go test ends the whole run.
	cmd.Env = append(os.Environ(), "BALSA_TEST_TIMEOUT="+(timeout/3).String())
	out, runErr := cmd.Output()
	var exit *exec.ExitError
	if runErr != nil && !errors.As(runErr, &exit) {
		return nil, runErr
	}
	passed, late, panicked := 0, false, false
	running := map[string]bool{}
	for line := range bytes.Lines(out) {
		var e struct{ Action, Test, Output string }
		if json.Unmarshal(line, &e) != nil {
			continue
		}
		switch {
		case strings.HasPrefix(e.Output, "panic: test timed out"):
			late = true
		case strings.HasPrefix(e.Output, "panic: "):
			panicked = true
		case e.Test == "" || strings.Contains(e.Test, "/"): // an event of the package or of a subtest
		case e.Action == "run":
			running[e.Test] = true
		case e.Action == "fail":
			delete(running, e.Test)
			failed = append(failed, e.Test)
		case e.Action == "pass":
			delete(running, e.Test)
			passed++
		}
	}
	if panicked && len(failed) == 0 {
		failed = slices.Collect(maps.Keys(running))
	}
	slices.Sort(failed)
	switch {
	case late:
		return nil, fmt.Errorf("the tests did not end within %v", timeout)
	case len(failed) == 0 && runErr != nil:
		return nil, fmt.Errorf("go test: %w", runErr)
	case len(failed) == 0 && passed == 0:
		return nil, fmt.Errorf("no test %s in %s", r.run, r.pkg)
	}
	return failed, nil
}

func usesRapid(dir string) bool {
	files, _ := filepath.Glob(filepath.Join(dir, "*_test.go"))
	return slices.ContainsFunc(files, func(f string) bool {
		b, err := os.ReadFile(f)
		return err == nil && bytes.Contains(b, []byte("\"pgregory.net/rapid\""))
	})
}
