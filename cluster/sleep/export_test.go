package sleep

import (
	"slices"
	"time"

	"github.com/balsa-broker/balsa/cluster/replica"
)

// This file lets the tests of package sleep_test, which run whole nodes, reach the queues of the starter.

// WithBacklog runs f while more wakes wait for clients than may run, and none is dispatched.
func (s *Sleeper) WithBacklog(f func()) {
	st := &s.starts
	st.mu.Lock()
	window := st.window
	st.window = electionWindow{}
	st.queues[startForClient] = slices.Repeat([]*replica.Local{{}}, st.maxElections+1)
	st.mu.Unlock()

	f()

	st.mu.Lock()
	defer st.mu.Unlock()
	st.window = window
	st.queues[startForClient] = nil
}

// Yields reports whether a leader that has been idle for long enough yields to a backlog.
func (s *Sleeper) Yields() bool { return s.starts.yieldToBacklog(time.Now().Add(backlogIdle)) > 0 }

func (s *Sleeper) SetMaxElections(n int) {
	s.starts.mu.Lock()
	defer s.starts.mu.Unlock()
	s.starts.maxElections = n
}

// MarkQueued makes a replica look as if it waited for a wake in the background.
func (s *Sleeper) MarkQueued(r *replica.Local) {
	s.starts.mu.Lock()
	defer s.starts.mu.Unlock()
	s.starts.wanted[r] = 1 << startInBackground
}

func (s *Sleeper) Queued(r *replica.Local) bool {
	s.starts.mu.Lock()
	defer s.starts.mu.Unlock()
	return s.starts.wanted[r] != 0
}

// WindowLimits returns the smallest and the largest number of concurrent elections.
func (s *Sleeper) WindowLimits() []int { return []int{minElections, s.starts.maxElections} }

// AdmitsBackground reports whether an idle starter with the given window and running elections starts background work.
func (s *Sleeper) AdmitsBackground(window, forClients, inBackground int) bool {
	var st starter
	st.init(s, 0, 0)
	st.window.size = float64(window)
	st.running[startForClient] = forClients
	st.running[startInBackground] = inBackground
	return st.hasRoomLocked(startInBackground)
}
