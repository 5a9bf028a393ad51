package leader

import (
	"bytes"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/protocol/record"
	"github.com/balsa-broker/balsa/queue/ledger"
	"github.com/balsa-broker/balsa/queue/message"
	"github.com/balsa-broker/balsa/queue/rpc"
)

// A log begins at its oldest message that is not settled. So one message that is delayed for a year would keep all that was published after it.
// The leader copies such messages to the end of the log. A copy counts only when the command Move puts it in the place of its original (rule Q18).
// The leader logs that command when it screens the copy, so a later leader does it, too.

const (
	// relocateEvery is how often a leader looks whether copies would free space.
	relocateEvery = time.Minute
	// relocateBeyond: a message that is due sooner is not worth a copy.
	relocateBeyond = 10 * time.Minute
	// relocateGain is how many times the log must be larger than a segment, than its unsettled part, and than the last copies.
	relocateGain = 4
	// headerCopyOf is the last header of a copy. Its value is an origin.
	headerCopyOf = "balsa-copy-of"
)

// origin says whose copy a record is.
type origin struct {
	offset, due int64 // of the record that it replaces, which may be a copy itself
	first, time int64 // the offset and the time that the message got when it was published
}

// relocation is the state of a leader's copying.
type relocation struct {
	running atomic.Bool
	looked  time.Time // only the holder of running uses it
	copied  int64     // the same: bytes of the last round
}

// asStored returns the message of a record, and the record without the header of a copy. A copy gives the message of its original. Pipes have
// a producer ID and write no copies, so their records are not searched for the header.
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

// originOf returns nil if r is no copy.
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

// first is the offset that the message got when it was published.
func (m *stored) first() int64 {
	if m.origin != nil {
		return m.origin.first
	}
	return m.offset
}

// replaces says whether a copy is to take the place of its original. Kafka clients can write the header, too. So the copy must be the same message,
// or a publisher could change the messages of others.
func (l *Leadership) replaces(c *stored, end int64) bool {
	waits := false
	l.View(func(state *ledger.Ledger) { waits = state.DelayedUntil(c.origin.offset, c.origin.due) })
	if !waits || l.half || l.s.Node.Image().Feature(meta.FeatureBalsa) < meta.ShareLevel {
		return false
	}
	old, err := l.messages.read(l, c.origin.offset, end)
	if err != nil {
		return false // the original stays
	}
	return old.first() == c.first() && old.time == c.time && (old.key == nil) == (c.key == nil) && bytes.Equal(old.key, c.key) &&
		bytes.Equal(message.AppendRecord(nil, 0, 0, nil, &old.message), message.AppendRecord(nil, 0, 0, nil, &c.message))
}

// relocateIfDue begins a round of copying if it is time to look.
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
	if !trusted || settings.RetentionTime < 0 || l.log.Summary().Size < relocateGain*max(settings.SegmentBytes, x.copied) ||
		l.s.Node.Image().Feature(meta.FeatureBalsa) < meta.ShareLevel {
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
			outcome, _ := l.s.appendBatch(l.ctx, l.key, batch.Build())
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
		var headers []record.Header
		r.Headers(func(h record.Header) bool { headers = append(headers, h); return true })
		from := fmt.Appendf(nil, "%d %d %d %d", m.offset, dues[m.offset], m.first(), m.time)
		if batch.Bytes()+m.message.Size() > rpc.BatchBytes && !flush() {
			return false // the next round goes on
		}
		batch.Add(now, r.Key, r.Value, append(headers, record.Header{Key: []byte(headerCopyOf), Value: from})...)
		return true
	})
	if complete {
		flush()
	}
}

// pinningMessages returns the times of the messages in the older half of the log that are delayed beyond a time, by offset. It returns none unless most
// of the log is settled.
func (l *Leadership) pinningMessages(beyond int64) (dues map[int64]int64, start, end int64) {
	l.View(func(state *ledger.Ledger) {
		start, end = state.Start(), state.End()
		unsettled := state.Ready() + state.Unacked() + state.Delayed() + state.Blocked() + state.Dead()
		if state.Setting(ledger.NeedsAdmission) == 0 || state.Unadmitted() > deliverAtOnce || relocateGain*unsettled > end-start {
			return
		}
		dues = map[int64]int64{}
		state.EachDelayed(func(offset, due int64) bool {
			if due > beyond && offset <= start+(end-start)/2 {
				dues[offset] = due
			}
			return true
		})
	})
	return dues, start, end
}
