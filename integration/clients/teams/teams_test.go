package teams

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// sides begin the names of the two teams that run the same tests. No page of the product has these words.
var sides = []string{"amber", "cobalt"}

const outsider = "outsider"

// searchInterval is the pause between the outsider's searches while a suite runs.
const searchInterval = 15 * time.Second

func TestSuitesRunAsTwoTeamsThatAThirdCannotSee(t *testing.T) {
	// The canaries are in the teams of the first suite, even if that is not selected.
	canaryTeams := suites[0].allTeams()
	names := slices.Clone(canaryTeams)
	for _, s := range suites {
		if s.selected() {
			names = append(names, s.allTeams()...)
		}
	}
	names = slices.Compact(slices.Sorted(slices.Values(names)))

	c := startCluster(t, append(names, outsider))
	c.createTeams(t, outsider)
	search := newSearch(t, c)
	c.createTeams(t, names...)
	search.plantCanaries(t, canaryTeams)
	search.expectCanaries(t)
	search.expectNothing(t)

	for _, s := range suites {
		if !s.selected() {
			continue
		}
		t.Run(s.name, func(t *testing.T) {
			s.checkOmissions(t)
			s.runTwice(t, c, search)
		})
	}

	search.expectCanaries(t)
	t.Logf("the outsider got %d responses, and searched them for %d names", search.responses, len(search.names))
	for _, n := range c.Nodes {
		if !n.Running() {
			t.Errorf("broker %d has ended", n.ID)
		}
	}
}

// teams returns the names of the teams in which one side runs the suite.
func (s suite) teams(side string) (names []string) {
	for i := range s.clusters {
		names = append(names, fmt.Sprint(side, s.firstTeam+i))
	}
	return names
}

func (s suite) allTeams() []string { return slices.Concat(s.teams(sides[0]), s.teams(sides[1])) }

func (s suite) command(t *testing.T, flags ...string) *exec.Cmd {
	cmd := exec.CommandContext(t.Context(), filepath.Join(os.Getenv(binariesEnv), s.name), flags...)
	cmd.Dir = filepath.Join("..", s.dir)

	// RocketMQ's suite gets this directory from its own TestMain, unless it is isolated already.
	cmd.Env = append(os.Environ(), "rocketmq.client.localOffsetStoreDir="+t.TempDir())
	return cmd
}

// checkOmissions fails if an omitted test does not exist.
func (s suite) checkOmissions(t *testing.T) {
	listed, err := s.command(t, "-test.list=^Test").Output()
	testkit.Must(t, err)
	for name := range s.omitted {
		if test, _, _ := strings.Cut(name, "/"); !slices.Contains(strings.Fields(string(listed)), test) {
			t.Errorf("%s is omitted, but the suite has no such test", name)
		}
	}
}

// runTwice runs the suite for both sides at once. The outsider searches meanwhile, and at the end.
func (s suite) runTwice(t *testing.T, c *cluster, search *search) {
	var running sync.WaitGroup
	for _, side := range sides {
		var teams []harness.Team
		for _, name := range s.teams(side) {
			teams = append(teams, c.teams[name])
		}
		cmd := s.command(t, append(s.flags(), "-test.v", "-test.parallel=2", "-test.timeout=30m")...)
		cmd.Env = append(cmd.Env, harness.TeamsEnv(teams))
		running.Go(func() {
			output, err := cmd.CombinedOutput()
			s.report(t, side, output, err)
		})
	}

	done := make(chan struct{})
	go func() {
		running.Wait()
		close(done)
	}()
	t.Cleanup(running.Wait)
	for ended := false; !ended; {
		select {
		case <-done:
			ended = true
		case <-time.After(searchInterval):
		}
		search.expectNothing(t)
	}
}

var (
	skippedTest = regexp.MustCompile(`--- SKIP: \S+`)
	progress    = regexp.MustCompile(`(?m)^(=== (RUN|PAUSE|CONT) | *--- PASS: ).*\n`)
)

// report counts the results of one side. If $BALSA_LOGS names a directory, it saves the output there.
func (s suite) report(t *testing.T, side string, output []byte, err error) {
	if dir := os.Getenv("BALSA_LOGS"); dir != "" {
		_ = os.WriteFile(filepath.Join(dir, s.name+"-"+side+".log"), output, 0o644)
	}
	passed, skipped := bytes.Count(output, []byte("--- PASS: ")), skippedTest.FindAll(output, -1)
	t.Logf("%s: %d tests and subtests passed, %d were skipped %s", side, passed, len(skipped), skipped)
	if err != nil || passed == 0 {
		t.Errorf("%s: the suite ended with the error %v:\n%s", side, err, progress.ReplaceAll(output, nil))
	}
}
