package share

import (
	"context"
	"encoding/binary"
	"maps"
	"reflect"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/wire"
	"github.com/balsa-broker/balsa/internal/binfields"
	"github.com/balsa-broker/balsa/internal/work"
)

// With share.acquire.mode=record_limit, the Java client fetches from one broker at a time: once for each of its
// partitions, in turn. A long poll at an idle broker would delay the records that are ready at the others. So when such
// a fetch starts to wait, its broker asks the other brokers to watch the member's sessions, and ends the fetch when one
// of them reports a ready record.
//
// Both calls have the same payload, and return at once with an empty answer:
//
//	length and name of the group, length and ID of the member, a number (unsigned varint)
//	KindShareWant: the number is how long to watch, in milliseconds
//	KindShareWake: the number is the sender's count of visits, see Session.Visited

const (
	// maxWatch limits how long a session is watched for one fetch.
	maxWatch = 5 * time.Minute
	// maxExtraRedirects limits how many times serveWake doubles its delay. After that, fetches are no longer ended
	// early.
	maxExtraRedirects = 9
)

type memberKey struct{ group, member string }

// rotation is the state of a session whose client may fetch from one broker at a time. It is guarded by Session.mu.
type rotation struct {
	member     string              // empty until Announce
	partitions []meta.PartitionKey // the slice is replaced on a change, never modified in place
	visits     uint64

	// These fields are used while a fetch waits on this broker.
	waiting chan struct{} // closed to end the waiting fetch; nil if there is none
	// ending is the value of r.waiting for the last fetch that serveWake has ended or is about to end.
	ending    chan struct{}
	redirects map[int32]redirects // by the ID of the broker that reported ready records

	// These fields are used while a fetch waits on another broker.
	watchers map[int32]time.Time // the brokers to notify of ready records, each with its deadline
	watching bool                // the goroutine Session.watch is running
	poke     chan struct{}       // tells Session.watch that the session has changed; constant after Announce
}

// redirects counts the fetches on this broker that were ended early since the member last fetched from the broker that
// has ready records.
type redirects struct {
	visits uint64
	count  int
}

func (r *rotation) changed() {
	work.Signal(r.poke)
}

// Announce lets other brokers ask whether records are ready for the session's member in the given partitions. The
// caller must not modify the slice afterwards.
func (c *Session) Announce(member string, partitions []meta.PartitionKey) {
	c.mu.Lock()
	defer c.mu.Unlock()
	r := &c.rotation
	r.partitions = partitions
	if r.member == "" && !c.closed {
		r.member, r.poke = member, make(chan struct{}, 1)
		r.redirects, r.watchers = map[int32]redirects{}, map[int32]time.Time{}
		c.s.announced.Store(memberKey{c.group, member}, c)
		// A fetch on another broker may have started waiting before this session existed.
		for _, node := range c.s.peers() {
			c.addWatcher(node, time.Second)
		}
	}
	r.changed()
}

// Visited records a fetch that acquired records, or found that none were ready.
func (c *Session) Visited() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.rotation.visits++
}

// ReadyElsewhere returns a channel that is closed if the member could acquire a record at another broker within the
// given time. The caller must call stop() when the fetch ends. Announce must have been called.
func (c *Session) ReadyElsewhere(within time.Duration) (ready <-chan struct{}, stop func()) {
	waiting := make(chan struct{})
	c.mu.Lock()
	defer c.mu.Unlock()
	c.rotation.waiting = waiting
	for _, node := range c.s.peers() {
		c.tell(node, wire.KindShareWant, uint64(max(within.Milliseconds(), 0)))
	}
	return waiting, func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		if c.rotation.waiting == waiting {
			c.rotation.waiting = nil
		}
	}
}

// peers returns the other brokers.
func (s *Service) peers() (nodes []int32) {
	img := s.node.Image()
	for node := range img.Brokers {
		if node != s.node.Self() {
			nodes = append(nodes, node)
		}
	}
	return nodes
}

// tell sends KindShareWant or KindShareWake to a broker in the background. c.mu must be held.
func (c *Session) tell(node int32, kind wire.Kind, number uint64) {
	payload := binary.AppendUvarint(appendString(appendString(nil, c.group), c.rotation.member), number)
	c.s.tasks.Go(func() {
		ctx, cancel := context.WithTimeout(c.s.ctx, askTimeout)
		defer cancel()
		_, _ = c.s.node.Call(ctx, node, kind, payload) // if the call is lost, the fetch waits for its full time
	})
}

// serveSession returns a handler for KindShareWant or KindShareWake. If the member has a session, the handler calls f
// with the session's lock held.
func (s *Service) serveSession(f func(c *Session, from int32, number uint64)) func(context.Context, int32, []byte) ([]byte, error) {
	return func(_ context.Context, from int32, payload []byte) ([]byte, error) {
		r := &binfields.Reader{Rest: payload}
		key := memberKey{group: readString(r), member: readString(r)}
		number := r.Uvarint()
		if r.Bad || len(r.Rest) > 0 {
			return nil, wire.ErrMalformed
		}
		if found, ok := s.announced.Load(key); ok {
			c := found.(*Session)
			c.mu.Lock()
			defer c.mu.Unlock()
			f(c, from, number)
		}
		return nil, nil
	}
}

func (c *Session) serveWant(from int32, millis uint64) {
	c.addWatcher(from, time.Duration(min(millis, uint64(maxWatch.Milliseconds())))*time.Millisecond)
}

// serveWake ends the waiting fetch, because another broker has ready records.
//
// A client that fetches its partitions in turn moves on to that broker after one fetch for each partition of this
// session. It may need a few more fetches while it has acknowledgements in flight to that broker. These extra fetches
// are ended after a delay that doubles each time. Without the delay, a client that never moves on, for example because
// it has paused the other partitions, would send empty fetches in a tight loop.
func (c *Session) serveWake(from int32, visits uint64) {
	r := &c.rotation
	waiting := r.waiting
	if waiting == nil || waiting == r.ending { // several notifications may arrive for one fetch; count it only once
		return
	}
	used := r.redirects[from]
	if used.visits != visits {
		used = redirects{visits: visits}
	}
	extra := used.count - len(r.partitions)
	if extra > maxExtraRedirects {
		return
	}
	used.count++
	r.redirects[from], r.ending = used, waiting
	var delay time.Duration
	if extra >= 0 {
		delay = time.Millisecond << extra
	}
	time.AfterFunc(delay, func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		if r.waiting == waiting {
			close(waiting)
			r.waiting = nil
		}
	})
}

// addWatcher arranges to notify a broker, once, if a record becomes ready within the given time. c.mu must be held.
func (c *Session) addWatcher(node int32, within time.Duration) {
	r := &c.rotation
	if until := time.Now().Add(within); until.After(r.watchers[node]) {
		r.watchers[node] = until
	}
	r.changed()
	if !r.watching {
		r.watching = c.s.tasks.Go(c.watch)
	}
}

// watch runs while other brokers wait for a notification about this session, and notifies them when a record is ready.
func (c *Session) watch() {
	r := &c.rotation
	timer := time.NewTimer(maxWatch)
	defer timer.Stop()
	for {
		c.mu.Lock()
		now := time.Now()
		maps.DeleteFunc(r.watchers, func(_ int32, until time.Time) bool { return !until.After(now) })
		if len(r.watchers) == 0 || c.closed || c.s.ctx.Err() != nil {
			r.watching = false
			c.mu.Unlock()
			return
		}
		for _, until := range r.watchers {
			timer.Reset(until.Sub(now)) // any deadline will do: the next iteration handles the others
			break
		}
		partitions := r.partitions
		c.mu.Unlock()

		ready, changes := c.anyReady(partitions)
		if !ready {
			reflect.Select(append(changes, receiveFrom(r.poke), receiveFrom(timer.C), receiveFrom(c.s.ctx.Done())))
			continue
		}
		c.mu.Lock()
		for node := range r.watchers {
			c.tell(node, wire.KindShareWake, r.visits)
		}
		clear(r.watchers)
		c.mu.Unlock()
	}
}

// anyReady reports whether a fetch may find a record. If not, it also returns select cases for the events that may make
// a record ready.
func (c *Session) anyReady(partitions []meta.PartitionKey) (bool, []reflect.SelectCase) {
	var changes []reflect.SelectCase
	for _, key := range partitions {
		from := c.source(key)
		if from == nil {
			if _, err := c.s.lead(key); err == nil {
				return true, nil // the partition is not open yet, so only a fetch can tell
			}
			continue
		}
		ready, changed := from.ready(c)
		if ready {
			return true, nil
		}
		changes = append(changes, receiveFrom(changed[0]), receiveFrom(changed[1]))
	}
	return false, changes
}

func receiveFrom[T any](ch <-chan T) reflect.SelectCase {
	return reflect.SelectCase{Dir: reflect.SelectRecv, Chan: reflect.ValueOf(ch)}
}

func (b *sharePartition) ready(c *Session) (bool, [2]<-chan struct{}) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.ledger == nil {
		return true, [2]<-chan struct{}{} // a fetch has to open the partition again
	}
	// Get the channels before reading the end offset, so that no record is missed.
	changed := [2]<-chan struct{}{b.l.log.Changed(), b.changes()}
	set := c.s.settings(c.group)
	a := acquisition{b: b, holder: c, set: set}
	a.batches.End = b.end(set)
	_, found := a.candidate(0)
	return found, changed
}

func (st *queueBridge) ready(*Session) (bool, [2]<-chan struct{}) {
	st.mu.Lock()
	defer st.mu.Unlock()
	changed := [2]<-chan struct{}{st.changes()}
	if len(st.waiting) == 0 {
		st.waiting = st.taker.Take(1)
	}
	return len(st.waiting) > 0, changed
}
