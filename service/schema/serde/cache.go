package serde

import "container/list"

// entryBytes estimates the memory of a cache entry without its strings and its value.
const entryBytes = 256

// cache evicts the least recently used entries to stay within a number of bytes. It keeps the newest entry even if
// that alone is larger, because it is in use anyway. It is not safe for concurrent use.
type cache[V any] struct {
	limit, bytes int
	byKey        map[lookup]*list.Element
	order        list.List // of entry[V], most recently used first
}

type entry[V any] struct {
	key   lookup
	value V
	bytes int
}

func newCache[V any](limit int) *cache[V] {
	return &cache[V]{limit: limit, byKey: map[lookup]*list.Element{}}
}

func (c *cache[V]) get(key lookup) (value V, ok bool) {
	e, ok := c.byKey[key]
	if !ok {
		return value, false
	}
	c.order.MoveToFront(e)
	return e.Value.(entry[V]).value, true
}

func (c *cache[V]) put(key lookup, value V, bytes int) {
	if e, ok := c.byKey[key]; ok {
		c.remove(e)
	}
	bytes += entryBytes + len(key.topic)
	c.byKey[key] = c.order.PushFront(entry[V]{key, value, bytes})
	c.bytes += bytes
	for c.bytes > c.limit && c.order.Len() > 1 {
		c.remove(c.order.Back())
	}
}

func (c *cache[V]) remove(e *list.Element) {
	removed := c.order.Remove(e).(entry[V])
	delete(c.byKey, removed.key)
	c.bytes -= removed.bytes
}
