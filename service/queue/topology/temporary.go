package topology

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/balsa-broker/balsa/cluster/admin"
	"github.com/balsa-broker/balsa/cluster/meta"
)

// A queue that is exclusive or not durable is temporary. Its only replica is on the broker that declared it. The queue
// is deleted when that broker's process ends or, if the queue is exclusive, when its connection closes. After a
// restart, the broker deletes the temporary queues of its previous process. If the broker stays down, the controller
// deletes them; see givenUp.

const (
	orphansEvery = time.Second
	// CloseWait bounds how long closing a connection or a consumer waits for the resulting queue deletions. After that
	// time, the deletions continue in the background.
	CloseWait = 5 * time.Second
	// closedFor is how long a closed connection is remembered, because one of its declarations may still be in
	// progress.
	closedFor = 5 * time.Minute
	// longestPause is how long the queues of an absent broker are kept unless its process is known to have ended. Their
	// publishers wait meanwhile. RabbitMQ gives up on a node after about the same time.
	longestPause = time.Minute
)

// owners tracks the connections that own exclusive queues. Its mutex guards all fields.
type owners struct {
	mu sync.Mutex
	// open holds the exclusive queues of each open connection that has declared one.
	open    map[string]map[meta.TopicID]struct{}
	closed  map[string]struct{}
	closing []closedOwner // the keys of closed, oldest first
	queues  map[meta.TopicID]ownedQueue
	fresh   []meta.TopicID     // added to queues since watchOrphans last read the metadata
	lost    func(owner string) // see OnOwnerLost
}

type closedOwner struct {
	owner string
	at    time.Time
}

// ownedQueue is an exclusive queue of this process.
type ownedQueue struct {
	owner    string
	deleting bool // this broker is deleting it
}

func newOwners() owners {
	return owners{
		open: map[string]map[meta.TopicID]struct{}{}, closed: map[string]struct{}{},
		queues: map[meta.TopicID]ownedQueue{},
	}
}

// OnOwnerLost sets a function to call for a connection whose exclusive queue was deleted by another broker, usually
// because this broker was paused or cut off. The connection must be closed, or its client would wait for messages
// forever.
func (s *Topology) OnOwnerLost(f func(owner string)) {
	s.owners.mu.Lock()
	defer s.owners.mu.Unlock()
	s.owners.lost = f
}

// ownsExclusive reports whether t is an exclusive queue of this process.
func (s *Topology) ownsExclusive(t *meta.Topic) bool {
	return t.Temporary() && t.Queue.Exclusive && t.Queue.Broker == s.Self && t.Queue.Run == s.Node.Process()
}

// track records an exclusive queue of this process, so that it is deleted with its connection, and the connection is
// closed if another broker deletes it. The queue must already be in this broker's metadata. Other topics are ignored.
func (s *Topology) track(t *meta.Topic) { s.setDeleting(t, false) }

// untrack is called before this broker itself deletes a queue, which must not close the owner's connection.
func (s *Topology) untrack(t *meta.Topic) { s.setDeleting(t, true) }

func (s *Topology) setDeleting(t *meta.Topic, deleting bool) {
	if !s.ownsExclusive(t) {
		return
	}
	o := &s.owners
	o.mu.Lock()
	defer o.mu.Unlock()
	o.putLocked(t, deleting)
	o.fresh = append(o.fresh, t.ID)
}

func (o *owners) putLocked(t *meta.Topic, deleting bool) {
	o.queues[t.ID] = ownedQueue{t.Queue.Owner, deleting}
	if queues := o.open[t.Queue.Owner]; queues != nil {
		queues[t.ID] = struct{}{}
	}
}

// followOwners brings the table of exclusive queues up to date, and reports the connections that have lost a queue. It
// returns the newest image and its differences from an earlier one.
func (s *Topology) followOwners(seen *meta.Image) (*meta.Image, []meta.TopicChange) {
	o := &s.owners
	lost := map[string]struct{}{}
	forget := func(id meta.TopicID) {
		q, ok := o.queues[id]
		if queues := o.open[q.owner]; ok && queues != nil {
			delete(queues, id)
			if !q.deleting {
				lost[q.owner] = struct{}{}
			}
		}
		delete(o.queues, id)
	}
	o.mu.Lock()
	// Read the metadata under the lock, so that it is new enough to include every tracked queue that still exists.
	img, report := s.Node.Image(), o.lost
	changes := img.TopicChanges(seen)
	for _, c := range changes {
		if _, known := o.queues[c.ID()]; c.New == nil {
			forget(c.ID())
		} else if !known && s.ownsExclusive(c.New) {
			o.putLocked(c.New, false) // its declaration has failed after the commit, or has not returned yet
		}
	}
	for _, id := range o.fresh { // a queue that was created and deleted between the images is not among the changes
		if img.TopicByID(id) == nil {
			forget(id)
		}
	}
	o.fresh = nil
	o.mu.Unlock()
	if report != nil {
		for owner := range lost {
			report(owner)
		}
	}
	return img, changes
}

// add records that a connection is about to own an exclusive queue.
func (o *owners) add(owner string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.open[owner] == nil {
		o.open[owner] = map[meta.TopicID]struct{}{}
	}
}

// close records that a connection has closed, and returns its queues. The result is nil if the connection never
// declared an exclusive queue.
func (o *owners) close(owner string) map[meta.TopicID]struct{} {
	o.mu.Lock()
	defer o.mu.Unlock()
	queues := o.open[owner]
	if queues != nil {
		delete(o.open, owner)
		o.closed[owner] = struct{}{}
		o.closing = append(o.closing, closedOwner{owner, time.Now()})
	}
	return queues
}

func (o *owners) isClosed(owner string) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	_, ok := o.closed[owner]
	return ok
}

// prune forgets the connections that closed more than closedFor ago.
func (o *owners) prune() {
	o.mu.Lock()
	defer o.mu.Unlock()
	for len(o.closing) > 0 && time.Since(o.closing[0].at) > closedFor {
		delete(o.closed, o.closing[0].owner)
		o.closing = o.closing[1:]
	}
}

// placeTemporary assigns a new temporary queue to this process, and sets the replica placement in spec. It ignores
// other queues.
func (s *Topology) placeTemporary(q *meta.Queue, spec *admin.TopicSpec) {
	if q.Stream || q.Durable && !q.Exclusive {
		return
	}
	q.Broker, q.Run = s.Self, s.Node.Process()
	q.InMemory = true
	if q.Exclusive {
		s.owners.add(q.Owner)
	}
	spec.Configs["flush.policy"] = "replicated" // the queue ends with the process, so nothing is synced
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
		return s.givenUp(img, q.Broker)
	}
	return q.Run != s.Node.Process() || q.Exclusive && s.owners.isClosed(q.Owner)
}

// ConnectionClosed deletes the exclusive queues of a connection with one command. It waits for the deletion for up to
// CloseWait.
func (s *Topology) ConnectionClosed(owner string) {
	queues := s.owners.close(owner)
	if queues == nil {
		return
	}
	ctx, cancel := context.WithTimeout(s.Ctx, CloseWait)
	defer cancel()
	var ids []meta.TopicID
	img := s.Node.Image()
	for id := range queues {
		if img.TopicByID(id) != nil {
			ids = append(ids, id)
		}
	}
	s.deleteOrphans(ctx, ids)
	_ = s.Node.Lease.Everywhere(ctx) // the client may reconnect to another broker and declare the queues again
}

// watchOrphans periodically deletes the temporary queues whose process or connection has ended. It checks only the new
// queues, unless the brokers or the controller have changed, or a deletion has failed.
func (s *Topology) watchOrphans() {
	var seen *meta.Image
	var gone []int32 // the brokers that were given up at the last check
	led := false
	for s.Sleep(orphansEvery) == nil {
		s.owners.prune()
		img, changes := s.followOwners(seen)
		leads := s.Node.Controller() == s.Self
		goneNow := slices.Sorted(maps.Keys(img.Brokers))
		goneNow = slices.DeleteFunc(goneNow, func(id int32) bool { return !s.givenUp(img, id) })
		var ids []meta.TopicID
		check := func(t *meta.Topic) {
			if t.Temporary() && (t.Queue.Broker == s.Self || leads) && s.orphaned(img, t) {
				ids = append(ids, t.ID)
			}
		}
		brokersChanged := seen == nil || !slices.Equal(goneNow, gone) || !maps.Equal(img.Brokers, seen.Brokers)
		if s.orphansLeft.Swap(false) || brokersChanged || leads != led {
			for t := range img.TemporaryQueues() {
				check(t)
			}
		} else {
			for _, c := range changes {
				check(c.New)
			}
		}
		seen, led = img, leads
		gone = goneNow
		ctx, cancel := context.WithTimeout(s.Ctx, CloseWait)
		s.deleteOrphans(ctx, ids)
		cancel()
	}
}

// deleteOrphans deletes orphaned temporary queues. After a failure, watchOrphans tries again.
func (s *Topology) deleteOrphans(ctx context.Context, ids []meta.TopicID) {
	if len(ids) == 0 {
		return
	}
	img := s.Node.Image()
	if err := s.Node.Admin.DeleteTogether(ctx, ids); err != nil {
		s.Log.Debug("Deleting queues whose owner has gone", "queues", len(ids), "err", err)
		s.orphansLeft.Store(true)
		return
	}
	s.logEnded(img, ids)
}

// logEnded names the deleted queues that other clients may still expect. An exclusive queue ends with its only client.
func (s *Topology) logEnded(before *meta.Image, ids []meta.TopicID) {
	const mostNamed = 10
	var names []string
	for _, id := range ids {
		if t := before.TopicByID(id); t != nil && !t.Queue.Exclusive {
			names = append(names, t.Name)
		}
	}
	if len(names) > 0 {
		s.Log.Warn("Queues that are not durable were deleted with any messages, because their broker has stopped",
			"queues", len(names), "names", names[:min(len(names), mostNamed)])
	}
}

// givenUp reports whether the temporary queues of another broker count as lost. Until then the broker may only be
// paused or cut off, and still have their messages. Only the controller knows for how long it has been absent.
func (s *Topology) givenUp(img *meta.Image, broker int32) bool {
	if img.Unfenced(broker) {
		return false
	}
	ended := img.Brokers[broker] == nil || s.Node.Broker(broker).Ended() || s.Node.HasLeft(broker)
	return ended || s.Node.AbsentFor(broker, longestPause)
}
