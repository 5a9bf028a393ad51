package main

import (
	"cmp"
	"errors"
	"fmt"
	"hash/crc32"
	"slices"
	"time"
)

// unmeasured stands for a job that has never passed on this machine. Few jobs take longer.
var unmeasured = jobRecord{Elapsed: 6 * time.Minute, Cost: 6 * time.Minute}

// compileTime is the time that must be left for a step that prepares a job. Its duration depends on the build cache.
const compileTime = time.Minute

// errDeferred is the result of a step that would have ended after the deadline.
var errDeferred = errors.New("deferred")

// A rotation spends the time until a deadline on jobs that a change does not need.
type rotation struct {
	history  history
	deadline time.Time
	cores    int
	seed     uint64 // orders the jobs that have never passed
}

// run calls execute with rounds of jobs until no other job fits. It returns the jobs that it has not passed to execute.
// A round that fails is the last one.
func (r rotation) run(jobs []job, execute func([]job) (ok bool)) (left []job) {
	left = slices.Clone(jobs)
	for {
		round := r.nextRound(left)
		if len(round) == 0 {
			return left
		}
		left = without(left, round)
		if !execute(round) {
			return left
		}
	}
}

// nextRound chooses the jobs that have waited longest and together fit into the remaining time. It returns the longest
// job first, so that none is left to run alone at the end.
func (r rotation) nextRound(jobs []job) (round []job) {
	if !r.fits(compileTime) {
		return nil
	}

	shuffled := func(j job) uint32 { return crc32.ChecksumIEEE(fmt.Append(nil, j, r.seed)) }
	queue := slices.SortedFunc(slices.Values(jobs), func(a, b job) int {
		byAge := r.record(a.String()).Ended.Compare(r.record(b.String()).Ended)
		return cmp.Or(byAge, cmp.Compare(shuffled(a), shuffled(b)))
	})

	var cost time.Duration
	for _, j := range queue {
		record := r.record(j.String())
		if r.fits(record.Preparation+record.Elapsed) && r.fits((cost+record.Cost)/time.Duration(r.cores)) {
			cost += record.Cost
			round = append(round, j)
		}
	}

	slices.SortStableFunc(round, func(a, b job) int {
		return cmp.Compare(r.record(b.String()).Elapsed, r.record(a.String()).Elapsed)
	})
	return round
}

// mayStart reports whether a step of a round still fits. The steps before it may have taken longer than expected.
func (r rotation) mayStart(s *step) bool {
	if !s.last {
		return r.fits(compileTime)
	}
	return r.fits(r.record(s.String()).Elapsed)
}

// fits allows for a run that takes a quarter longer than the previous one.
func (r rotation) fits(expected time.Duration) bool {
	return expected+expected/4 < time.Until(r.deadline)
}

func (r rotation) record(name string) jobRecord {
	if record, ok := r.history.Jobs[name]; ok {
		return record
	}
	return unmeasured
}

func without(jobs, others []job) []job {
	return slices.DeleteFunc(slices.Clone(jobs), func(j job) bool { return slices.Contains(others, j) })
}
