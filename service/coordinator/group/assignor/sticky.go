package assignor

import (
	"cmp"
	"container/heap"
	"maps"
	"slices"

	"github.com/balsa-broker/balsa/internal/boolean"
)

// Tasks lists tasks by subtopology ID. Each list is sorted and not empty.
type Tasks map[string][]int32

// TaskAssignment is what one member of a streams group runs.
type TaskAssignment struct{ Active, Standby Tasks }

// Subtopology is a part of a topology. Its tasks are numbered from zero.
type Subtopology struct {
	Tasks    int32
	Stateful bool
}

// TaskMember is one member of a streams group, which is a thread of a process.
type TaskMember struct {
	ID, ProcessID string
	// Current is the member's previous target. It may name tasks that no longer exist.
	Current TaskAssignment
	// Offsets has the sum of the changelog offsets of each task whose state the member has reported, by subtopology ID
	// and task. It lets a restarted process get the tasks that are still on its disk. It may be nil.
	Offsets map[string]map[int32]int64
}

// TaskSpec is the input of Sticky.
type TaskSpec struct {
	Members       []TaskMember
	Subtopologies map[string]Subtopology
	Standbys      int // the wanted number of standbys of each stateful task
}

// Sticky assigns the tasks of a streams group (KIP-1071). The result has an entry for every member, whose maps are not
// nil, and does not depend on the order of the members. Its goals are, by priority:
//
//  1. Every task is active once. A stateful task also has min(Standbys, processes-1) standbys, and no process has two
//     copies of a task.
//  2. The members' numbers of active tasks differ by at most one.
//  3. As few active tasks as possible change their member.
//  4. The members' total numbers of tasks are as even as the active tasks and the first rule allow.
//  5. A task goes to a member, or else a process, that has its state.
//  6. Stateful tasks, the tasks of each subtopology and the standbys of each member's tasks are spread out.
//
// Like Apache Kafka's assignor of the same name, it ignores racks and client tags.
func Sticky(spec TaskSpec) map[string]TaskAssignment {
	p := newTaskProblem(spec)
	if len(p.threads) > 0 {
		p.assignActive()
		p.assignStandbys(min(spec.Standbys, len(p.processes)-1))
	}
	return p.assignment()
}

// taskProblem is a TaskSpec in a deterministic order, with the assignment so far.
type taskProblem struct {
	threads       []*thread // the threads of different processes are interleaved
	processes     []*process
	subtopologies []*subtopology // the stateful ones come first
	tasks         int
	stateful      []*task
	// share is the least number of active tasks of a thread. spare is the number of threads that can still be chosen
	// to get one more.
	share, spare int
}

type subtopology struct {
	id       string
	stateful bool
	tasks    []*task
	free     int // tasks without an active thread, while surplus tasks are released
}

type task struct {
	subtopology *subtopology
	number      int32
	active      *thread
	standbys    []*thread
	states      []localState // best first; empty for a stateless task
}

// localState says that a thread can start a task without restoring all of its state.
type localState struct {
	thread *thread
	origin stateOrigin
	offset int64
}

type stateOrigin int

const (
	wasStandby stateOrigin = iota
	wasActive
	onDisk
)

// thread is a member.
type thread struct {
	TaskMember
	process *process
	rank    int // its index in taskProblem.threads

	active, activeQuota   int
	stateful              int // how many of the active tasks are stateful
	standby, standbyQuota int
}

type process struct {
	threads []*thread
	// waiting has the threads that may have room for a task, in the order of their turns.
	waiting []*thread
}

// next returns the threads that have room in turn, or nil if there is none. A thread without room leaves the queue.
func (p *process) next(hasRoom func(*thread) bool) *thread {
	for len(p.waiting) > 0 {
		th := p.waiting[0]
		p.waiting = p.waiting[1:]
		if hasRoom(th) {
			p.waiting = append(p.waiting, th)
			return th
		}
	}
	return nil
}

// resetTurns puts every thread into the queue of its process.
func (p *taskProblem) resetTurns() {
	for _, proc := range p.processes {
		proc.waiting = slices.Clone(proc.threads)
	}
}

// newTaskProblem orders members and tasks, and keeps the valid part of the current assignment.
func newTaskProblem(spec TaskSpec) *taskProblem {
	p := &taskProblem{}
	p.addThreads(spec.Members)

	// Create the tasks.
	byID := make(map[string][]*task, len(spec.Subtopologies))
	for _, id := range slices.Sorted(maps.Keys(spec.Subtopologies)) {
		s := &subtopology{id: id, stateful: spec.Subtopologies[id].Stateful}
		for n := range spec.Subtopologies[id].Tasks {
			s.tasks = append(s.tasks, &task{subtopology: s, number: n})
		}
		byID[id] = s.tasks
		p.subtopologies = append(p.subtopologies, s)
		p.tasks += len(s.tasks)
		if s.stateful {
			p.stateful = append(p.stateful, s.tasks...)
		}
	}
	slices.SortStableFunc(p.subtopologies, func(a, b *subtopology) int {
		return boolean.Compare(b.stateful, a.stateful)
	})

	// Find each task's owner and the threads that have its state.
	for _, th := range p.threads {
		note := func(id string, n int32, origin stateOrigin) {
			if n < 0 || int(n) >= len(byID[id]) {
				return
			}
			t := byID[id][n]
			if origin == wasActive && t.active == nil {
				t.activate(th)
			}
			if t.subtopology.stateful {
				t.states = append(t.states, localState{th, origin, th.Offsets[id][n]})
			}
		}
		for origin, tasks := range []Tasks{wasStandby: th.Current.Standby, wasActive: th.Current.Active} {
			for id, numbers := range tasks {
				for _, n := range numbers {
					note(id, n, stateOrigin(origin))
				}
			}
		}
		for id, offsets := range th.Offsets {
			for n := range offsets {
				note(id, n, onDisk)
			}
		}
	}
	for _, t := range p.stateful {
		slices.SortStableFunc(t.states, func(a, b localState) int {
			return cmp.Or(cmp.Compare(a.origin, b.origin), cmp.Compare(b.offset, a.offset))
		})
	}
	return p
}

// addThreads groups the members by process. It orders them so that any run of consecutive threads draws on the
// processes in proportion to their sizes. Tasks that are dealt in this order are thereby spread over the processes.
func (p *taskProblem) addThreads(members []TaskMember) {
	for _, m := range members {
		p.threads = append(p.threads, &thread{TaskMember: m})
	}
	slices.SortFunc(p.threads, func(a, b *thread) int {
		return cmp.Or(cmp.Compare(a.ProcessID, b.ProcessID), cmp.Compare(a.ID, b.ID))
	})
	for i, th := range p.threads {
		if i == 0 || th.ProcessID != p.threads[i-1].ProcessID {
			p.processes = append(p.processes, &process{})
		}
		th.process = p.processes[len(p.processes)-1]
		th.rank = len(th.process.threads)
		th.process.threads = append(th.process.threads, th)
	}

	// Until here, a rank is the position within the process.
	slices.SortStableFunc(p.threads, func(a, b *thread) int {
		return compareProgress(a.rank, len(a.process.threads), b.rank, len(b.process.threads))
	})
	for i, th := range p.threads {
		th.rank = i
	}
}

// compareProgress compares the middle of step a of aSteps with the middle of step b of bSteps, as fractions.
func compareProgress(a, aSteps, b, bSteps int) int {
	return cmp.Compare(int64(2*a+1)*int64(bSteps), int64(2*b+1)*int64(aSteps))
}

func (p *taskProblem) assignment() map[string]TaskAssignment {
	out := make(map[string]TaskAssignment, len(p.threads))
	for _, th := range p.threads {
		out[th.ID] = TaskAssignment{Active: Tasks{}, Standby: Tasks{}}
	}
	if len(out) == 0 {
		return out
	}

	for _, s := range p.subtopologies {
		for _, t := range s.tasks {
			active := out[t.active.ID].Active
			active[s.id] = append(active[s.id], t.number)
			for _, th := range t.standbys {
				standby := out[th.ID].Standby
				standby[s.id] = append(standby[s.id], t.number)
			}
		}
	}
	return out
}

// queue is a priority queue of the numbers from zero to a limit. The least one by compare is first.
type queue struct {
	items    []int
	position []int // each number's index in items, or -1
	compare  func(a, b int) int
}

func newQueue(limit int, compare func(a, b int) int) *queue {
	q := &queue{position: make([]int, limit), compare: compare}
	for i := range limit {
		heap.Push(q, i)
	}
	return q
}

// changed restores the order after the priority of i has changed.
func (q *queue) changed(i int) {
	if q.position[i] >= 0 {
		heap.Fix(q, q.position[i])
	}
}

// first drops numbers until the first one is usable, and returns it. It returns -1 if none is left.
func (q *queue) first(usable func(int) bool) int {
	for len(q.items) > 0 {
		if usable(q.items[0]) {
			return q.items[0]
		}
		heap.Pop(q)
	}
	return -1
}

func (q *queue) Len() int { return len(q.items) }

func (q *queue) Less(i, j int) bool {
	return cmp.Or(q.compare(q.items[i], q.items[j]), q.items[i]-q.items[j]) < 0
}

func (q *queue) Swap(i, j int) {
	q.items[i], q.items[j] = q.items[j], q.items[i]
	q.position[q.items[i]] = i
	q.position[q.items[j]] = j
}

func (q *queue) Push(x any) {
	q.position[x.(int)] = len(q.items)
	q.items = append(q.items, x.(int))
}

func (q *queue) Pop() any {
	last := q.items[len(q.items)-1]
	q.items = q.items[:len(q.items)-1]
	q.position[last] = -1
	return last
}
