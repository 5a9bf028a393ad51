package reader

import (
	"errors"
	"fmt"
	"time"

	"github.com/balsa-broker/balsa/internal/filter"
	"github.com/balsa-broker/balsa/partition"
	"github.com/balsa-broker/balsa/protocol/record"
	wire "github.com/balsa-broker/balsa/protocol/rocketmq"
)

const (
	// scanTime limits how long a read skips records. The next read continues from there.
	scanTime = 100 * time.Millisecond
	// inflatedBytes is how much of a compressed batch is decompressed into a cursor at a time.
	inflatedBytes = 4 << 20
	// messageOverhead is more than an encoded message has besides its body and properties.
	messageOverhead = 256
)

// errAskLeader means that a follower cannot tell what comes next in the log.
var errAskLeader = errors.New("only the leader can continue this read")

// scan converts the records from q.Offset up to end, which must all be committed, and appends them to buf.
func (r *Reader) scan(p *partition.Partition, q *Request, end int64, follower bool, buf []byte) (Result, error) {
	res := Result{Status: NoNews, Next: q.Offset, Start: p.LogStart(), End: end, Body: buf}
	if q.Offset >= end {
		return res, nil
	}
	if purged := p.Purged(); q.Offset < purged {
		res.Status, res.Next = NoMatch, min(purged, end)
		return res, nil
	}
	f, err := r.filters.compile(q.Filter)
	if err != nil {
		return res, err
	}
	c := r.cursors.take(place{p, q.Offset})
	d := &c.decoder
	d.Topic, d.TopicID, d.Partition, d.Host = q.Topic, q.Key.Topic, q.Key.Partition, q.Host
	err = c.fill(p, q, f, follower, &res)
	if err != nil {
		c.Cursor = record.Cursor{}
		c.batches.reset()
	}
	r.cursors.keep(place{p, res.Next}, c)
	switch {
	case res.Count > 0:
		res.Status = Found
	case res.Next > q.Offset:
		res.Status = NoMatch
	default:
		return res, err
	}
	return res, nil // the next read meets the error again
}

// fill adds messages to res until a limit is reached. It leaves the cursor at res.Next.
func (c *cursor) fill(p *partition.Partition, q *Request, f *filter.Filter, follower bool, res *Result) error {
	began := time.Now()
	for steps := 1; res.Next < res.End && res.Count < q.MaxMessages; steps++ {
		if (steps%16 == 0 || c.Len() == 0) && res.Next > q.Offset && time.Since(began) > scanTime {
			return nil
		}
		if c.Len() == 0 {
			if err := c.load(p, follower, res); err != nil {
				return err
			}
			continue
		}
		before := c.Cursor
		if _, err := c.Next(&c.record); err != nil {
			return err
		}
		if m := c.decoder.Decode(&c.record); matches(f, m) {
			if q.OnlyDue && c.decoder.Due(&c.record) > began.UnixMilli() {
				c.Cursor, res.Next, res.Status = before, m.Offset, NotDue
				return nil
			}
			tooLarge := len(m.Body) > wire.MaxBody
			if tooLarge || (res.Count > 0 && len(res.Body)+len(m.Body)+len(m.Properties)+messageOverhead > q.MaxBytes) {
				c.Cursor, res.Next = before, m.Offset
				if tooLarge { // the record must not be skipped silently (rule R5)
					res.Status = TooLarge
				}
				return nil
			}
			res.Body = m.Append(res.Body)
			res.Count++
		}
		res.Next = c.record.Offset + 1
	}
	return nil
}

// load moves the cursor to the next batch, or moves res.Next past offsets that hold no messages.
func (c *cursor) load(p *partition.Partition, follower bool, res *Result) error {
	if c.End() > res.Next { // compaction has removed the last records of the batch
		res.Next = c.End()
		return nil
	}
	b, err := c.batches.read(p, res.Next, res.End)
	// A follower may be rebuilding its log. It then has gaps, and does not know which transactions were aborted.
	if follower && (err != nil || b.BaseOffset() > res.Next || b.Transactional()) {
		return errAskLeader
	}
	if errors.Is(err, partition.ErrOffsetOutOfRange) && res.Next >= p.LogStart() { // compaction has removed the rest
		res.Next = res.End
		return nil
	}
	if err != nil {
		return err
	}
	if !b.CRCValid() { // clients only see the checksums that are computed here
		return fmt.Errorf("%w: the batch at offset %d has a wrong checksum", partition.ErrCorrupt, res.Next)
	}
	aborted, err := p.Aborted(b)
	if err != nil {
		return err
	}
	if aborted || b.Control() {
		res.Next = b.NextOffset()
		return nil
	}
	c.Cursor, err = record.NewCursor(b, res.Next, inflatedBytes)
	c.opened = max(c.opened, c.Len())
	return err
}
