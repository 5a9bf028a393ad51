package main

import (
	"fmt"
	"maps"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// simulateRotation runs a rotation of half an hour on two cores. Each job is a command that takes its listed time.
func simulateRotation(h history, durations map[string]time.Duration) (ran []string) {
	var jobs []job
	for _, name := range slices.Sorted(maps.Keys(durations)) {
		jobs = append(jobs, job{suite: &suite{name: name, command: "true", load: core}})
	}

	var p planner
	var mu sync.Mutex
	r := rotation{history: h, deadline: time.Now().Add(30 * time.Minute), cores: 2, seed: 1}
	r.run(jobs, func(round []job) bool {
		earlier := len(p.steps)
		p.plan(round)
		schedule(p.steps[earlier:], capacities(r.cores), func(s *step) {
			if !r.mayStart(s) {
				s.err = errDeferred
				return
			}
			s.began = time.Now()
			time.Sleep(durations[s.suite])
			s.ended = time.Now()

			mu.Lock()
			defer mu.Unlock()
			ran = append(ran, s.suite)
		}, func(*step) {})
		return true
	})
	h.addSteps(p.steps)
	return ran
}

// The jobs need about three runs, and no duration is known at first.
func TestRotationKeepsItsDeadlineAndReachesEveryJob(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		durations := map[string]time.Duration{}
		for i := range 40 {
			durations[fmt.Sprint("job", i)] = time.Duration(i+1) * 10 * time.Second
		}

		h := history{Jobs: map[string]jobRecord{}}
		lastRun := map[string]int{}
		for run := 1; run <= 12; run++ {
			began := time.Now()
			for _, name := range simulateRotation(h, durations) {
				lastRun[name] = run
			}
			if took := time.Since(began); took > 30*time.Minute || took < 20*time.Minute {
				t.Errorf("run %d took %v, want 20 to 30 minutes", run, took)
			}
			for name := range durations {
				if run-lastRun[name] >= 4 {
					t.Errorf("%s has not run in the four runs up to run %d", name, run)
				}
			}
		}
	})
}

func TestRotationAnnouncesNoRoundThatCannotCompile(t *testing.T) {
	r := rotation{deadline: time.Now().Add(time.Minute), cores: 2}
	r.history.Jobs = map[string]jobRecord{"quick": {Elapsed: time.Second, Cost: time.Second}}
	if round := r.nextRound([]job{{suite: &suite{name: "quick"}}}); len(round) > 0 {
		t.Errorf("the round in the last minute is %v, want none", round)
	}
}

func TestRotationStartsNothingThatNoLongerFits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		// Each job now takes seven times as long as it did, so the third pair would start after 28 minutes.
		h := history{Jobs: map[string]jobRecord{}}
		durations := map[string]time.Duration{}
		for i := range 6 {
			h.Jobs[fmt.Sprint("job", i)] = jobRecord{Elapsed: 2 * time.Minute, Cost: 2 * time.Minute}
			durations[fmt.Sprint("job", i)] = 14 * time.Minute
		}
		if ran := simulateRotation(h, durations); len(ran) != 4 {
			t.Errorf("the rotation ran %v, want four jobs", ran)
		}
	})
}
