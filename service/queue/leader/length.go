package leader

import (
	"errors"

	"github.com/balsa-broker/balsa/service/queue/ledger"
	"github.com/balsa-broker/balsa/service/queue/options"
	"github.com/balsa-broker/balsa/service/queue/rpc"
)

// admitted counts the ready messages with offsets below Ledger.Next.
func admitted(state *ledger.Ledger) int64 { return state.Ready() - (state.End() - state.Next()) }

// countedBelow returns the offset below which messages count against the length limit of a queue that drops its oldest
// messages.
//
// Messages that await admission normally do not count, because they may turn out to be delayed, filtered or aborted.
// They do count if admission has stopped at the ledger's PendingLimit and the ledger has at least as many admitted
// ready messages as delayed messages.
func countedBelow(state *ledger.Ledger) int64 {
	if state.Setting(ledger.NeedsAdmission) != 0 && (state.Unadmitted() > 0 || state.Delayed() > admitted(state)) {
		return state.Next()
	}
	return state.End()
}

// counted returns the number of ready messages that count against the length limit. See countedBelow.
func counted(state *ledger.Ledger) int64 { return admitted(state) + countedBelow(state) - state.Next() }

// knownBelow returns the offset below which the ledger knows which records are ready.
func knownBelow(state *ledger.Ledger) int64 {
	if state.Admits() {
		return state.Next()
	}
	return state.End()
}

// enforceMaxLength drops the messages over the length limit of a queue that needs admission. Other queues use the
// ledger's MaxLength setting. That setting does not work here, because it would also count messages that turn out to be
// delayed.
func (l *Leadership) enforceMaxLength(limits *options.Queue) {
	for l.Active() {
		var gone []ledger.Range
		l.View(func(state *ledger.Ledger) {
			if excess := limits.Excess(counted(state)); excess > 0 && state.Setting(ledger.NeedsAdmission) != 0 {
				gone = state.OldestReady(excess, state.Next())
			}
		})
		if !l.dropExcess(limits, gone) {
			return
		}
	}
}

const (
	// measureAtOnce bounds the bytes that one maintenance run reads to measure the size of messages. A new leader has
	// to read the whole backlog.
	measureAtOnce = 32 << 20
	// sampleSize is how many of the requeued or admitted messages are measured. The rest are assumed to have the
	// average size of this sample.
	sampleSize = 100
)

// backlogBytes holds the body sizes of the messages that were never assigned, by batch. It is kept only for queues with
// x-max-length-bytes. maintenance.backlogMu guards it.
type backlogBytes struct {
	next    int64 // the first offset that was not measured
	batches []batchBytes
}

type batchBytes struct{ next, bytes int64 }

// enforceMaxBytes measures the ready messages, and drops the oldest while they exceed x-max-length-bytes.
func (l *Leadership) enforceMaxBytes(limits *options.Queue) {
	l.maintenance.backlogMu.Lock()
	defer l.maintenance.backlogMu.Unlock()
	w := &l.maintenance.backlog
	if limits.MaxBytes < 0 {
		*w = backlogBytes{}
		return
	}
	for l.Active() {
		var next, below, end, returned int64
		var oldest []ledger.Range
		l.View(func(state *ledger.Ledger) {
			next, below, end, returned = state.Next(), countedBelow(state), state.End(), admitted(state)
			oldest = state.OldestReady(deliverAtOnce, knownBelow(state))
		})
		if limits.RejectPublish {
			below = end
		}
		total, more := w.sum(l, next, below, end)
		if more {
			l.schedule(0)
			return
		}
		total += l.estimateBytes(oldest, returned, end) + l.waitingLetterBytes(limits)
		l.maintenance.bytes.Store(total)
		excess := total - limits.MaxBytes
		if excess <= 0 || limits.RejectPublish || len(oldest) == 0 {
			return
		}
		var gone []ledger.Range
		l.eachBodySize(oldest, end, func(offset uint64, bytes int64) bool {
			gone = append(gone, ledger.Range{First: offset, Last: offset})
			excess -= bytes
			return excess > 0
		})
		if !l.dropExcess(limits, gone) {
			return
		}
	}
}

// sum returns the total body size of the messages with offsets in [next, below). The result `more` reports that the
// measurement is incomplete. The argument `end` is the end of the ledger.
func (w *backlogBytes) sum(l *Leadership, next, below, end int64) (total int64, more bool) {
	for len(w.batches) > 0 && w.batches[0].next <= next {
		w.batches = w.batches[1:]
	}
	if w.next = max(w.next, next); len(w.batches) > 0 { // part of the first batch may have been assigned since it was measured
		if b, err := l.messages.batch(l, next, end); err == nil {
			w.batches[0].bytes = b.bytes(next, w.batches[0].next) // a higher memory limit gives larger parts
		}
	}
	for read := int64(0); w.next < below; {
		if read >= measureAtOnce {
			return 0, true
		}
		b, err := l.messages.batch(l, w.next, end)
		if err != nil {
			return 0, !errors.Is(err, rpc.ErrNoMessage) && l.s.Sleep(republishRetry) == nil
		}
		bytes := b.bytes(w.next, b.next)
		w.batches = append(w.batches, batchBytes{b.next, bytes})
		w.next = b.next
		read += bytes
	}
	for _, b := range w.batches {
		total += b.bytes
	}
	return total, false
}

// bytes returns the total body size of the batch's messages with offsets in [from, below).
func (b *cachedBatch) bytes(from, below int64) (sum int64) {
	for i := range b.stored {
		if offset := b.stored[i].offset; from <= offset && offset < below {
			sum += int64(len(b.stored[i].message.Body))
		}
	}
	return sum
}

// eachBodySize calls f with the offset and body size of each message in the ranges, until f returns false.
func (l *Leadership) eachBodySize(ranges []ledger.Range, end int64, f func(offset uint64, bytes int64) bool) {
	for _, r := range ranges {
		for offset := r.First; offset <= r.Last; offset++ {
			m, err := l.messages.read(l, int64(offset), end)
			if err != nil && !errors.Is(err, rpc.ErrNoMessage) || !f(offset, int64(len(m.message.Body))) {
				return
			}
		}
	}
}

// isFull reports whether the queue refuses new messages because of reject-publish.
func (l *Leadership) isFull() bool {
	limits := l.maintenance.limits.Load()
	if limits == nil || !limits.RejectPublish {
		return false
	}
	if limits.MaxBytes >= 0 && l.maintenance.bytes.Load() >= limits.MaxBytes {
		return true
	}
	ready := int64(0)
	l.View(func(state *ledger.Ledger) { ready = state.Ready() + waitingLetters(state, limits) })
	return limits.MaxLength >= 0 && ready >= limits.MaxLength
}

// waitingLetters returns the dead-lettered messages that count against the limits of a queue with reject-publish. As in
// RabbitMQ, they count with the strategy at-least-once, where nothing else would bound them.
func waitingLetters(state *ledger.Ledger, limits *options.Queue) int64 {
	if !limits.RejectPublish || !limits.AtLeastOnce {
		return 0
	}
	return state.Dead()
}

// waitingLetterBytes estimates the size of the messages that waitingLetters counts.
func (l *Leadership) waitingLetterBytes(limits *options.Queue) int64 {
	var sample []ledger.Range
	var letters, end int64
	l.View(func(state *ledger.Ledger) {
		letters, end = waitingLetters(state, limits), state.End()
		if letters == 0 {
			return
		}
		state.EachUnacked(ledger.Republisher, 0, func(d ledger.Delivery) bool {
			sample = append(sample, ledger.Range{First: uint64(d.Offset), Last: uint64(d.Offset)})
			return len(sample) < sampleSize
		})
	})
	return l.estimateBytes(sample, letters, end)
}

// estimateBytes returns the size of some messages, from that of the first ones, which are at the start of the ranges.
func (l *Leadership) estimateBytes(ranges []ledger.Range, messages, end int64) int64 {
	if messages <= 0 {
		return 0
	}
	sum, count := int64(0), int64(0)
	l.eachBodySize(ranges, end, func(_ uint64, bytes int64) bool {
		sum, count = sum+bytes, count+1
		return count < min(messages, sampleSize)
	})
	return sum * messages / max(count, 1)
}
