package assignor

import (
	"cmp"
	"slices"

	"github.com/balsa-broker/balsa/internal/boolean"
)

func (t *task) activate(th *thread) {
	t.active = th
	th.active++
	th.stateful += boolean.Number[int](t.subtopology.stateful)
}

func (t *task) release() {
	t.active.active--
	t.active.stateful -= boolean.Number[int](t.subtopology.stateful)
	t.active = nil
	t.subtopology.free++
}

// assignActive gives every task an active thread.
func (p *taskProblem) assignActive() {
	// Threads that already have more than the share get the larger quotas, because each such quota saves a move.
	p.share = p.tasks / len(p.threads)
	p.spare = p.tasks % len(p.threads)
	for _, th := range p.threads {
		th.activeQuota = p.share
		if th.active > p.share && p.spare > 0 {
			th.activeQuota++
			p.spare--
		}
	}
	p.releaseSurplus()

	// A standby takes over whenever it has room. Other state attracts a task only up to a thread's share of the
	// stateful tasks, or a new thread would get all those that its process releases.
	statefulShare := (len(p.stateful) + len(p.threads) - 1) / len(p.threads)
	p.followState(wasStandby, p.hasRoom)
	p.followState(onDisk, func(th *thread) bool { return p.hasRoom(th) && th.stateful < statefulShare })

	p.dealActive()
}

// hasRoom reports whether a thread can get another active task.
func (p *taskProblem) hasRoom(th *thread) bool {
	return th.active < th.activeQuota || (th.active == p.share && p.spare > 0)
}

// give makes a free task active on a thread that has room.
func (p *taskProblem) give(t *task, th *thread) {
	if th.active == th.activeQuota {
		th.activeQuota++
		p.spare--
	}
	t.activate(th)
}

// surplus chooses the tasks that threads above their quota release. It aims to leave such a thread with as many tasks
// of each kind as each receiver will get.
type surplus struct {
	receivers int               // the number of threads with room
	receiving map[*process]bool // their processes
	free      [2]int            // the numbers of free stateless and stateful tasks
}

// releaseSurplus frees the tasks that exceed their threads' quotas.
func (p *taskProblem) releaseSurplus() {
	s := surplus{receiving: map[*process]bool{}}
	for _, th := range p.threads {
		if p.hasRoom(th) {
			s.receivers++
			s.receiving[th.process] = true
		}
	}

	owned := make([][]*task, len(p.threads))
	for _, sub := range p.subtopologies {
		for _, t := range sub.tasks {
			if t.active == nil {
				sub.free++
				s.free[boolean.Number[int](sub.stateful)]++
			} else {
				owned[t.active.rank] = append(owned[t.active.rank], t)
			}
		}
	}

	for _, th := range p.threads {
		if th.active <= th.activeQuota {
			continue
		}
		// The stateful tasks are first in owned.
		kinds := [2][]*task{s.order(owned[th.rank][th.stateful:]), s.order(owned[th.rank][:th.stateful])}
		for th.active > th.activeQuota {
			kind := boolean.Number[int](s.excess(len(kinds[1]), s.free[1]) > s.excess(len(kinds[0]), s.free[0]))
			if len(kinds[kind]) == 0 {
				kind = 1 - kind
			}
			kinds[kind][0].release()
			kinds[kind] = kinds[kind][1:]
			s.free[kind]++
		}
	}
}

// excess grows with the difference between a thread's number of some tasks and a receiver's share of the free ones.
func (s *surplus) excess(owned, free int) int { return owned*s.receivers - free }

// order sorts one thread's tasks, which are grouped by subtopology, in the order in which to release them.
func (s *surplus) order(tasks []*task) []*task {
	// Within a subtopology, begin with the tasks whose state a receiver has.
	cold := make(map[*task]int, len(tasks))
	owned := map[*subtopology]int{}
	for _, t := range tasks {
		warm := slices.ContainsFunc(t.states, func(l localState) bool { return s.receiving[l.thread.process] })
		cold[t] = boolean.Number[int](!warm)
		owned[t.subtopology]++
	}
	slices.SortStableFunc(tasks, func(a, b *task) int { return cold[a] - cold[b] })

	// Rate each task by the excess of its subtopology when its turn comes.
	excess := make(map[*task]int, len(tasks))
	released := map[*subtopology]int{}
	for _, t := range tasks {
		sub := t.subtopology
		excess[t] = s.excess(owned[sub]-released[sub], sub.free+released[sub])
		released[sub]++
	}
	slices.SortStableFunc(tasks, func(a, b *task) int { return excess[b] - excess[a] })
	return tasks
}

// followState gives free tasks to the threads that have their state, and then to other threads of the same processes.
// It considers the origins up to worst.
func (p *taskProblem) followState(worst stateOrigin, hasRoom func(*thread) bool) {
	p.resetTurns()
	for _, siblings := range []bool{false, true} {
		for _, t := range p.stateful {
			for _, state := range t.states {
				if t.active != nil || state.origin > worst {
					break
				}
				th := state.thread
				if siblings {
					th = th.process.next(hasRoom)
				}
				if th != nil && hasRoom(th) {
					p.give(t, th)
				}
			}
		}
	}
}

// dealActive gives each free task to the thread with room that has the fewest tasks of its subtopology.
func (p *taskProblem) dealActive() {
	var q *queue
	same := make([]int, len(p.threads)) // each thread's tasks of the current subtopology
	count := func(th *thread, n int) {
		same[th.rank] += n
		q.changed(th.rank)
	}

	for i, s := range p.subtopologies {
		// Ties are decided by the number of stateful tasks while those are dealt, and then by all tasks.
		if i == 0 || s.stateful != p.subtopologies[i-1].stateful {
			q = newQueue(len(p.threads), func(a, b int) int {
				x, y := p.threads[a], p.threads[b]
				stateful := boolean.Number[int](s.stateful) * (x.stateful - y.stateful)
				return cmp.Or(same[a]-same[b], stateful, x.active-y.active)
			})
		}
		if !slices.ContainsFunc(s.tasks, func(t *task) bool { return t.active == nil }) {
			continue
		}

		for _, t := range s.tasks {
			if t.active != nil {
				count(t.active, 1)
			}
		}
		for _, t := range s.tasks {
			if t.active == nil {
				p.give(t, p.threads[q.first(func(i int) bool { return p.hasRoom(p.threads[i]) })])
				count(t.active, 1)
			}
		}
		for _, t := range s.tasks {
			count(t.active, -1)
		}
	}
}
