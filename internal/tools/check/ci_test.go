package main

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

// A sandbox is a repository with the packages a and b. The suite of each one records that it has run, and fails if its
// package has a file named fault.
type sandbox struct {
	*testing.T
	outside string
	repeats string        // the suite that counts as a repetition of other tests, if any
	always  string        // the suite that runs for every change, if any
	elapsed time.Duration // the time that each run has already taken when it begins
}

func newSandbox(t *testing.T) sandbox {
	s := sandbox{T: t, outside: t.TempDir()}
	t.Chdir(t.TempDir())
	s.git("init")
	s.write("a/a.go", "package a\n")
	s.write("b/b.go", "package b\n")
	s.commit("suite.sh", `echo "$1" >>"$RAN" && test ! -e "$1/fault"`)
	return s
}

func (s sandbox) git(args ...string) {
	identity := []string{"-c", "user.name=test", "-c", "user.email=test@example.com", "-c", "commit.gpgSign=false"}
	_, err := git(s.Context(), append(identity, args...)...)
	must(s.T, err)
}

func (s sandbox) write(name, text string) {
	must(s.T, os.MkdirAll(filepath.Dir(name), 0o755))
	must(s.T, os.WriteFile(name, []byte(text), 0o644))
}

func (s sandbox) commit(name, text string) {
	s.write(name, text)
	s.git("add", ".")
	s.git("commit", "-m", name)
}

// expect runs CI, and checks its result and the suites that have run.
func (s sandbox) expect(kind string, o ciOptions, wantOK bool, wantSuites ...string) {
	s.Helper()
	ran := filepath.Join(s.outside, "ran")
	s.write(ran, "")
	var all []suite
	for _, name := range []string{"a", "b"} {
		all = append(all, suite{
			name: name, program: name, command: "sh suite.sh " + name, env: []string{"RAN=" + ran},
			repeats: name == s.repeats, always: name == s.always,
		})
	}

	var output strings.Builder
	e := &execution{bin: s.outside, suites: all, began: time.Now().Add(-s.elapsed), out: &output}
	o.historyFile = filepath.Join(s.outside, "history.json")
	ok, err := e.check(s.Context(), []string{kind}, o)
	must(s.T, err)

	text, err := os.ReadFile(ran)
	must(s.T, err)
	got := slices.Sorted(strings.FieldsSeq(string(text)))
	if ok != wantOK || !slices.Equal(got, wantSuites) {
		s.Fatalf("the run passed: %v, with the suites %v; want %v with %v\n%s", ok, got, wantOK, wantSuites, &output)
	}
}

func TestBasePrecedesAllUncheckedWork(t *testing.T) {
	s := newSandbox(t)
	var selectedOnly ciOptions

	// Without a history, everything runs. Afterwards, only the change counts, also in a second run.
	s.expect(change, selectedOnly, true, "a", "b")
	s.commit("a/data", "1")
	s.expect(change, selectedOnly, true, "a")
	s.expect(change, selectedOnly, true, "a")

	// A fault stays in the change, whatever is committed after it.
	s.commit("b/fault", "")
	s.expect(change, selectedOnly, false, "b")
	s.commit("a/data", "2")
	s.expect(change, selectedOnly, false, "a", "b")

	// These runs pass, but none has seen the committed fault, so none makes this commit a base.
	s.expect(change, ciOptions{base: "HEAD~1"}, true, "a")
	s.expect(everything, ciOptions{part: "1/2"}, true, "a")
	must(t, os.Remove("b/fault"))
	s.expect(everything, selectedOnly, true, "a", "b")
	s.git("checkout", "b/fault")
	s.commit("a/data", "3")
	s.expect(change, selectedOnly, false, "a", "b")
}

func TestFailureRevokesABase(t *testing.T) {
	s := newSandbox(t)
	s.commit(".gitignore", "fault")
	s.expect(everything, ciOptions{}, true, "a", "b")
	s.write("b/fault", "")
	s.expect(everything, ciOptions{}, false, "a", "b")

	s.commit("a/data", "1")
	s.expect(change, ciOptions{}, false, "a", "b")
}

func TestUncommittedAndMovedFilesAreInTheChange(t *testing.T) {
	s := newSandbox(t)
	s.commit("a/data", "1")
	s.expect(everything, ciOptions{}, true, "a", "b")

	s.write("b/untracked", "")
	s.expect(change, ciOptions{}, true, "b")
	s.git("mv", "a/data", "b/data")
	s.expect(change, ciOptions{}, true, "a", "b")
}

func TestDoubtSelectsEverything(t *testing.T) {
	s := newSandbox(t)
	s.expect(everything, ciOptions{}, true, "a", "b")
	s.write("a/data", "1")

	s.expect(change, ciOptions{base: "no-such-commit"}, true, "a", "b")
	s.write("unknown", "")
	s.expect(change, ciOptions{}, true, "a", "b")
	must(t, os.Remove("unknown"))
	s.write(filepath.Join(s.outside, "history.json"), `{"passed": [`)
	s.expect(change, ciOptions{}, true, "a", "b")
}

func TestRotationFollowsOnlyASuccessAndCanFailTheRun(t *testing.T) {
	s := newSandbox(t)
	s.commit("b/fault", "")
	o := ciOptions{base: "HEAD", within: time.Hour}

	s.write("a/data", "1")
	s.expect(change, o, false, "a", "b")
	s.write("a/fault", "")
	s.expect(change, o, false, "a")
}

func TestNextRunMakesUpForDeferredRepetitions(t *testing.T) {
	s := newSandbox(t)
	s.repeats, s.elapsed = "b", repeatLimit
	s.expect(change, ciOptions{}, true, "a")

	// The job is selected until it has passed, although no change affects it.
	s.elapsed = 0
	s.write(".git/info/exclude", "fault")
	s.write("b/fault", "")
	s.commit("a/data", "1")
	s.expect(change, ciOptions{}, false, "a", "b")
	must(t, os.Remove("b/fault"))
	s.expect(change, ciOptions{}, true, "a", "b")
	s.expect(change, ciOptions{}, true, "a")

	// A run of everything defers nothing.
	s.elapsed = repeatLimit
	s.expect(everything, ciOptions{}, true, "a", "b")
}

func TestLongRunDefersAllButTheSuitesThatAlwaysRun(t *testing.T) {
	s := newSandbox(t)
	s.always, s.elapsed = "a", changeLimit
	s.expect(change, ciOptions{}, true, "a")

	// The next run makes up for the other suite.
	s.elapsed = 0
	s.commit("a/data", "1")
	s.expect(change, ciOptions{}, true, "a", "b")
	s.expect(change, ciOptions{}, true, "a")
}
