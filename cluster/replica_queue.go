package cluster

import "sync"

// replicaQueue holds the replicas that wait for one goroutine, each at most once, in their order of arrival.
type replicaQueue struct {
	pending chan struct{} // signalled after each add

	mu     sync.Mutex // guards the fields below
	order  []*replica
	queued replicaSet
}

func newReplicaQueue() *replicaQueue {
	return &replicaQueue{pending: make(chan struct{}, 1), queued: replicaSet{}}
}

// add does not block.
func (q *replicaQueue) add(r *replica) {
	q.mu.Lock()
	if _, ok := q.queued[r]; !ok {
		q.queued[r] = struct{}{}
		q.order = append(q.order, r)
	}
	q.mu.Unlock()
	signal(q.pending)
}

// take empties the queue.
func (q *replicaQueue) take() []*replica {
	q.mu.Lock()
	defer q.mu.Unlock()
	order := q.order
	q.order, q.queued = nil, replicaSet{}
	return order
}
