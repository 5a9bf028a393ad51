package share

import (
	"errors"
	"time"

	"github.com/balsa-broker/balsa/partition"
	"github.com/balsa-broker/balsa/segment"
)

// maxScan limits the bytes of batches that one Acquire reads or skips, because it holds the share partition's lock.
const maxScan = 4 << 20

// Limits restrict what a session acquires from a partition.
type Limits struct {
	Records int64
	Strict  bool // acquire at most l.Records records; otherwise the last batch is acquired to its end
	Bytes   int
	MinOne  bool // the first batch may be larger than Bytes
}

// Acquired is an inclusive range of records that a session has acquired.
type Acquired struct {
	First, Last int64
	Deliveries  int16 // the delivery count, including this delivery
}

// Delivery is the result of Acquire. It must not be sent to the consumer before Wait has returned nil (rule S2).
type Delivery struct {
	Acquired []Acquired
	Records  int64
	Batches  []segment.Range // the batches with the acquired records; readable until Release is called
	Bytes    int
	Wait     Wait

	// If there are no records, one of these channels is closed when another attempt may find some.
	Changed [2]<-chan struct{}
	// AtLockLimit is set if there are no records, and new ones must wait for an acknowledgement.
	AtLockLimit bool

	batches partition.BatchIterator
	sent    int64 // the offset after the last batch in Batches
}

// fits reports whether the byte limit leaves room for a batch.
func (d *Delivery) fits(b *partition.Batch, limits Limits) bool {
	return b.Last < d.sent || d.Bytes+b.Size <= limits.Bytes || (d.Bytes == 0 && limits.MinOne)
}

// add appends acquired records, and their batch unless it is already included.
func (d *Delivery) add(b *partition.Batch, a Acquired) {
	d.Records += a.Last - a.First + 1
	if k := len(d.Acquired) - 1; k >= 0 && d.Acquired[k].Last+1 == a.First && d.Acquired[k].Deliveries == a.Deliveries {
		d.Acquired[k].Last = a.Last
	} else {
		d.Acquired = append(d.Acquired, a)
	}
	if b.Last < d.sent {
		return
	}
	d.sent = b.Last + 1
	d.Bytes += b.Size
	if k := len(d.Batches) - 1; k >= 0 && d.Batches[k].File == b.File && d.Batches[k].Pos+int64(d.Batches[k].Len) == b.Pos {
		d.Batches[k].Len += b.Size
	} else {
		d.Batches = append(d.Batches, segment.Range{File: b.File, Pos: b.Pos, Len: b.Size})
	}
}

// Release gives up the references that keep d.Batches readable. It may be called on a zero Delivery, and more than
// once.
func (d *Delivery) Release() {
	d.batches.Release()
	d.Batches = nil
}

var alreadyClosed = func() chan struct{} {
	c := make(chan struct{})
	close(c)
	return c
}()

func (b *sharePartition) acquire(c *Session, limits Limits) (Delivery, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.ledger == nil || c.isClosed() {
		delete(b.sessions, c)
		c.lost(b)
		return Delivery{}, ErrNotOpen
	}
	b.sessions[c] = true
	b.trim()
	set := c.s.settings(c.group)
	if set.err != nil {
		return Delivery{}, set.err
	}
	a := acquisition{
		b: b, holder: c, limits: limits, set: set, until: time.Now().Add(set.LockDuration),
		// Get the channels before reading the end offset, so that no record is missed.
		Changed: [2]<-chan struct{}{b.l.log.Changed(), b.changes()},
		batches: partition.BatchIterator{
			Log: b.l.log, End: b.end(set), ReadCommitted: set.ReadCommitted, HeadersOnly: true, NoWait: true,
		},
	}
	err := a.run()
	a.Wait = b.flush().wait
	if errors.Is(err, partition.ErrOffsetOutOfRange) { // the log start has moved meanwhile
		err, a.Changed[0] = nil, alreadyClosed
	}
	if errors.Is(err, partition.ErrDownloading) { // its end closes Changed[0]
		err = nil
	}
	if a.Records == 0 {
		a.Release()
		a.AtLockLimit = b.ledger.unsettled >= set.MaxLocks
		return a.Delivery, err
	}
	c.s.count(acquiredRecords, a.Records)
	b.scheduleExpiry(a.until)
	return a.Delivery, nil // if there was an error, the next call will report it
}

// acquisition is the state of one call of Acquire, which holds the share partition's lock.
type acquisition struct {
	Delivery
	b      *sharePartition
	holder *Session
	limits Limits
	set    *settings
	until  time.Time
	full   bool // a limit is reached
}

// run acquires released records first, and then records that were never delivered.
func (a *acquisition) run() error {
	ledger := a.b.ledger
	for at := int64(0); !a.full; {
		want, ok := a.candidate(at)
		if !ok || (a.Records >= a.limits.Records && want.first >= a.sent) {
			return nil
		}
		if a.batches.Scanned() >= maxScan {
			a.Changed[0] = alreadyClosed
			return nil
		}
		b, err := a.batches.Seek(a.holder.s.ctx, want.first)
		if err != nil {
			return err
		}
		switch {
		case b == nil || b.First > want.first: // compaction has removed these records
			if b != nil {
				want = want.cut(0, b.First-1)
			}
			a.b.settle(want.first, want.last)
		case b.Aborted || b.Empty:
			want = want.cut(0, b.Last)
			a.b.settle(want.first, want.last)
		case a.set.filtered() && want.first >= ledger.next:
			want = want.cut(0, b.Last)
			err = a.takeMatches(want, b)
		default:
			want = want.cut(0, b.Last)
			a.take(want, b)
		}
		if err != nil {
			return err
		}
		at = want.last + 1
	}
	return nil
}

// candidate returns the first span that may be acquired, starting at the given offset.
func (a *acquisition) candidate(at int64) (span, bool) {
	ledger := a.b.ledger
	for i := ledger.from(at); i < len(ledger.spans); i++ {
		if s := &ledger.spans[i]; s.ready() && !a.defersToOthers(s) {
			want := s.cut(at, a.batches.End-1)
			return want, want.first <= want.last
		}
	}
	fresh := span{first: ledger.next, last: a.batches.End - 1, status: open}
	return fresh, fresh.first <= fresh.last && ledger.unsettled < a.set.MaxLocks
}

// defersToOthers reports whether this session has just failed the records, and must leave them to other sessions for
// now. See othersFirst.
func (a *acquisition) defersToOthers(s *span) bool {
	if s.failed != a.holder || len(a.b.sessions) == 1 || !time.Now().Before(s.until) {
		return false
	}
	a.b.scheduleExpiry(s.until)
	return true
}

// takeMatches acquires the records that match the group's filter, and settles the others.
func (a *acquisition) takeMatches(want span, b *partition.Batch) error {
	matches, more, err := matchingSpans(&a.batches, want, a.set)
	if err != nil {
		return err
	}
	passed := func(last int64) {
		if first := a.b.ledger.next; first <= last {
			a.b.l.s.count(filteredRecords, last-first+1)
			a.b.settle(first, last)
		}
	}
	for _, m := range matches {
		passed(m.first - 1)
		a.take(m, b)
		if a.b.ledger.next <= m.last {
			return nil
		}
	}
	if !more {
		passed(want.last)
	}
	return nil
}

// take acquires as many of the wanted records of a batch as the limits allow. If some remain, it sets a.full.
func (a *acquisition) take(want span, b *partition.Batch) {
	n := want.size()
	if want.first >= a.b.ledger.next {
		n = min(n, a.set.MaxLocks-a.b.ledger.unsettled)
	}
	if a.limits.Strict {
		n = min(n, a.limits.Records-a.Records)
	}
	part, suspect := a.portion(want, b)
	n = min(n, part)
	if n <= 0 || !a.fits(b, a.limits) || (suspect && a.Records > 0) || (b.Last >= a.sent && a.Records >= a.limits.Records) {
		a.full = true
		return
	}
	a.full = suspect || n < want.size()
	want.last = want.first + n - 1
	want.deliveries = min(want.deliveries+1, maxDeliveries)
	want.claim = claim{holder: a.holder, until: a.until}
	a.b.write(want)
	a.add(b, Acquired{want.first, want.last, int16(want.deliveries)})
}

// portion returns how many records of a batch may be delivered together. Records that have failed repeatedly are
// suspected of being poison messages. They are delivered apart from other records, in groups that shrink with each
// failure, and singly on their last attempt. This keeps a poison message from using up the delivery attempts of its
// neighbors.
func (a *acquisition) portion(want span, b *partition.Batch) (n int64, suspect bool) {
	failures, limit := int(want.failures), a.set.DeliveryLimit
	from := max(2, (limit+1)/2)
	switch {
	case failures < from:
		return want.size(), false
	case failures >= limit-1:
		return 1, true
	}
	return max((b.Last-b.First+1)>>(failures-from+1), 1), true
}
