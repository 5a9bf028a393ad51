package leader

import (
	"sync"

	"github.com/balsa-broker/balsa/internal/memory"
)

// messageCaches keeps the message caches of all queues of a broker within their pool. It is safe for concurrent use.
type messageCaches struct {
	memory *memory.Pool

	mu     sync.Mutex // guards filled; taken after messageCache.mu
	filled map[*messageCache]struct{}
}

// note records whether a cache has batches. The caller holds the cache's lock.
func (c *messageCaches) note(m *messageCache) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(m.batches) > 0 {
		c.filled[m] = struct{}{}
	} else {
		delete(c.filled, m)
	}
}

// shrink empties caches until the pool has room. It chooses them at random: feeds serve their queues in turn, so the
// least recently used cache would always be the next one that is needed.
func (c *messageCaches) shrink() {
	for c.memory.Full() {
		m := c.lockAny()
		if m == nil {
			return
		}
		m.dropLocked(len(m.batches))
		m.mu.Unlock()
	}
}

// lockAny locks a cache that has batches and is not in use. It returns nil if there is none.
func (c *messageCaches) lockAny() *messageCache {
	c.mu.Lock()
	defer c.mu.Unlock()
	for m := range c.filled {
		if m.mu.TryLock() {
			return m
		}
	}
	return nil
}
