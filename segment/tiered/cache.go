package tiered

import (
	"container/list"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/balsa-broker/balsa/segment/remote"
)

// ErrPending means that the records are being downloaded, or wait for room in the cache. The Reader's wake function is
// called when another attempt may succeed.
var ErrPending = errors.New("the records are being downloaded from the object store")

const (
	// reserveFor is how long a downloaded block is kept for the reader that has asked for it, even if the cache is
	// full.
	reserveFor = 10 * time.Second
	// keepFor is how long an unused entry stays in a cache that is not full.
	keepFor = time.Minute
	// retryAfter is how long readers get the error of a download before it is repeated.
	retryAfter = time.Second
	// expireEvery is the interval at which a cache that is not empty applies reserveFor and keepFor.
	expireEvery = time.Second
	// entryOverhead is added to the size of each entry, which also limits their number.
	entryOverhead = 1 << 10
)

// Limits bound the resources of a Cache.
type Limits struct {
	Bytes     int64 // the memory of all entries, including those that are being downloaded or sent to clients
	Downloads int   // concurrent downloads
}

// Cache downloads footers and blocks in the background, and keeps them in memory. A broker has one Cache, and each
// partition uses it through a Reader. It is safe for concurrent use, and never makes a caller wait for the store.
type Cache struct {
	store  remote.Store
	limits func() Limits
	ctx    context.Context // ends with Close
	cancel context.CancelFunc
	wg     sync.WaitGroup
	found  chan struct{} // see DamageFound

	mu      sync.Mutex // guards the fields below, all entries, and Reader.damaged
	entries map[entryKey]*entry
	order   list.List // all entries; those at the front are evicted first
	used    int64     // the size of all entries
	ahead   int64     // the size of the entries that no reader has asked for yet
	queue   []*entry  // waiting for a download
	running int       // goroutines that download
	starved map[*Reader]struct{}
	timer   *time.Timer // calls expire; nil while the cache is empty
}

// entryKey identifies a block or the footer of an object.
type entryKey struct {
	random    uint64
	footerCRC uint32
	pos       int64 // the position of the block, or footerPos
}

const footerPos = -1

// entry is a footer or a block that is in memory, is being downloaded, or has failed to download.
type entry struct {
	key    entryKey
	object Object
	info   blockInfo // of a block
	size   int64
	elem   *list.Element

	loading  bool
	loaded   bool // footer or block is set
	footer   footer
	block    *block
	err      error // of the last download; it stays set while the download is repeated
	failedAt time.Time
	waiting  []*Reader // woken when the download ends

	pins     int // parts that readers have not released
	reserved bool
	usedAt   time.Time

	// See readAhead.
	speculative bool // counted in Cache.ahead
	awaited     bool // a reader has had to wait for it
	continued   bool // the blocks after it have been requested
	window      int
}

// NewCache returns an empty cache. The limits may change at any time.
func NewCache(store remote.Store, limits func() Limits) *Cache {
	c := &Cache{store: store, limits: limits, entries: map[entryKey]*entry{}, starved: map[*Reader]struct{}{}}
	c.found = make(chan struct{}, 1)
	c.ctx, c.cancel = context.WithCancel(context.Background())
	return c
}

// Close cancels the downloads and waits for them. Parts that were not released stay readable.
func (c *Cache) Close() {
	c.mu.Lock()
	c.cancel()
	if c.timer != nil {
		c.timer.Stop()
	}
	c.mu.Unlock()
	c.wg.Wait()
}

// Bytes returns the memory that the cache uses.
func (c *Cache) Bytes() int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.used
}

// keyOf returns the key of a block, or of the footer if info is nil.
func keyOf(o *Object, info *blockInfo) entryKey {
	if info == nil {
		return entryKey{o.Random, o.FooterCRC, footerPos}
	}
	return entryKey{o.Random, o.FooterCRC, info.pos}
}

// get returns the loaded entry of a block, or of the footer if info is nil. If the entry is not loaded, get starts its
// download, and returns ErrPending or the error of the last download. mu must be held.
func (c *Cache) get(r *Reader, o *Object, info *blockInfo) (*entry, error) {
	if c.ctx.Err() != nil {
		return nil, errClosed
	}
	e, now := c.entries[keyOf(o, info)], time.Now()
	if e == nil {
		if e = c.add(o, info, false); e == nil {
			c.starved[r] = struct{}{}
			return nil, ErrPending
		}
	}
	c.confirm(e)
	c.order.MoveToBack(e.elem)
	e.usedAt = now
	if e.loaded {
		e.reserved = info == nil // the footer is needed again for the next block
		return e, nil
	}
	e.awaited, e.reserved = true, false
	if e.err != nil && !e.loading && now.Sub(e.failedAt) >= retryAfter {
		if now.Sub(e.failedAt) >= reserveFor {
			e.err = nil // the store may have recovered long ago
		}
		c.enqueue(e)
	}
	if e.loading && !slices.Contains(e.waiting, r) {
		e.waiting = append(e.waiting, r)
	}
	if e.err != nil {
		return nil, e.err
	}
	return nil, ErrPending
}

var errClosed = errors.New("the broker is stopping")

// add creates an entry and starts its download. It returns nil if there is no room. Speculative entries get at most
// half of the cache. mu must be held.
func (c *Cache) add(o *Object, info *blockInfo, speculative bool) *entry {
	size, limit := entryOverhead+int64(o.FooterSize), c.limits().Bytes
	if info != nil {
		size = entryOverhead + info.size()
	}
	if speculative && c.ahead+size > limit/2 {
		return nil
	}
	// A batch may be larger than the whole cache, and must still be readable.
	if !c.shrinkTo(max(limit-size, limit/2)) {
		return nil
	}
	e := &entry{key: keyOf(o, info), object: *o, size: size, speculative: speculative}
	if info != nil {
		e.info = *info
	}
	c.entries[e.key], e.elem = e, c.order.PushBack(e)
	c.used += size
	if speculative {
		c.ahead += size
	}
	if c.timer == nil {
		c.timer = time.AfterFunc(expireEvery, c.expire)
	}
	c.enqueue(e)
	return e
}

// confirm makes an entry cease to count as speculative. mu must be held.
func (c *Cache) confirm(e *entry) {
	if e.speculative {
		e.speculative = false
		c.ahead -= e.size
	}
}

func (e *entry) evictable() bool { return !e.loading && !e.reserved && e.pins == 0 }

// shrinkTo evicts entries until at most the given number of bytes is used, and reports whether that was possible. mu
// must be held.
func (c *Cache) shrinkTo(bytes int64) bool {
	for at := c.order.Front(); at != nil && c.used > bytes; {
		e := at.Value.(*entry)
		at = at.Next()
		if e.evictable() {
			c.remove(e)
		}
	}
	return c.used <= bytes
}

// remove drops an entry. mu must be held.
func (c *Cache) remove(e *entry) {
	c.confirm(e)
	c.order.Remove(e.elem)
	delete(c.entries, e.key)
	c.used -= e.size
}

// enqueue schedules the download of an entry. mu must be held.
func (c *Cache) enqueue(e *entry) {
	e.loading = true
	c.queue = append(c.queue, e)
	if c.running < c.limits().Downloads && c.ctx.Err() == nil {
		c.running++
		c.wg.Go(c.work)
	}
}

// work downloads queued entries until there are none.
func (c *Cache) work() {
	for e := c.dequeue(); e != nil; e = c.dequeue() {
		var f footer
		var b *block
		var err error
		if e.key.pos == footerPos {
			f, err = downloadFooter(c.ctx, c.store, &e.object)
		} else {
			b, err = downloadBlock(c.ctx, c.store, &e.object, &e.info)
		}
		for _, r := range c.finish(e, f, b, err) {
			r.wake()
		}
	}
}

// dequeue returns the next entry to download, or nil if the calling goroutine must end. Entries for which a reader
// waits come first.
func (c *Cache) dequeue() *entry {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.queue) == 0 || c.ctx.Err() != nil {
		c.running--
		return nil
	}
	i := max(slices.IndexFunc(c.queue, func(e *entry) bool { return e.awaited }), 0)
	e := c.queue[i]
	c.queue = slices.Delete(c.queue, i, i+1)
	return e
}

// finish records the result of a download, and returns the readers to wake.
func (c *Cache) finish(e *entry, f footer, b *block, err error) []*Reader {
	c.mu.Lock()
	defer c.mu.Unlock()
	waiting := e.waiting
	e.footer, e.block, e.err, e.waiting = f, b, err, nil
	e.loading, e.loaded, e.reserved, e.usedAt = false, err == nil, true, time.Now()
	for _, r := range waiting {
		r.noteResult(e)
	}
	if err != nil {
		e.failedAt = e.usedAt
		if !e.awaited {
			c.remove(e) // the reader that needs it makes its own attempt
		}
		return waiting
	}
	if b != nil {
		decoded := int64(cap(b.batches)*batchEndSize + len(b.aborted)*abortedSize)
		e.size += decoded
		c.used += decoded
		if e.speculative {
			c.ahead += decoded
		}
	}
	return waiting
}

// release undoes a pin.
func (c *Cache) release(e *entry) {
	c.mu.Lock()
	e.pins--
	var starved []*Reader
	if e.evictable() {
		starved = c.takeStarved()
	}
	c.mu.Unlock()
	for _, r := range starved {
		r.wake()
	}
}

// takeStarved returns the readers that have found no room since the last call. mu must be held.
func (c *Cache) takeStarved() (readers []*Reader) {
	for r := range c.starved {
		readers = append(readers, r)
	}
	clear(c.starved)
	return readers
}

// expire ends the reservations that were not used, and drops the entries that have been idle for keepFor.
func (c *Cache) expire() {
	c.mu.Lock()
	now := time.Now()
	for _, e := range c.entries {
		idle := now.Sub(e.usedAt)
		if !e.loading && idle >= reserveFor {
			e.reserved = false
			c.confirm(e)
		}
		if e.evictable() && idle >= keepFor {
			c.remove(e)
		}
	}
	c.shrinkTo(c.limits().Bytes)
	starved := c.takeStarved()
	if len(c.entries) > 0 && c.ctx.Err() == nil {
		c.timer.Reset(expireEvery)
	} else {
		c.timer = nil
	}
	c.mu.Unlock()
	for _, r := range starved {
		r.wake()
	}
}
