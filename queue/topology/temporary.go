package topology

import (
	"context"
	"maps"
	"sync"
	"time"

	"github.com/balsa-broker/balsa/cluster"
	"github.com/balsa-broker/balsa/cluster/meta"
)

// A queue that is exclusive or not durable is temporary. Its only replica is on the broker that declared it. The queue
// is deleted when that broker's process ends or, if the queue is exclusive, when its connection closes. After a
// restart, the broker deletes the temporary queues of its previous process. If the broker stays down, the controller
// deletes them once it has marked the broker as down (fenced).

const (
	orphansEvery = time.Second
	// CloseWait bounds how long closing a connection or a consumer waits for the resulting queue deletions. After that
	// time, the deletions continue in the background.
	CloseWait = 5 * time.Second
	// closedFor is how long a closed connection is remembered, because one of its declarations may still be in
	// progress.
	closedFor = 5 * time.Minute
)

// owners tracks the connections that own exclusive queues. Its mutex guards all fields.
type owners struct {
	mu     sync.Mutex
	open   map[string]bool
	closed map[string]time.Time
	queues map[meta.TopicID]string // the owner of each exclusive queue that this broker has not deleted
	lost   func(owner string)      // see OnOwnerLost
}

// OnOwnerLost sets a function to call for a connection whose exclusive queue was deleted by another broker, usually
// because this broker was paused or cut off. The connection must be closed, or its client would wait for messages
// forever.
func (s *Topology) OnOwnerLost(f func(owner string)) {
	s.owners.mu.Lock()
	defer s.owners.mu.Unlock()
	s.owners.lost = f
}

// track records an exclusive queue of this process, so that reportLostOwners notices if it is deleted. The queue must
// already be in this broker's metadata. Other topics are ignored.
func (s *Topology) track(t *meta.Topic) {
	if !t.Temporary() || !t.Queue.Exclusive || t.Queue.Broker != s.Self || t.Queue.Run != s.process {
		return
	}
	s.owners.mu.Lock()
	defer s.owners.mu.Unlock()
	if s.owners.queues == nil {
		s.owners.queues = map[meta.TopicID]string{}
	}
	s.owners.queues[t.ID] = t.Queue.Owner
}

// untrack undoes s.track. It is called before this broker itself deletes a queue.
func (s *Topology) untrack(t *meta.Topic) {
	s.owners.mu.Lock()
	defer s.owners.mu.Unlock()
	delete(s.owners.queues, t.ID)
}

// reportLostOwners reports the connections whose exclusive queues no longer exist.
func (s *Topology) reportLostOwners() {
	o := &s.owners
	var lost []string
	o.mu.Lock()
	// Read the metadata under the lock, so that it is new enough to include every tracked queue that still exists.
	topics, report := s.Node.Image().TopicsByID, o.lost
	for id, owner := range o.queues {
		if topics[id] != nil {
			continue
		}
		delete(o.queues, id)
		if o.open[owner] && report != nil {
			lost = append(lost, owner)
		}
	}
	o.mu.Unlock()
	for _, owner := range lost {
		report(owner)
	}
}

// add records that a connection is about to own an exclusive queue.
func (o *owners) add(owner string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.open == nil {
		o.open, o.closed = map[string]bool{}, map[string]time.Time{}
	}
	o.open[owner] = true
}

// close records that a connection has closed. It returns false if the connection never owned an exclusive queue.
func (o *owners) close(owner string) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	if !o.open[owner] {
		return false
	}
	delete(o.open, owner)
	o.closed[owner] = time.Now()
	return true
}

func (o *owners) isClosed(owner string) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	_, ok := o.closed[owner]
	return ok
}

// prune forgets the connections that closed more than closedFor ago, and reports whether any closed connections remain.
func (o *owners) prune() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	maps.DeleteFunc(o.closed, func(_ string, at time.Time) bool { return time.Since(at) > closedFor })
	return len(o.closed) > 0
}

// placeTemporary assigns a new temporary queue to this process, and sets the replica placement in spec. It ignores
// other queues.
func (s *Topology) placeTemporary(q *meta.Queue, spec *cluster.TopicSpec) {
	if q.Stream || q.Durable && !q.Exclusive {
		return
	}
	q.Broker, q.Run = s.Self, s.process
	if q.Exclusive {
		s.owners.add(q.Owner)
	}
	spec.Configs["flush.policy"] = "replicated" // the queue ends with the process, so nothing is synced
	if img := s.Node.Image(); img.Draining(s.Self) && !img.PlacesOnDrained() {
		spec.ReplicationFactor = 1
		return
	}
	spec.Temporary = true
	spec.Assignment = make(map[int32][]int32, spec.Partitions)
	for p := range spec.Partitions {
		spec.Assignment[p] = []int32{s.Self}
	}
	spec.Partitions, spec.ReplicationFactor = -1, -1
}

// orphaned reports whether the process or connection that owns a temporary queue has ended, as far as this broker
// knows.
func (s *Topology) orphaned(img *meta.Image, t *meta.Topic) bool {
	q := t.Queue
	switch {
	case !t.Temporary():
		return false
	case q.Broker != s.Self:
		return !img.Unfenced(q.Broker)
	}
	return q.Run != s.process || q.Exclusive && s.owners.isClosed(q.Owner)
}

// ConnectionClosed deletes the exclusive queues of a connection. It waits for the deletion for up to CloseWait.
func (s *Topology) ConnectionClosed(owner string) {
	if !s.owners.close(owner) {
		return
	}
	ctx, cancel := context.WithTimeout(s.Ctx, CloseWait)
	defer cancel()
	s.deleteOrphans(ctx, func(q *meta.Queue) bool { return q.Exclusive && q.Owner == owner })
	_ = s.Node.Everywhere(ctx) // the client may reconnect to another broker and declare the queues again
}

// watchOrphans periodically deletes the temporary queues whose process or connection has ended.
func (s *Topology) watchOrphans() {
	var seen *meta.Image
	led := false
	for s.Sleep(orphansEvery) == nil {
		s.reportLostOwners()
		img, leads := s.Node.Image(), s.Node.Controller() == s.Self
		if img == seen && leads == led && !s.owners.prune() {
			continue
		}
		ctx, cancel := context.WithTimeout(s.Ctx, CloseWait)
		if s.deleteOrphans(ctx, func(q *meta.Queue) bool { return q.Broker == s.Self || leads }) {
			seen, led = img, leads
		}
		cancel()
	}
}

// deleteOrphans deletes the orphaned temporary queues that match the predicate. It returns false if a deletion failed.
func (s *Topology) deleteOrphans(ctx context.Context, some func(*meta.Queue) bool) bool {
	img := s.Node.Image()
	var ids []meta.TopicID
	for _, t := range img.Queues {
		if t.Temporary() && some(t.Queue) && s.orphaned(img, t) {
			ids = append(ids, t.ID)
		}
	}
	done := true
	for i, err := range s.Node.DeleteTopics(ctx, ids) {
		if err != nil && s.Node.Image().TopicsByID[ids[i]] != nil {
			s.Log.Debug("Deleting a queue whose owner has gone", "queue", img.TopicsByID[ids[i]].Name, "err", err)
			done = false
		}
	}
	return done
}
