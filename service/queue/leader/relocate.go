package leader

import (
	"bytes"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/balsa-broker/balsa/protocol/record"
	"github.com/balsa-broker/balsa/service/queue/ledger"
	"github.com/balsa-broker/balsa/service/queue/message"
	"github.com/balsa-broker/balsa/service/queue/rpc"
)

// A log cannot be truncated past its oldest unsettled message, so one message that is delayed for a year would keep all
// later messages on disk. The leader therefore copies such messages to the end of the log. A copy takes effect only
// when a Relocate command replaces the original with it (rule Q18). That command is logged when the copy is admitted,
// so a later leader can finish the relocation.

const (
	// relocateEvery is how often a leader checks whether relocation would free space.
	relocateEvery = time.Minute
	// A message is copied only if its remaining delay is longer than relocateBeyond.
	relocateBeyond = 10 * time.Minute
	// Messages are relocated only if the log is at least relocateGain times as large as each of these: one segment, the
	// log's unsettled messages, and the copies that the previous relocation wrote.
	relocateGain = 4
	// headerCopyOf is the last header of a copy. Its value is the fields of the struct origin, as text.
	headerCopyOf = "balsa-copy-of"
)

// origin identifies the message of which a record is a copy.
type origin struct {
	offset, due int64 // identify the record to replace, which may itself be a copy
	first, time int64 // the offset and time at which the message was first published
}

// relocation is the state of a leader's relocation of delayed messages.
type relocation struct {
	running atomic.Bool
	looked  time.Time // the time of the last check; guarded by x.running
	copied  int64     // the bytes that the last relocation copied; guarded by x.running
}

// asStored parses a record. It also returns the record as it was first published: for a relocated copy, that is without
// headerCopyOf and with the original offset and time. Records with a producer ID are never copies, so their headers are
// not searched.
func asStored(p *message.Parser, b record.Batch, r *record.Record) (stored, *record.Record) {
	m := stored{offset: r.Offset, time: r.Timestamp, key: r.Key}
	if r.NumHeaders > 0 && b.ProducerID() < 0 {
		if m.origin = originOf(r); m.origin != nil {
			first := *r
			first.NumHeaders--
			first.Offset, first.Timestamp = m.origin.first, m.origin.time
			m.time, r = first.Timestamp, &first
		}
	}
	m.message = p.Parse(r)
	return m, r
}

// originOf returns the origin of a copy, or nil if r is not a copy.
func originOf(r *record.Record) *origin {
	var last record.Header
	r.Headers(func(h record.Header) bool { last = h; return true })
	if string(last.Key) != headerCopyOf {
		return nil
	}
	o := &origin{}
	_, err := fmt.Sscan(string(last.Value), &o.offset, &o.due, &o.first, &o.time)
	if err != nil || o.first < 0 || o.first > o.offset || o.offset >= r.Offset || o.time < 0 {
		return nil
	}
	return o
}

// first returns the offset at which the message was first published.
func (m *stored) first() int64 {
	if m.origin != nil {
		return m.origin.first
	}
	return m.offset
}

// replaces reports whether the copy c may replace its original. The two messages must be identical, because Kafka
// clients can also write headerCopyOf and could otherwise alter other publishers' messages.
func (l *Leadership) replaces(c *stored, end int64) bool {
	waits := false
	l.View(func(state *ledger.Ledger) { waits = state.DelayedUntil(c.origin.offset, c.origin.due) })
	if !waits || l.half {
		return false
	}
	old, err := l.messages.read(l, c.origin.offset, end)
	if err != nil {
		return false // the original stays
	}
	return old.first() == c.first() && old.time == c.time && (old.key == nil) == (c.key == nil) && bytes.Equal(old.key, c.key) &&
		bytes.Equal(message.AppendRecord(nil, 0, 0, nil, &old.message), message.AppendRecord(nil, 0, 0, nil, &c.message))
}

// orphaned reports whether the copy c is all that a rewind has left of its message.
func (l *Leadership) orphaned(c *stored) (orphaned bool) {
	l.View(func(state *ledger.Ledger) { orphaned = state.Orphaned(c.offset, c.origin.offset) })
	return orphaned && !l.half
}

// relocateIfDue starts l.relocate in the background, at most once per relocateEvery.
func (l *Leadership) relocateIfDue(now time.Time) {
	x := &l.relocation
	if l.half || x.running.Swap(true) {
		return
	}
	delayed := false
	if now.Sub(x.looked) >= relocateEvery {
		x.looked = now
		l.View(func(state *ledger.Ledger) { delayed = state.Delayed() > 0 })
	}
	if !delayed {
		x.running.Store(false)
		return
	}
	l.s.Go(func() {
		defer x.running.Store(false)
		l.relocate()
	})
}

// relocate copies the delayed messages in the older half of the log, if that frees enough space.
func (l *Leadership) relocate() {
	x, settings := &l.relocation, l.log.Config()
	now, trusted := l.clock()
	if !trusted || settings.RetentionTime < 0 ||
		l.onHold() || // a copy would look like a new message
		l.log.Summary().Size < relocateGain*max(settings.SegmentBytes, x.copied) {
		return
	}
	dues, start, end := l.pinningMessages(now + relocateBeyond.Milliseconds())
	if _, pins := dues[start]; !pins || time.Since(l.oldest.at(l, start, end)) < settings.RetentionTime {
		return
	}
	offsets := make([]int64, 0, len(dues))
	for offset := range dues {
		offsets = append(offsets, offset)
	}
	slices.Sort(offsets)
	batch := &record.Builder{}
	flush := func() bool {
		x.copied += int64(batch.Bytes())
		count := int64(batch.Len())
		done := count == 0
		if !done && l.Active() {
			outcome, _ := l.s.appendBatch(l.ctx, l.key, batch.Build(), 0, nil)
			done = outcome == rpc.AppendStored
		}
		if done {
			l.s.Counters.Relocated.Add(count)
		}
		batch = &record.Builder{}
		return done
	}
	x.copied = 0
	complete := l.eachStored(offsets, end, func(m *stored, r *record.Record) bool {
		if l.hasLeft(m) {
			return true
		}
		var headers []record.Header
		r.Headers(func(h record.Header) bool { headers = append(headers, h); return true })
		from := fmt.Appendf(nil, "%d %d %d %d", m.offset, dues[m.offset], m.first(), m.time)
		if batch.Bytes()+m.message.Size() > rpc.BatchBytes && !flush() {
			return false // the next relocation copies the remaining messages
		}
		batch.Add(now, r.Key, r.Value, append(headers, record.Header{Key: []byte(headerCopyOf), Value: from})...)
		return true
	})
	if complete {
		flush()
	}
}

// pinningMessages returns a map from offset to due time for the delayed messages in the older half of the log that are
// due after the time `beyond`. It returns no messages unless at least three quarters of the log is settled.
func (l *Leadership) pinningMessages(beyond int64) (dues map[int64]int64, start, end int64) {
	l.View(func(state *ledger.Ledger) {
		start, end = state.Start(), state.End()
		unsettled := state.Ready() + state.Unacked() + state.Delayed() + state.Blocked() + state.Dead()
		if state.Setting(ledger.NeedsAdmission) == 0 || state.Unadmitted() > deliverAtOnce ||
			relocateGain*unsettled > end-start {
			return
		}
		dues = map[int64]int64{}
		state.EachDelayed(func(offset, due int64) bool {
			if due > beyond && due < Held && offset <= start+(end-start)/2 {
				dues[offset] = due
			}
			return true
		})
	})
	return dues, start, end
}
