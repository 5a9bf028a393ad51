package share

import (
	"context"
	"slices"
	"sync"

	"github.com/balsa-broker/balsa/cluster/meta"
)

// Session is one consumer's run with this broker. It holds the records that it has acquired until it acknowledges them, until their locks run
// out, or until Close. Its methods may be called concurrently.
type Session struct {
	s     *Service
	group string
	began uint64 // a tick

	mu       sync.Mutex                   // guards the following; a source's lock is taken before it
	sources  map[meta.PartitionKey]source // those that Open has found
	closed   bool
	rotation rotation
}

// source is where a session gets the records of a partition: the group's book on a plain topic, or a seat in a queue.
type source interface {
	lives() bool
	acquire(c *Session, limits Limits) (Delivery, error)
	// ready reports whether acquire may find a record. If not, one of the channels is closed when that may have changed.
	ready(c *Session) (bool, [2]<-chan struct{})
	// release fails the deliveries of all records that the session holds.
	release(c *Session)
}

// NewSession begins a session of a consumer of a group.
func (s *Service) NewSession(group string) *Session {
	return &Session{s: s, group: group, began: s.tick(), sources: map[meta.PartitionKey]source{}}
}

// Opened says whether Open has succeeded for a partition, and still counts.
func (c *Session) Opened(key meta.PartitionKey) bool { return c.source(key) != nil }

func (c *Session) source(key meta.PartitionKey) source {
	c.mu.Lock()
	from := c.sources[key]
	c.mu.Unlock()
	if from == nil || !from.lives() {
		return nil
	}
	return from
}

// Open prepares a partition for Acquire. It asks the group's coordinator, so that the session sees all changes of the group's offsets that
// came before it. The group's first fetch fixes where it begins, and that is in the log on return.
func (c *Session) Open(ctx context.Context, key meta.PartitionKey) error {
	l, err := c.s.lead(key)
	if err != nil {
		return err
	}
	var from source
	if l.m.queue {
		from, err = c.openSeat(ctx, l)
	} else {
		from, err = c.openBook(ctx, l)
	}
	if err != nil {
		return err
	}
	c.mu.Lock()
	unused := from
	if !c.closed {
		unused, c.sources[key] = c.sources[key], from
	}
	closed := c.closed
	c.mu.Unlock()
	if unused != nil && (closed || unused != from) {
		unused.release(c)
	}
	return nil
}

func (c *Session) openBook(ctx context.Context, l *lead) (*book, error) {
	b, err := l.check(ctx, c.group, c.began, true)
	if err != nil {
		return nil, err
	}
	b.mu.Lock()
	granted := b.ledger != nil
	b.mu.Unlock()
	if !granted {
		return nil, ErrNotGranted
	}
	return b, l.latest().wait(ctx)
}

// Acquire locks ready records for the session: on a plain topic those with the lowest offsets. The error is ErrNotOpen if Open has to come
// first.
func (c *Session) Acquire(key meta.PartitionKey, limits Limits) (Delivery, error) {
	from := c.source(key)
	if from == nil {
		return Delivery{}, ErrNotOpen
	}
	return from.acquire(c, limits)
}

// Acknowledge ends deliveries, or renews their locks. The acks are in order and do not overlap. It takes all of them or none. The session must
// hold all records but those below the start offset of a ledger (rule S3). Wait returns nil if the acknowledgements are committed, whether or not
// the dead letters of rejected records could be written.
func (c *Session) Acknowledge(key meta.PartitionKey, acks []Ack) (Wait, error) {
	l, err := c.s.lead(key)
	if err != nil {
		return nil, err
	}
	set := c.s.settings(c.group)
	if !set.Renew && slices.ContainsFunc(acks, func(a Ack) bool { return a.Outcome == Renew }) {
		return nil, ErrNoRenew
	}
	if st, ok := c.source(key).(*seat); ok {
		return st.acknowledge(acks, set)
	}
	if b := l.book(c.group); b != nil {
		return b.acknowledge(c, acks, set)
	}
	return nil, ErrNotHeld
}

// lost notes that a partition has to be opened again.
func (c *Session) lost(b *book) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.sources[b.l.m.key] == source(b) {
		delete(c.sources, b.l.m.key)
	}
}

func (c *Session) isClosed() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.closed
}

// Close ends the session. The deliveries of all records that it holds have failed. The Wait of an acknowledgement has to come before.
func (c *Session) Close() {
	c.mu.Lock()
	sources := c.sources
	c.sources, c.closed = nil, true
	c.s.announced.CompareAndDelete(memberKey{c.group, c.rotation.member}, c)
	c.rotation.changed()
	c.mu.Unlock()
	for _, from := range sources {
		from.release(c)
	}
}
