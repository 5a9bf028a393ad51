package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"
)

// keptCommits limits the list of commits that have passed.
const keptCommits = 1000

// A history is what earlier runs of CI on this machine have found. All clones of a user share it. Losing it is safe,
// because the next run then checks more.
type history struct {
	// Passed lists the commits that have passed with all work before them, the latest one last.
	Passed []string `json:"passed"`
	// Owed lists the jobs that a change has needed, but that did not start in time. Each run for a change selects them.
	Owed []string `json:"owed,omitempty"`
	// Jobs has the last successful run of each job.
	Jobs map[string]jobRecord `json:"jobs"`
}

type jobRecord struct {
	Ended time.Time `json:"ended"`
	// Elapsed is the duration of the job's last step, and Preparation is the job's share of the steps before that.
	Elapsed     time.Duration `json:"elapsed_ns"`
	Preparation time.Duration `json:"preparation_ns"`
	// Cost is the time for which the job and its preparation would occupy one core.
	Cost time.Duration `json:"cost_ns"`
}

func defaultHistoryFile() string {
	cache, err := os.UserCacheDir()
	if err != nil {
		cache = os.TempDir()
	}
	return filepath.Join(cache, "balsa-check", "history.json")
}

// readHistory returns an empty history if the file is missing or damaged.
func readHistory(file string) history {
	var h history
	text, err := os.ReadFile(file)
	if err == nil {
		err = json.Unmarshal(text, &h)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		fmt.Fprintf(os.Stderr, "check: the history in %s is ignored: %v\n", file, err)
		h = history{}
	}
	if h.Jobs == nil {
		h.Jobs = map[string]jobRecord{}
	}
	return h
}

// write replaces the file in one step, so that a concurrent run never reads a part of it.
func (h *history) write(file string) error {
	text, err := json.MarshalIndent(h, "", " ")
	if err != nil {
		return err
	}
	if err := os.MkdirAll(filepath.Dir(file), 0o755); err != nil {
		return err
	}
	temporary := fmt.Sprint(file, ".", os.Getpid())
	if err := os.WriteFile(temporary, text, 0o644); err != nil {
		return err
	}
	return os.Rename(temporary, file)
}

func (h *history) removeCommit(commit string) {
	h.Passed = slices.DeleteFunc(h.Passed, func(other string) bool { return other == commit })
}

func (h *history) addCommit(commit string) {
	h.removeCommit(commit)
	h.Passed = append(h.Passed, commit)
	if excess := len(h.Passed) - keptCommits; excess > 0 {
		h.Passed = h.Passed[excess:]
	}
}

// addSteps records the jobs that have passed. A job that has failed becomes the first in the rotation.
func (h *history) addSteps(steps []*step) {
	dependents := map[*step]int{}
	for _, s := range steps {
		for before := s.after; before != nil && s.last; before = before.after {
			dependents[before]++
		}
	}

	for _, s := range steps {
		if !s.last || s.began.IsZero() {
			continue
		}
		if s.err != nil {
			if r, ok := h.Jobs[s.String()]; ok {
				r.Ended = time.Time{}
				h.Jobs[s.String()] = r
			}
			continue
		}

		// A step occupies its declared load while it runs, even if it mostly waits.
		r := jobRecord{Ended: s.ended, Elapsed: s.elapsed()}
		r.Cost = max(s.cpu, r.Elapsed*time.Duration(s.load)/core)
		for before := s.after; before != nil; before = before.after {
			r.Preparation += before.elapsed() / time.Duration(dependents[before])
			r.Cost += before.cpu / time.Duration(dependents[before])
		}
		h.Jobs[s.String()] = r
		h.Owed = slices.DeleteFunc(h.Owed, func(name string) bool { return name == s.String() })
	}
}

// owe records jobs that a later run must make up for.
func (h *history) owe(jobs []job) {
	for _, j := range jobs {
		if !slices.Contains(h.Owed, j.String()) {
			h.Owed = append(h.Owed, j.String())
		}
	}
}

// withOwed returns the selected jobs and the owed ones, in the order of all.
func (h *history) withOwed(selected, all []job) []job {
	return slices.DeleteFunc(slices.Clone(all), func(j job) bool {
		return !slices.Contains(selected, j) && !slices.Contains(h.Owed, j.String())
	})
}
