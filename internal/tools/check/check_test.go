package main

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/fstest"
	"testing/synctest"
	"time"
)

// The report of a module whose packages fail in different ways names each failure, and its commands fail again.
func TestReportOfRealPackages(t *testing.T) {
	source := func(body string) *fstest.MapFile {
		return &fstest.MapFile{Data: []byte("package p\nimport (\"os\"; \"testing\")\nvar _ = os.Args\n" + body)}
	}
	root := filepath.Join(t.TempDir(), "it's here")
	if err := os.CopyFS(root, fstest.MapFS{
		"go.mod": {Data: []byte("module m\ngo 1.26\n")},
		"a/same/p_test.go": source(`func TestGood(t *testing.T) { t.Log("noise"); print("no newline") }
			func TestSkips(t *testing.T) { t.Skip("needs a tool") }`),
		"b/same/p_test.go": source(`func TestBad(t *testing.T) {
			t.Run("sub", func(t *testing.T) { t.Parallel(); t.Error("seed", os.Getenv("RAPID_SEED")) }) }`),
		"exits/p_test.go": source(`func TestWaits(t *testing.T) { t.Parallel() }
			func TestExits(t *testing.T) { os.Exit(0) }`),
		"broken/p_test.go": source(`func TestBroken(t *testing.T) { missing() }`),
	}); err != nil {
		t.Fatal(err)
	}
	t.Chdir(root)
	p := planner{bin: filepath.Join(root, "bin"), seed: 77}
	all := []suite{{name: "x", packages: "./a/... ./b/... ./exits", load: core}, {name: "y", packages: "./broken"}}
	if _, err := listJobs(t.Context(), all, []string{"z"}); err == nil {
		t.Error("an unknown suite is accepted")
	}
	jobs, err := listJobs(t.Context(), all, []string{"x", "y"})
	if err != nil {
		t.Fatal(err)
	}
	p.plan(jobs)
	for _, s := range p.steps {
		s.lane = timed // At a low priority, the compiler would wait for the other tests of this repository.
	}
	schedule(p.steps, capacities(1), func(s *step) { s.run(t.Context(), root) }, func(*step) {})
	var b strings.Builder
	if report(&b, p.steps, 0, false) {
		t.Error("the run passed")
	}
	text := b.String()
	for _, want := range []string{
		"x a/same TestSkips: p_test.go:5: needs a tool", "--- FAIL: TestBad/sub", "seed 77", "DID NOT END: TestExits",
		"undefined: missing", "1 steps did not run", "\n1 passed, 3 failed, 1 skipped\n",
	} {
		if !strings.Contains(text, want) {
			t.Errorf("%q is missing in\n%s", want, text)
		}
	}
	if strings.Contains(text, "noise") || strings.Contains(text, "TestWaits") {
		t.Errorf("the report names a test that did not fail:\n%s", text)
	}
	commands := regexp.MustCompile(`Reproduce with: (.*)`).FindAllStringSubmatch(text, -1)
	for i, want := range []string{"seed 77", "os.Exit(0)", "undefined: missing"} {
		out, err := exec.CommandContext(t.Context(), "sh", "-c", commands[i][1]).CombinedOutput()
		if err == nil || !strings.Contains(string(out), want) {
			t.Errorf("%s: %v\n%s", commands[i][1], err, out)
		}
	}
}

func TestScheduleKeepsCapacitiesAndDependencies(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		build := &step{name: "build", lane: compiling, load: core}
		broken := &step{name: "broken", lane: compiling, load: core, err: errors.New("no")}
		steps := []*step{
			build, broken,
			{name: "a", after: build, load: 150},
			{name: "huge", after: build, load: 900},
			{name: "b", after: build, load: 50},
			{name: "never", after: broken, load: 50},
		}
		var mu sync.Mutex
		var started []string
		began := time.Now()
		schedule(steps, capacities(2), func(s *step) {
			mu.Lock()
			started = append(started, time.Since(began).String()+" "+s.name)
			mu.Unlock()
			time.Sleep(time.Second)
		}, func(*step) {})
		slices.Sort(started)
		if want := []string{"0s build", "1s a", "1s b", "1s broken", "2s huge"}; !slices.Equal(started, want) {
			t.Errorf("started %q, want %q", started, want)
		}
	})
}

func TestStepThatNeedsTheMachineRunsAlone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		first := &step{name: "first", lane: compiling, load: core}
		steps := []*step{
			first, {name: "alone", load: 50, alone: true}, {name: "later", after: first, lane: computing, load: core},
		}
		var mu sync.Mutex
		var started []string
		began := time.Now()
		schedule(steps, capacities(2), func(s *step) {
			mu.Lock()
			started = append(started, time.Since(began).String()+" "+s.name)
			mu.Unlock()
			time.Sleep(time.Second)
		}, func(*step) {})
		if want := []string{"0s first", "1s alone", "2s later"}; !slices.Equal(started, want) {
			t.Errorf("started %q, want %q", started, want)
		}
	})
}

// On a busy machine, a test with a low priority gets as little as a tenth of a core.
func TestOnlyTimedPackagesHaveTheTimeoutOfTheirSuite(t *testing.T) {
	for dir, want := range map[string]time.Duration{"cluster": 15 * time.Minute, untimed[0]: untimedTimeout} {
		var p planner
		p.addPackage(suite{flags: []string{"-timeout=15m"}}, dir, "p.test", nil)
		var got time.Duration
		for _, arg := range p.steps[0].args {
			if value, ok := strings.CutPrefix(arg, "-test.timeout="); ok {
				got, _ = time.ParseDuration(value) // the last flag counts
			}
		}
		if got != want {
			t.Errorf("%s has a timeout of %v, want %v", dir, got, want)
		}
	}
}

func TestListedPackagesExist(t *testing.T) {
	dirs := slices.Concat(slow, untimed, onDisk, prerequisites, notQuick)
	for _, s := range suites("", 1) {
		for dir := range s.loads {
			dirs = append(dirs, dir)
		}
	}
	for _, dir := range dirs {
		if testFiles(dir) == nil {
			t.Errorf("%s has no tests", dir)
		}
	}
}

var repository = os.DirFS("../../..")

// testFiles returns the test files in the directories that match a pattern.
func testFiles(dirs string) []string {
	files, _ := fs.Glob(repository, dirs+"/*_test.go")
	return files
}

func TestSelectedTestsExist(t *testing.T) {
	testsExist(t, quickTests)
	testsExist(t, raceTests)
}

func testsExist(t *testing.T, selections map[string]selection) {
	for dir, s := range selections {
		var source strings.Builder
		for _, file := range testFiles(dir) {
			text, _ := fs.ReadFile(repository, file)
			source.Write(text)
		}
		for name := range strings.FieldsSeq(s.run + " " + s.skip) {
			if !strings.Contains(source.String(), "func Test"+name+"(") {
				t.Errorf("%s has no Test%s", dir, name)
			}
		}
	}
}

// An area is a top-level directory, a front end or a service.
func TestQuickTierHasEveryArea(t *testing.T) {
	for _, file := range slices.Concat(testFiles("*"), testFiles("server/*"), testFiles("service/*")) {
		area := path.Dir(file)
		files := append(testFiles(area), testFiles(area+"/*")...)
		if !slices.ContainsFunc(files, func(file string) bool { return quick(path.Dir(file)) }) {
			t.Fatalf("the quick tier has no package of %s", area)
		}
	}
}

func TestSuiteReplacesItsPart(t *testing.T) {
	var p planner
	all := []suite{{name: "part", partOf: "whole", command: "true"}, {name: "whole", command: "true"}}
	jobs, err := listJobs(t.Context(), all, []string{"part", "whole"})
	p.plan(jobs)
	if err != nil || fmt.Sprint(p.steps) != "[whole]" {
		t.Errorf("planned %v: %v", p.steps, err)
	}
}

func TestOnlyAStrictRunFailsOnAnUnexpectedSkip(t *testing.T) {
	skip := func(test string) string {
		return mark + "=== RUN " + test + "\n  a reason\n" + mark + "--- SKIP: " + test + " (0.00s)\n"
	}
	for text, expected := range map[string]bool{
		skip("TestGivenBucket"):              true,
		skip("TestContainers"):               false,
		"SKIP: pyflakes3 is not installed":   false,
		"Skipped on this machine: full disk": false,
	} {
		steps := []*step{{suite: "integration", output: parse(text)}}
		if !report(io.Discard, steps, 0, false) || report(io.Discard, steps, 0, true) != expected {
			t.Errorf("wrong result for %q", text)
		}
	}
}
