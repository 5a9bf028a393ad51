//go:build robustness

package main

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"
)

// gaps holds the results for one kind of fault: how often it was injected, and the write pause of each injection in
// milliseconds. The write pause is the longest time without an acknowledgement on any partition.
type gaps struct {
	Faults int   `json:"faults"`
	Millis []int `json:"gap_millis,omitempty"`
	// FirstWrites is set for liveness faults. For each of stateNames, it has the longest wait for a write.
	FirstWrites []int `json:"first_write_millis,omitempty"`
}

// summary is the result for one commit. It covers several runs if the command was stopped and resumed with the same
// -out. All clusters write to the summary concurrently, so code outside its methods must use summary.update.
type summary struct {
	mu sync.Mutex // guards all fields

	Runs       []*runInfo       `json:"runs"` // the current run is the last
	Kinds      map[string]*gaps `json:"kinds"`
	Operations int              `json:"operations_checked"`
	Acked      int              `json:"acknowledged_records_checked"`
	Messages   int              `json:"confirmed_messages_checked"`
	Sleeps     int              `json:"replica_sleeps"`
	Wakes      int              `json:"replica_wakes"`
	Linear     int              `json:"histories_linearizable"`
	Undecided  int              `json:"histories_undecided"`
	Stuck      int              `json:"stuck_partitions"`
	Flap       *flapping        `json:"single_cut_link,omitempty"` // the latest result
	Suites     []suiteResult    `json:"suites,omitempty"`          // from the latest run that included the suites
	Skipped    []string         `json:"skipped,omitempty"`         // the kinds of faults that the current run skipped
	Note       string           `json:"note,omitempty"`            // an explanation of the violations, from -note

	found   []*violation
	started time.Time
	faults  io.Writer // the log of injected faults
}

// runInfo describes one invocation of the command.
type runInfo struct {
	Date       string   `json:"date"`
	Commit     string   `json:"commit"`
	Seed       uint64   `json:"seed"`
	CPUs       int      `json:"cpus"`
	Clusters   int      `json:"clusters"`
	Seconds    float64  `json:"seconds"`
	Rounds     int      `json:"rounds"`
	Faults     int      `json:"faults"`
	Violations []string `json:"violations"`
}

// readSummary returns the summary stored in dir. It returns an empty one if dir is "" or has none.
func readSummary(dir string) (*summary, error) {
	s := &summary{Kinds: map[string]*gaps{}}
	if dir == "" {
		return s, nil
	}
	b, err := os.ReadFile(filepath.Join(dir, "robustness.json"))
	if errors.Is(err, fs.ErrNotExist) {
		return s, nil
	}
	if err != nil {
		return nil, err
	}
	return s, json.Unmarshal(b, s)
}

// newSummary starts a run. It adds to the result stored in the -out directory if that result is for the same commit,
// and otherwise replaces the result.
func newSummary(o options) (*summary, error) {
	s, err := readSummary(o.out)
	if err != nil {
		return nil, err
	}
	out, _ := exec.Command("git", "rev-parse", "--short", "HEAD").Output() // "" outside a repository
	commit := strings.TrimSpace(string(out))
	// Ignore changes to documentation, because an earlier run may have rewritten its result pages.
	changes, _ := exec.Command("git", "status", "--porcelain", "--", ":/", ":/!*.md", ":/!docs").Output()
	if len(changes) > 0 {
		commit += "-dirty"
	}
	if len(s.Runs) > 0 && s.current().Commit != commit {
		s = &summary{Kinds: map[string]*gaps{}}
	}
	s.Runs = append(s.Runs, &runInfo{
		Date: time.Now().UTC().Format(time.DateOnly), Commit: commit, Seed: o.seed,
		CPUs: runtime.NumCPU(), Clusters: o.clusters, Violations: []string{},
	})
	s.Skipped, s.started = nil, time.Now()
	return s, nil
}

func (s *summary) current() *runInfo { return s.Runs[len(s.Runs)-1] }

// overlapping is the name under which faults that overlap are counted.
const overlapping = "several at once"

// maxGaps limits how many write pauses are kept for each kind of fault. Later pauses are dropped.
const maxGaps = 1000

func (s *summary) kind(name string) *gaps {
	if s.Kinds[name] == nil {
		s.Kinds[name] = &gaps{}
	}
	return s.Kinds[name]
}

// update calls f with the summary locked.
func (s *summary) update(f func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f()
}

func (s *summary) fault(kind string) {
	s.update(func() {
		s.kind(kind).Faults++
		s.current().Faults++
	})
}

// below returns the kinds of faults whose number of injections, over all runs, is less than the argument each.
func (s *summary) below(each int, of []*kind) (out []*kind) {
	s.update(func() {
		for _, k := range of {
			if s.kind(k.name).Faults < each {
				out = append(out, k)
			}
		}
	})
	return out
}

// gap notes the longest time without an acknowledgement around a fault.
func (s *summary) gap(kind string, d time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	k := s.kind(kind)
	if len(k.Millis) < maxGaps {
		k.Millis = append(k.Millis, int(d.Round(time.Millisecond).Milliseconds()))
	}
	if kind == overlapping {
		k.Faults++
	}
}

// firstWrites notes how long the partitions in each state took to accept a write during a liveness fault.
func (s *summary) firstWrites(kind string, took [states]time.Duration) {
	s.update(func() {
		k := s.kind(kind)
		if k.FirstWrites == nil {
			k.FirstWrites = make([]int, states)
		}
		for state, d := range took {
			k.FirstWrites[state] = max(k.FirstWrites[state], int(d.Milliseconds()))
		}
	})
}

// livenessTable returns the section of the page about liveness faults, or "" if there were none.
func (s *summary) livenessTable() string {
	var rows strings.Builder
	for _, k := range livenessKinds() {
		if g := s.Kinds[k.name]; g != nil && g.Faults > 0 {
			fmt.Fprintf(&rows, "| %s | %s | %s |", k.name, k.what, count(g.Faults))
			for _, millis := range g.FirstWrites {
				fmt.Fprintf(&rows, " %.1f s |", float64(millis)/1000)
			}
			rows.WriteString("\n")
		}
	}
	if rows.Len() == 0 {
		return ""
	}
	return "\n## Liveness\n\nThese faults last until partitions in every state have accepted a write. The table has the " +
		"longest waits. A wait\nbeyond the time that the manual states is a violation.\n\n" +
		"| Fault | Description | Injected | Awake | Sleeping | Unwritten |\n|---|---|---|---|---|---|\n" + rows.String()
}

// log notes what was done in a round, with the time since the start.
func (s *summary) log(round, format string, args ...any) {
	s.update(func() {
		_, _ = fmt.Fprintf(s.faults, "%9.3f  %s  %s\n", time.Since(s.started).Seconds(), round, fmt.Sprintf(format, args...))
	})
}

func (s *summary) total() (n int) {
	for name, k := range s.Kinds {
		if name != overlapping {
			n += k.Faults
		}
	}
	return n
}

// write stores the summary in dir, as JSON and as a page.
func (s *summary) write(dir string) error {
	b, err := json.Marshal(s)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	return errors.Join(os.WriteFile(filepath.Join(dir, "robustness.json"), append(b, '\n'), 0o644),
		os.WriteFile(filepath.Join(dir, "robustness.md"), []byte(s.page()), 0o644))
}

// rewritePage writes robustness.md again from the robustness.json in dir. A note that is not empty replaces the stored one.
func rewritePage(dir, note string) error {
	s, err := readSummary(dir)
	if err != nil {
		return err
	}
	if len(s.Runs) == 0 {
		return errors.New("-report needs -out with a directory that has robustness.json")
	}
	s.Note = cmp.Or(note, s.Note)
	return s.write(dir)
}

// count formats an exact number with its thousands grouped.
func count(n int) string {
	if n < 1000 {
		return strconv.Itoa(n)
	}
	return fmt.Sprintf("%s,%03d", count(n/1000), n%1000)
}

var brokerNumber = regexp.MustCompile(`^broker \d+`)

// page returns the summary as Markdown, with the totals of all runs.
func (s *summary) page() string {
	var seconds float64
	clusters, violations := 0, 0
	found := map[string]int{}
	for _, r := range s.Runs {
		seconds, clusters, violations = seconds+r.Seconds, max(clusters, r.Clusters), violations+len(r.Violations)
		for _, v := range r.Violations {
			found[brokerNumber.ReplaceAllString(v, "a broker")]++
		}
	}
	var b strings.Builder
	row := func(cells ...string) { b.WriteString("| " + strings.Join(cells, " | ") + " |\n") }
	b.WriteString("# Fault injection results\n\n`make robustness` injects faults into clusters of three brokers under load, " +
		"checks everything that the clients saw, and\nwrites this page. " +
		"The file `robustness.json` beside it has the commit, date and seed of each run.\n\n| Item | Value |\n|---|---|\n")
	row("Balsa", fmt.Sprintf("commit %s, tested on %s", s.current().Commit, s.current().Date))
	test := fmt.Sprintf("%.0f minutes on %d cores", seconds/60, s.current().CPUs)
	if len(s.Runs) > 1 {
		test += fmt.Sprintf(", in %d runs", len(s.Runs))
	}
	if clusters > 1 {
		test += fmt.Sprintf(", with up to %d clusters at once", clusters)
	}
	row("Test", test)
	row("Faults injected", count(s.total()))
	row("Client operations checked", count(s.Operations))
	row("Acknowledged records checked", count(s.Acked))
	row("Confirmed queue messages checked", count(s.Messages))
	row("Times that a replica fell asleep; woke", fmt.Sprintf("at least %s; %s", count(s.Sleeps), count(s.Wakes)))
	row("Histories checked for linearizability", fmt.Sprintf("%s (%d undecided)", count(s.Linear), s.Undecided))
	if f := s.Flap; f != nil {
		row("Leader elections while one link was cut", fmt.Sprintf("%d in %.0f s on %d partitions", f.Terms, f.Seconds, f.Partitions))
	}
	row("Stuck partitions", count(s.Stuck))
	row("Violations", count(violations))
	if violations > 0 {
		b.WriteString("\n## Violations\n\n| Violation | Times reported |\n|---|---|\n")
		for _, v := range slices.Sorted(maps.Keys(found)) {
			row(v, count(found[v]))
		}
		if s.Note != "" {
			b.WriteString("\n" + s.Note + "\n")
		}
	}
	if s.total() > 0 {
		b.WriteString("\n## Faults\n\nThe write pause is the longest time without an acknowledgement on any partition. It includes " +
			"the duration of the fault\n(up to 8 s), the client's timeout (1.5 s) and a pause of the load. " +
			"The brokers and the clients share the machine, so\nthese are not failover benchmarks.\n\n" +
			"| Fault | Description | Injected | Write pause, median | Write pause, maximum |\n|---|---|---|---|---|\n")
		for _, g := range s.faultRows() {
			pause := func(p float64) string {
				if len(g.Millis) == 0 { // The fault only occurred together with others.
					return "-"
				}
				return fmt.Sprintf("%.1f s", float64(percentile(g.Millis, p))/1000)
			}
			row(g.name, g.what, count(g.Faults), pause(0.5), pause(1))
		}
	}
	b.WriteString(s.livenessTable())
	if len(s.Suites) > 0 {
		b.WriteString("\n## Test suites\n\n| Suite | Passes | Duration | Result |\n|---|---|---|---|\n")
		for _, r := range s.Suites {
			row(r.Name, count(r.Passes), fmt.Sprintf("%.0f s", r.Seconds), r.Result)
		}
	}
	for _, line := range s.Skipped {
		fmt.Fprintf(&b, "\nSkipped on this machine: %s\n", line)
	}
	return b.String()
}

// faultRow is a row in the table of faults.
type faultRow struct {
	name, what string
	gaps
}

// faultRows returns a row for each kind of fault that was injected, except the liveness faults. All damage to the
// journal shares one row, because its pauses are longer, and all damage to other files shares another.
func (s *summary) faultRows() (rows []faultRow) {
	const damage = " has a flipped bit, is truncated or is deleted while the broker is down"
	for _, k := range append(kinds(), &kind{name: overlapping, what: "some of the faults above overlap"}) {
		g := s.Kinds[k.name]
		if g == nil || g.Faults == 0 || k.liveness {
			continue
		}
		name, what := k.name, k.what
		if how, file, _ := strings.Cut(name, "-"); how == "flip" || how == "truncate" || how == "remove" {
			name, what = "file damage", "a file other than the journal"+damage
			if file == "journal" {
				name, what = "journal damage", "the journal"+damage
			}
		}
		i := slices.IndexFunc(rows, func(r faultRow) bool { return r.name == name })
		if i < 0 {
			i = len(rows)
			rows = append(rows, faultRow{name: name, what: what})
		}
		rows[i].Faults += g.Faults
		rows[i].Millis = append(rows[i].Millis, g.Millis...)
	}
	return rows
}

func percentile(samples []int, p float64) int {
	s := slices.Sorted(slices.Values(samples))
	return s[int(p*float64(len(s)-1)+0.5)]
}
