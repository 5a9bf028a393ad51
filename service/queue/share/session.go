package share

import (
	"context"
	"slices"
	"sync"

	"github.com/balsa-broker/balsa/cluster/meta"
)

// Session is one consumer's share session with this broker. It holds the records that it has acquired until they are
// acknowledged, their locks expire, or it is closed. It is safe for concurrent use.
type Session struct {
	s     *Service
	group string
	began uint64 // the value of Service.tick when the session was created

	mu       sync.Mutex                   // guards the following fields; taken after a source's lock
	sources  map[meta.PartitionKey]source // the opened partitions
	closed   bool
	rotation rotation
}

// source provides a session with the records of one partition. It is a sharePartition for a topic, or a queueBridge for
// a queue.
type source interface {
	alive() bool
	acquire(c *Session, limits Limits) (Delivery, error)
	// ready reports whether acquire may find a record. If not, one of the channels is closed when that may have
	// changed.
	ready(c *Session) (bool, [2]<-chan struct{})
	// release fails the deliveries of all records that the session holds.
	release(c *Session)
}

// NewSession creates a session for a consumer of a group.
func (s *Service) NewSession(group string) *Session {
	return &Session{s: s, group: group, began: s.tick(), sources: map[meta.PartitionKey]source{}}
}

// Opened reports whether Open has succeeded for a partition and is still in effect.
func (c *Session) Opened(key meta.PartitionKey) bool { return c.source(key) != nil }

func (c *Session) source(key meta.PartitionKey) source {
	c.mu.Lock()
	from := c.sources[key]
	c.mu.Unlock()
	if from == nil || !from.alive() {
		return nil
	}
	return from
}

// Open prepares a partition for Acquire. It asks the group's coordinator, so that the session sees all earlier changes
// of the group's offsets. The group's first fetch from a partition determines the start offset, which is committed by
// the time Open returns.
func (c *Session) Open(ctx context.Context, key meta.PartitionKey) error {
	l, err := c.s.lead(key)
	if err != nil {
		return err
	}
	var from source
	if l.m.queue {
		from, err = c.openBridge(ctx, l)
	} else {
		from, err = c.openSharePartition(ctx, l)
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

func (c *Session) openSharePartition(ctx context.Context, l *leadership) (*sharePartition, error) {
	b, err := l.syncGrant(ctx, c.group, c.began, true)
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

// Acquire locks ready records for the session. In a topic, it chooses the records with the lowest offsets. It fails
// with ErrNotOpen if Open must be called first.
func (c *Session) Acquire(key meta.PartitionKey, limits Limits) (Delivery, error) {
	from := c.source(key)
	if from == nil {
		return Delivery{}, ErrNotOpen
	}
	return from.acquire(c, limits)
}

// Acknowledge ends deliveries or renews their locks. The acks must be sorted and must not overlap. Either all of them
// are applied, or none. The session must have acquired all the records, except those below the ledger's start offset
// (rule S3). The returned Wait succeeds once the acknowledgements are committed, even if rejected records could not be
// dead-lettered yet.
func (c *Session) Acknowledge(key meta.PartitionKey, acks []Ack) (Wait, error) {
	l, err := c.s.lead(key)
	if err != nil {
		return nil, err
	}
	set := c.s.settings(c.group)
	if !set.Renew && slices.ContainsFunc(acks, func(a Ack) bool { return a.Outcome == Renew }) {
		return nil, ErrNoRenew
	}
	if st, ok := c.source(key).(*queueBridge); ok {
		return st.acknowledge(acks, set)
	}
	if b := l.sharePartition(c.group); b != nil {
		return b.acknowledge(c, acks, set)
	}
	return nil, ErrNotHeld
}

// lost records that a partition must be opened again.
func (c *Session) lost(b *sharePartition) {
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

// Close ends the session, and fails the deliveries of all records that it has acquired. Before closing, call the Wait
// functions that Acknowledge has returned.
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
