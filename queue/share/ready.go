package share

import (
	"context"
	"encoding/binary"
	"maps"
	"reflect"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/wire"
	"github.com/balsa-broker/balsa/internal/fields"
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
	// maxExtraRedirects limits the doubling of the delay in serveWake. Later fetches wait for their full time.
	maxExtraRedirects = 9
)

type memberKey struct{ group, member string }

// rotation is the state of a session whose client may fetch from one broker at a time. It is guarded by the session's
// mu.
type rotation struct {
	member     string              // empty until Announce
	partitions []meta.PartitionKey // replaced, never modified
	visits     uint64

	// Used while this broker is idle:
	waiting   chan struct{}       // closed to end the waiting fetch; nil if there is none
	ending    chan struct{}       // the waiting channel of the last fetch that a report has ended, or is about to end
	redirects map[int32]redirects // by the broker that had records

	// Used while another broker is idle:
	watchers map[int32]time.Time // brokers to wake, and until when
	watching bool                // watch is running
	poke     chan struct{}       // tells watch that the session has changed; not replaced after Announce
}

// redirects counts the fetches that ended early between two visits of the member at another broker.
type redirects struct {
	visits uint64
	count  int
}

func (r *rotation) changed() {
	select {
	case r.poke <- struct{}{}:
	default:
	}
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
		for _, node := range c.s.peers() { // a fetch there may have started waiting before this session existed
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
// given time. The fetch calls stop when it ends. Announce must have been called.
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

// peers returns the other brokers, if the feature level says that all of them support the two calls.
func (s *Service) peers() (nodes []int32) {
	img := s.node.Image()
	if img.Feature(meta.FeatureBalsa) < meta.TrustLevel {
		return nil
	}
	for node := range img.Brokers {
		if node != s.node.Self() {
			nodes = append(nodes, node)
		}
	}
	return nodes
}

// tell makes one of the two calls in the background. c.mu must be held.
func (c *Session) tell(node int32, kind wire.Kind, number uint64) {
	payload := binary.AppendUvarint(appendString(appendString(nil, c.group), c.rotation.member), number)
	c.s.spawn(func() {
		ctx, cancel := context.WithTimeout(c.s.ctx, askTimeout)
		defer cancel()
		_, _ = c.s.node.Call(ctx, node, kind, payload) // if the call is lost, the fetch waits for its full time
	})
}

// serveSession returns the handler of one of the two calls. It runs f under the mu of the member's session, if there is
// one.
func (s *Service) serveSession(f func(c *Session, from int32, number uint64)) func(context.Context, int32, []byte) ([]byte, error) {
	return func(_ context.Context, from int32, payload []byte) ([]byte, error) {
		r := &fields.Reader{Rest: payload}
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

// serveWake ends the waiting fetch. A client that takes its partitions in turn reaches the other broker after one fetch
// for each partition of this session, or a few more while it has acknowledgements in flight there. Those further
// fetches end after a delay that doubles each time. Otherwise a client that never goes there, for example because it
// has paused those partitions, would send empty fetches in a tight loop.
func (c *Session) serveWake(from int32, visits uint64) {
	r := &c.rotation
	waiting := r.waiting
	if waiting == nil || waiting == r.ending { // several reports may arrive for one fetch, which counts once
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

// addWatcher arranges to wake a broker once if a record becomes ready within the given time. c.mu must be held.
func (c *Session) addWatcher(node int32, within time.Duration) {
	r := &c.rotation
	if until := time.Now().Add(within); until.After(r.watchers[node]) {
		r.watchers[node] = until
	}
	r.changed()
	if !r.watching {
		r.watching = c.s.spawn(c.watch)
	}
}

// watch runs while the session has watchers, and wakes them when a record is ready.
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

// anyReady reports whether a fetch may find a record. If not, it returns the events after which that may have changed.
func (c *Session) anyReady(partitions []meta.PartitionKey) (bool, []reflect.SelectCase) {
	var changes []reflect.SelectCase
	for _, key := range partitions {
		from := c.source(key)
		if from == nil {
			if _, err := c.s.lead(key); err == nil {
				return true, nil // only a fetch can open the partition and find out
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
