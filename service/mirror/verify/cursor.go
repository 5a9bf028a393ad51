package verify

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/maphash"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/protocol/record"
)

// maxBatchRecords limits the memory for the entries of one batch.
const maxBatchRecords = 1 << 21

// log is one side of a partition, as a consumer with read_committed sees it.
type log interface {
	// read returns the batches from the one that contains an offset. It returns no batches only if the offset is
	// below the page's start, or at or above its stable offset.
	read(ctx context.Context, offset int64) (page, error)
}

// page is the response to one fetch.
type page struct {
	start, stable int64  // the log start offset and the last stable offset
	batches       []byte // the last batch may be incomplete
	aborted       []abortedTxn
}

type abortedTxn = kmsg.FetchResponseTopicPartitionAbortedTransaction

// entry is the summary of one record.
type entry struct {
	offset int64
	digest uint64 // of everything that a consumer can see, and of the producer
	key    uint64 // a hash of the key

	hasKey, tombstone, control, aborted bool
}

// visible reports whether a consumer with read_committed receives the record.
func (e entry) visible() bool { return !e.control && !e.aborted }

var seed = maphash.MakeSeed()

// cursor reads a log batch by batch, and decodes a batch only on request.
type cursor struct {
	log  log
	read func(bytes int) // is called for each page

	next     int64 // the offset from which to continue after the current batch
	expected int64 // the offset that the current page must at least reach
	start    int64 // the highest log start offset that was seen
	atEnd    bool  // next has reached the last stable offset
	page     page
	aborts   map[int64]bool // the producers that are inside an aborted transaction

	batch   record.Batch // the current batch, until it is decoded or skipped
	from    int64        // the records of batch below this offset are ignored
	aborted bool         // batch belongs to an aborted transaction
	entries []entry      // the unread records of a decoded batch
	buffer  []entry
}

// fill makes the cursor have a batch or entries, unless it has reached the offset until or the end of the log.
func (c *cursor) fill(ctx context.Context, until int64) error {
	for c.batch == nil && len(c.entries) == 0 && c.next < until && !c.atEnd {
		batch, err := record.Check(c.page.batches)
		switch {
		case errors.Is(err, record.ErrShort):
			if err := c.fetch(ctx); err != nil {
				return err
			}
		case err != nil:
			return fmt.Errorf("the batch at offset %d: %w", c.next, err)
		default:
			c.page.batches = c.page.batches[len(batch):]
			c.take(batch)
		}
	}
	return nil
}

func (c *cursor) fetch(ctx context.Context) (err error) {
	if c.next < c.expected { // The cursor would fetch forever.
		return fmt.Errorf("the response for offset %d has no complete batch with that offset or a later one", c.next)
	}
	c.expected = c.next + 1
	if c.page, err = c.log.read(ctx, c.next); err != nil {
		return err
	}
	c.read(len(c.page.batches))
	slices.SortFunc(c.page.aborted, func(a, b abortedTxn) int { return cmp.Compare(a.FirstOffset, b.FirstOffset) })
	c.start, c.aborts = max(c.start, c.page.start), map[int64]bool{}
	if c.next < c.start {
		c.next, c.page = c.start, page{}
		return nil
	}
	c.atEnd = len(c.page.batches) == 0
	return nil
}

// take makes a batch the current one. It tracks aborted transactions as a consumer does.
func (c *cursor) take(b record.Batch) {
	for len(c.page.aborted) > 0 && c.page.aborted[0].FirstOffset <= b.LastOffset() {
		c.aborts[c.page.aborted[0].ProducerID] = true
		c.page.aborted = c.page.aborted[1:]
	}
	if end, ok := record.ParseEndTxn(b); ok && !end.Commit {
		delete(c.aborts, b.ProducerID())
	}
	if b.NextOffset() <= c.next {
		return
	}
	c.from, c.next = c.next, b.NextOffset()
	if b.Count() > 0 {
		c.batch, c.aborted = b, b.Transactional() && !b.Control() && c.aborts[b.ProducerID()]
	}
}

// peek returns the next record below the offset until, without consuming it.
func (c *cursor) peek(ctx context.Context, until int64) (e entry, ok bool, err error) {
	for len(c.entries) == 0 {
		if err := c.fill(ctx, until); err != nil || c.batch == nil {
			return entry{}, false, err
		}
		if err := c.decode(); err != nil {
			return entry{}, false, err
		}
	}
	return c.entries[0], c.entries[0].offset < until, nil
}

func (c *cursor) pop() { c.entries = c.entries[1:] }

// decode replaces the current batch by its entries.
func (c *cursor) decode() error {
	b := c.batch
	if b.Count() > maxBatchRecords {
		return fmt.Errorf("the batch at offset %d has more than %d records", b.BaseOffset(), maxBatchRecords)
	}
	c.batch, c.buffer = nil, c.buffer[:0]
	err := record.ForEach(b, record.Limits{}, func(r *record.Record) bool {
		if r.Offset >= c.from {
			c.buffer = append(c.buffer, entry{
				offset: r.Offset, digest: digest(b, r), key: maphash.Bytes(seed, r.Key),
				hasKey: r.Key != nil, tombstone: r.Value == nil, control: b.Control(), aborted: c.aborted,
			})
		}
		return true
	})
	if err != nil {
		return fmt.Errorf("the batch at offset %d: %w", b.BaseOffset(), err)
	}
	c.entries = c.buffer
	return nil
}

// digest hashes a record. It leaves out what compaction may change: the codec, and the bounds of the batch.
func digest(b record.Batch, r *record.Record) uint64 {
	var h maphash.Hash
	h.SetSeed(seed)
	number := func(n int64) { maphash.WriteComparable(&h, n) }
	field := func(content []byte) {
		if content == nil {
			number(-1)
			return
		}
		number(int64(len(content)))
		_, _ = h.Write(content) // never fails
	}
	const kindBits = 8 | 16 | 32 // the attributes for the timestamp type, transactional batches and control batches
	number(int64(b.Attributes() & kindBits))
	number(b.ProducerID())
	number(int64(b.ProducerEpoch()))
	number(r.Timestamp)
	field(r.Key)
	field(r.Value)
	r.Headers(func(header record.Header) bool {
		field(header.Key)
		field(header.Value)
		return true
	})
	return h.Sum64()
}
