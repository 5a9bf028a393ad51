package main

import (
	"errors"
	"slices"
)

// A lane is a group of steps that share a limit on their total load.
type lane int

const (
	// timed is for tests with real timeouts, which fail if they get too little CPU time. The steps of the other lanes
	// run at a low priority, so that they mostly use the CPU time that these tests leave.
	timed lane = iota
	// compiling runs one step at a time, because concurrent builds would each compile their common dependencies.
	compiling
	// computing is for steps whose result does not depend on their speed, such as linters and simulations.
	computing
	lanes
)

// niceness is the priority of the lanes other than timed. The simulation has one thread, and would be left to run alone
// at the end if it had no advantage over the compiler.
var niceness = [lanes]string{compiling: "15", computing: "5"}

// core is the load of a step that keeps one core busy.
const core = 100

func capacities(cores int) [lanes]int {
	return [lanes]int{timed: cores * core, compiling: core, computing: cores * core}
}

// errNotRun is the result of a step that depends on a failed one.
var errNotRun = errors.New("not run, because an earlier step failed")

// schedule calls run concurrently for the steps, and then calls ended in the calling goroutine. A step starts when the
// step that it depends on has passed and its lane has room; earlier steps go first. A step whose load exceeds the
// capacity runs alone in its lane, and one that needs the whole machine waits until all lanes are idle. A step must be
// listed after the one that it depends on.
func schedule(steps []*step, capacity [lanes]int, run, ended func(*step)) {
	var load [lanes]int
	running, taken := 0, false // taken: the running step needs the whole machine
	waiting := slices.Clone(steps)
	done := map[*step]bool{nil: true}
	results := make(chan *step)
	for range steps {
		waiting = slices.DeleteFunc(waiting, func(s *step) bool {
			if !done[s.after] || (load[s.lane] > 0 && load[s.lane]+s.load > capacity[s.lane]) {
				return false
			}
			if taken || (s.alone && running > 0) {
				return false
			}
			running++
			taken = s.alone
			load[s.lane] += s.load
			go func() {
				switch {
				case s.after == nil || s.after.err == nil:
					run(s)
				case errors.Is(s.after.err, errDeferred):
					s.err = errDeferred
				default:
					s.err = errNotRun
				}
				results <- s
			}()
			return true
		})
		s := <-results
		running--
		taken = false
		load[s.lane] -= s.load
		done[s] = true
		ended(s)
	}
}
