package topology

import (
	"context"
	"maps"
	"sync"
	"time"

	"github.com/balsa-broker/balsa/cluster"
	"github.com/balsa-broker/balsa/cluster/meta"
)

// A queue that is exclusive or not durable belongs to the broker on which it was declared: its only replica is there. It is deleted when the
// process of that broker ends, and an exclusive one with its connection. Whoever finds such an orphan deletes it: the broker itself when it
// is back, otherwise the controller once the broker is fenced.

const (
	orphansEvery = time.Second
	// CloseWait bounds how long the end of a connection waits for its queues to go. Afterwards they go in the background.
	CloseWait = 5 * time.Second
	// closedFor is how long a closed connection is remembered: a declaration may have been under way.
	closedFor = 5 * time.Minute
)

// owners are the connections to which exclusive queues belong.
type owners struct {
	mu     sync.Mutex
	open   map[string]bool
	closed map[string]time.Time
	queues map[meta.TopicID]string // the owners of the exclusive queues that this broker has not deleted itself
	lost   func(owner string)      // see OnOwnerLost
}

// OnOwnerLost sets a function that is called for a connection whose exclusive queue was deleted by another broker, usually because this one was
// paused or cut off. The connection must be closed: its client would wait for messages for ever.
func (s *Topology) OnOwnerLost(f func(owner string)) {
	s.owners.mu.Lock()
	defer s.owners.mu.Unlock()
	s.owners.lost = f
}

// track begins to watch an exclusive queue of this process, which the image must have had already. It ignores other topics.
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

// untrack is called before this broker deletes a queue.
func (s *Topology) untrack(t *meta.Topic) {
	s.owners.mu.Lock()
	defer s.owners.mu.Unlock()
	delete(s.owners.queues, t.ID)
}

// reportLostOwners reports the connections whose exclusive queues are gone.
func (s *Topology) reportLostOwners() {
	o := &s.owners
	var lost []string
	o.mu.Lock()
	topics, report := s.Node.Image().TopicsByID, o.lost // read under the lock, so it is as new as all that is tracked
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

// add notes that a connection is to have an exclusive queue.
func (o *owners) add(owner string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.open == nil {
		o.open, o.closed = map[string]bool{}, map[string]time.Time{}
	}
	o.open[owner] = true
}

// close notes that a connection has ended. It returns false if that had no exclusive queue.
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

// prune drops those that were closed long ago, and says whether there are others.
func (o *owners) prune() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	maps.DeleteFunc(o.closed, func(_ string, at time.Time) bool { return time.Since(at) > closedFor })
	return len(o.closed) > 0
}

// placeTemporary makes a new queue belong to this broker, and returns where its replicas go.
func (s *Topology) placeTemporary(q *meta.Queue, spec *cluster.TopicSpec) {
	if q.Stream || q.Durable && !q.Exclusive {
		return
	}
	q.Broker, q.Run = s.Self, s.process
	if q.Exclusive {
		s.owners.add(q.Owner)
	}
	spec.Configs["flush.policy"] = "replicated" // it goes with the process: nothing has to be durable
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

// orphaned says whether the broker or the connection to which a queue belongs is gone, as far as this broker knows.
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

// ConnectionClosed deletes the exclusive queues of a connection. It waits until they are gone, but not for long.
func (s *Topology) ConnectionClosed(owner string) {
	if !s.owners.close(owner) {
		return
	}
	ctx, cancel := context.WithTimeout(s.Ctx, CloseWait)
	defer cancel()
	s.deleteOrphans(ctx, func(q *meta.Queue) bool { return q.Exclusive && q.Owner == owner })
	_ = s.Node.Everywhere(ctx) // the client may connect to another broker, and declare them again
}

// watchOrphans deletes queues whose broker or connection has gone.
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

// deleteOrphans deletes some of the orphaned queues. It returns false if not all could be deleted.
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
