package assignor

import (
	"cmp"
	"container/heap"
	"math/rand/v2"
	"slices"

	"github.com/balsa-broker/balsa/internal/boolean"
)

// on reports whether a process has a copy of the task.
func (t *task) on(proc *process) bool {
	there := func(th *thread) bool { return th.process == proc }
	return there(t.active) || slices.ContainsFunc(t.standbys, there)
}

func (t *task) addStandby(th *thread) {
	t.standbys = append(t.standbys, th)
	th.standby++
}

func (th *thread) hasStandbyRoom() bool { return th.standby < th.standbyQuota }

// assignStandbys gives every stateful task the number of standbys, which is less than the number of processes.
func (p *taskProblem) assignStandbys(standbys int) {
	if standbys <= 0 {
		return
	}

	// A fixed shuffle keeps regular topologies from putting all standbys of a subtopology on the same threads.
	rand.New(rand.NewPCG(1, 1)).Shuffle(len(p.stateful), func(i, j int) {
		p.stateful[i], p.stateful[j] = p.stateful[j], p.stateful[i]
	})

	p.setStandbyQuotas(standbys)
	p.keepStandbys(standbys)
	p.dealStandbys(standbys)
	p.swapStandbys(standbys)
}

// setStandbyQuotas counts each standby for the thread with the fewest tasks. The only limit is that a process cannot
// have more copies than there are stateful tasks: swapStandbys shows that all such quotas can be met.
func (p *taskProblem) setStandbyQuotas(standbys int) {
	copies := make(map[*process]int, len(p.processes))
	keepable := make([]int, len(p.threads))
	for _, t := range p.stateful {
		copies[t.active.process]++
		for _, state := range t.states {
			if state.origin != onDisk && state.thread.process != t.active.process {
				keepable[state.thread.rank]++
			}
		}
	}

	// Among equally loaded threads, prefer one that would otherwise lose state.
	q := newQueue(len(p.threads), func(a, b int) int {
		x, y := p.threads[a], p.threads[b]
		return cmp.Or((x.active+x.standbyQuota)-(y.active+y.standbyQuota),
			boolean.Number[int](x.standbyQuota >= keepable[a])-boolean.Number[int](y.standbyQuota >= keepable[b]))
	})
	for range standbys * len(p.stateful) {
		th := p.threads[q.first(func(i int) bool { return copies[p.threads[i].process] < len(p.stateful) })]
		th.standbyQuota++
		copies[th.process]++
		q.changed(th.rank)
	}
}

// keepStandbys puts standbys on the threads that have their state, and then on other threads of the same processes.
func (p *taskProblem) keepStandbys(standbys int) {
	p.resetTurns()
	for _, siblings := range []bool{false, true} {
		// A round adds one standby to each task, so that the standbys that must move belong to different tasks.
		for round := range standbys {
			for _, t := range p.stateful {
				for _, state := range t.states {
					if len(t.standbys) > round {
						break
					}
					th := state.thread
					if t.on(th.process) {
						continue
					}
					if siblings {
						th = th.process.next((*thread).hasStandbyRoom)
					}
					if th != nil && th.hasStandbyRoom() {
						t.addStandby(th)
					}
				}
			}
		}
	}
}

// dealStandbys deals the missing standbys to the processes in proportion to their room. Afterwards a task lacks a
// standby only if every process with room has a copy of it.
func (p *taskProblem) dealStandbys(standbys int) {
	room := make([]int, len(p.processes))
	dealt := make([]int, len(p.processes))
	for i, proc := range p.processes {
		for _, th := range proc.threads {
			room[i] += th.standbyQuota - th.standby
		}
	}
	q := newQueue(len(p.processes), func(a, b int) int { return compareProgress(dealt[a], room[a], dealt[b], room[b]) })

	// Dealing one thread's tasks in a row spreads their standbys. If the thread fails, many others can then take over
	// without exceeding their quotas.
	tasks := slices.Clone(p.stateful)
	slices.SortStableFunc(tasks, func(a, b *task) int { return a.active.rank - b.active.rank })
	var visited []int
	for _, t := range tasks {
		for len(t.standbys) < standbys {
			i := q.first(func(i int) bool { return dealt[i] < room[i] })
			if i < 0 {
				break
			}
			heap.Pop(q)
			visited = append(visited, i)
			if !t.on(p.processes[i]) {
				t.addStandby(p.processes[i].next((*thread).hasStandbyRoom))
				dealt[i]++
			}
		}
		for _, i := range visited {
			heap.Push(q, i)
		}
		visited = visited[:0]
	}
}

// swapStandbys places the standbys that dealStandbys could not. A process with room takes over the standby of another
// task, and the thread that had that standby gets the missing one.
//
// Such a swap always exists. Because of its quota, the process lacks some task. That task has all its standbys, since
// the process has a copy of every task that does not. Fewer other processes than that have a copy of the incomplete
// task, so one of those standbys is on a process without a copy.
func (p *taskProblem) swapStandbys(standbys int) {
	incomplete := slices.DeleteFunc(slices.Clone(p.stateful), func(t *task) bool { return len(t.standbys) == standbys })
	for _, proc := range p.processes {
		others := p.stateful
		for th := proc.next((*thread).hasStandbyRoom); th != nil; th = proc.next((*thread).hasStandbyRoom) {
			for others[0].on(proc) {
				others = others[1:]
			}
			t, other := incomplete[0], others[0]

			i := slices.IndexFunc(other.standbys, func(holder *thread) bool { return !t.on(holder.process) })
			t.standbys = append(t.standbys, other.standbys[i])
			other.standbys[i] = th
			th.standby++

			if len(t.standbys) == standbys {
				incomplete = incomplete[1:]
			}
		}
	}
}
