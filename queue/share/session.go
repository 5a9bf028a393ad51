package share

import (
	"context"
	"sync"

	"github.com/balsa-broker/balsa/cluster/meta"
)

// Session is one consumer's run with this broker. It holds the records that it has acquired until it acknowledges them, until their locks run
// out, or until Close. Its methods may be called concurrently.
type Session struct {
	s     *Service
	group string
	began uint64 // a tick

	mu     sync.Mutex                  // guards the following; a book's lock is taken before it
	books  map[meta.PartitionKey]*book // those that Open has found
	closed bool
}

// NewSession begins a session of a consumer of a group.
func (s *Service) NewSession(group string) *Session {
	return &Session{s: s, group: group, began: s.tick(), books: map[meta.PartitionKey]*book{}}
}

// Opened says whether Open has succeeded for a partition, and still counts.
func (c *Session) Opened(key meta.PartitionKey) bool { return c.book(key) != nil }

func (c *Session) book(key meta.PartitionKey) *book {
	c.mu.Lock()
	defer c.mu.Unlock()
	if b := c.books[key]; b != nil && b.l.leads() {
		return b
	}
	return nil
}

// Open prepares a partition for Acquire. It asks the group's coordinator, so that the session sees all changes of the group's offsets that
// came before it. The group's first fetch fixes where it begins, and that is in the log on return.
func (c *Session) Open(ctx context.Context, key meta.PartitionKey) error {
	l, err := c.s.lead(key)
	if err != nil {
		return err
	}
	b, err := l.check(ctx, c.group, c.began, true)
	if err != nil {
		return err
	}
	b.mu.Lock()
	granted := b.ledger != nil
	b.mu.Unlock()
	if !granted {
		return ErrNotGranted
	}
	if err := l.latest().wait(ctx); err != nil {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.closed {
		c.books[key] = b
	}
	return nil
}

// lost notes that a partition has to be opened again.
func (c *Session) lost(b *book) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.books[b.l.m.key] == b {
		delete(c.books, b.l.m.key)
	}
}

func (c *Session) isClosed() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.closed
}

// Close ends the session. The deliveries of all records that it holds have failed.
func (c *Session) Close() {
	c.mu.Lock()
	books := c.books
	c.books, c.closed = nil, true
	c.mu.Unlock()
	for _, b := range books {
		b.mu.Lock()
		b.failHeld(func(s *span) bool { return s.holder == c })
		b.mu.Unlock()
	}
}
