package tiered

import "log/slog"

const (
	// maxReadBlocks limits the blocks of one read, so that a slow client pins only a small part of the cache.
	maxReadBlocks = 4
	// maxWindow limits the blocks that are read ahead for one reader.
	maxWindow = 16
)

// Reader reads the objects of one partition. It is safe for concurrent use, and only the methods that take a
// context wait for the store.
type Reader struct {
	cache   *Cache
	wake    func()
	logger  *slog.Logger
	damaged map[entryKey]Damage // guarded by cache.mu
}

// NewReader returns a Reader. It calls wake when a call that has failed may succeed. That function must not block, and
// is called without any lock of the cache.
func (c *Cache) NewReader(wake func(), logger *slog.Logger) *Reader {
	return &Reader{cache: c, wake: wake, logger: logger}
}

// Query selects batches.
type Query struct {
	Offset   int64 // the first batch contains or follows this offset
	Limit    int64 // no batch ends after this offset
	MaxBytes int
	MinOne   bool // return the first batch even if it exceeds MaxBytes
	// Aborted asks for Result.Aborted.
	Aborted bool
	// AheadUntil is the offset up to which later blocks may be downloaded in advance.
	AheadUntil int64
}

// Result holds consecutive batches.
type Result struct {
	Parts []Part
	// Aborted lists the aborted transactions that may have records in the parts, in the order of their markers.
	Aborted []Txn
	// Next is the offset after the last batch. Without parts, there is no batch in [Query.Offset, Next).
	Next int64
}

// Part is a sequence of whole batches in the cache. Data must not be modified.
type Part struct {
	Data    []byte
	Next    int64  // the offset after the last batch
	Release func() // call exactly once
}

// Read returns batches from a list of objects, as far as they are in the cache. If the first batch is not, Read starts
// its download and returns ErrPending, or the error of the previous download. It never skips a batch (rule T7).
func (r *Reader) Read(list []Object, q Query) (Result, error) {
	c := r.cache
	c.mu.Lock()
	defer c.mu.Unlock()
	res := Result{Next: q.Offset}
	for i := Search(list, q.Offset); i < len(list) && res.Next < q.Limit && len(res.Parts) == 0; i++ {
		f, err := c.get(r, &list[i], nil)
		if err != nil {
			return res, err
		}
		done, err := r.readObject(list[i:], f, &q, &res)
		if len(res.Parts) > 0 {
			return res, nil // the next read meets the error again
		}
		if done || err != nil {
			return res, err
		}
		res.Next = list[i].To
	}
	return res, nil
}

// readObject adds batches of the first object in the list to res. The argument f is the entry of that object's footer.
// The result done is false if the object has no further batches. mu must be held.
func (r *Reader) readObject(list []Object, f *entry, q *Query, res *Result) (done bool, err error) {
	c, o := r.cache, &list[0]
	limit := min(q.Limit, o.To)
	for k := f.footer.search(res.Next); k < len(f.footer) && f.footer[k].from < limit; k++ {
		if len(res.Parts) > 0 && !c.has(o, &f.footer[k]) {
			return true, nil
		}
		e, err := c.get(r, o, &f.footer[k])
		if err != nil {
			return true, err
		}
		if k == 0 {
			e.window = max(e.window, f.window)
		}
		first := e.block.search(res.Next)
		end := e.block.fitting(first, limit, q.MaxBytes, q.MinOne && len(res.Parts) == 0)
		open := false
		if end > first {
			open = c.take(e, first, end, q, res)
			c.readAhead(list, e, q.AheadUntil)
		}
		switch {
		case end < len(e.block.batches):
			// A sequential reader returns for the rest, and would otherwise download the block again for each fetch.
			e.reserved = e.block.batches[end].offset <= min(limit, q.AheadUntil)
			return e.block.batches[end].offset <= o.To, nil
		case open || len(res.Parts) == maxReadBlocks:
			// The next block would list an open transaction again, and some clients would then skip two transactions.
			return true, nil
		}
		c.order.MoveToFront(e.elem) // the reader has finished with it
	}
	return q.Limit < o.To, nil
}

// has reports whether a block is loaded. mu must be held.
func (c *Cache) has(o *Object, info *blockInfo) bool {
	e := c.entries[keyOf(o, info)]
	return e != nil && e.loaded
}

// fitting returns the index after the last batch that a read from the batch with index first may return.
func (b *block) fitting(first int, limit int64, maxBytes int, minOne bool) (end int) {
	end = first
	for end < len(b.batches) && b.batches[end].offset <= limit &&
		(b.batches[end].pos-b.start(first) <= maxBytes || (minOne && end == first)) {
		end++
	}
	return end
}

// take adds the batches [first, end) of a block to res, and deducts them from q.MaxBytes. It reports whether it has
// added an aborted transaction that continues after the block. mu must be held.
func (c *Cache) take(e *entry, first, end int, q *Query, res *Result) (open bool) {
	b := e.block
	last := b.batches[end-1]
	part := Part{Data: b.data[b.start(first):last.pos:last.pos], Next: last.offset, Release: func() { c.release(e) }}
	e.pins++
	for i := 0; q.Aborted && i < len(b.aborted); i++ {
		if a := &b.aborted[i]; a.marker >= res.Next && a.FirstOffset < part.Next {
			res.Aborted = append(res.Aborted, a.Txn)
			open = open || a.marker == markerLater
		}
	}
	res.Parts, res.Next = append(res.Parts, part), part.Next
	q.MaxBytes -= len(part.Data)
	return open
}

// readAhead requests the blocks that follow the block e of the first object in the list, when e is first served.
//
// The cache does not know its readers. Instead, each block inherits a window from the block that has requested it. The
// window doubles whenever a reader has had to wait, so it grows only as far as the reader's speed requires. mu must be
// held.
func (c *Cache) readAhead(list []Object, e *entry, until int64) {
	if e.continued || until <= e.info.to {
		return
	}
	e.continued = true
	window := max(e.window, 1)
	if e.awaited {
		window = min(max(2*e.window, 1), maxWindow)
	}
	request := func(o *Object, info *blockInfo) *entry {
		next := c.entries[keyOf(o, info)]
		if next == nil {
			next = c.add(o, info, true)
		}
		if next != nil {
			next.window = max(next.window, window)
		}
		return next
	}
	for i, left := 0, window; left > 0 && i < len(list) && list[i].From < until; i++ {
		o := &list[i]
		f := request(o, nil)
		if f == nil {
			return
		}
		if !f.loaded {
			left -= int(o.Size/blockBytes) + 1
			continue
		}
		f.reserved, f.usedAt = true, e.usedAt
		for k := f.footer.search(e.info.to); left > 0 && k < len(f.footer) && f.footer[k].from < until; k++ {
			if request(o, &f.footer[k]) == nil {
				return
			}
			left--
		}
	}
}

// Locate returns the offsets [from, to) of the first block that ends after the offset start, begins before the offset
// end, and may have a timestamp of at least ts. The range is empty if there is none. Locate fails like Read.
func (r *Reader) Locate(list []Object, start, end, ts int64) (from, to int64, err error) {
	for i := Search(list, start); i < len(list) && list[i].From < end; i++ {
		o := &list[i]
		if o.MaxTime < ts {
			continue
		}
		f, err := r.footer(o)
		if err != nil {
			return 0, 0, err
		}
		for k := f.search(start); k < len(f) && f[k].from < min(end, o.To); k++ {
			if f[k].maxTime >= ts {
				return max(f[k].from, start), min(f[k].to, o.To), nil
			}
		}
	}
	return end, end, nil
}

func (r *Reader) footer(o *Object) (footer, error) {
	r.cache.mu.Lock()
	defer r.cache.mu.Unlock()
	e, err := r.cache.get(r, o, nil)
	if err != nil {
		return nil, err
	}
	return e.footer, nil
}
