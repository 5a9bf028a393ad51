package queue

import (
	"errors"

	"github.com/balsa-broker/balsa/queue/ledger"
)

const (
	// weighAtOnce bounds the bytes that are read in one go to learn the sizes of messages. A new leader reads the whole backlog.
	weighAtOnce = 32 << 20
	// weighReturned bounds the returned messages that are weighed one by one. The others count as much as these on average.
	weighReturned = 100
)

// weight is the size of the bodies of the messages that were never assigned, by batch. Only queues that limit it have one
// (x-max-length-bytes), and tending.weighing guards it.
type weight struct {
	next    int64 // the batches before were weighed
	batches []weighed
}

type weighed struct{ next, bytes int64 }

// weigh finds out how heavy the ready messages are, and removes the oldest ones while they are too heavy.
func (l *lead) weigh(limits *limits) {
	l.tending.weighing.Lock()
	defer l.tending.weighing.Unlock()
	w := &l.tending.weight
	if limits.maxBytes < 0 {
		*w = weight{}
		return
	}
	for l.leads() {
		var next, below, end, returned int64
		var oldest []ledger.Range
		l.view(func(book *ledger.Ledger) {
			next, below, end, returned = book.Next(), countedBelow(book), book.End(), admitted(book)
			oldest = book.OldestReady(deliverAtOnce, knownBelow(book))
		})
		if limits.refuses {
			below = end
		}
		total, more := w.of(l, next, below, end)
		if more {
			l.plan(0)
			return
		}
		if returned > 0 {
			sum, count := int64(0), int64(0)
			l.bodies(oldest, end, func(_ uint64, bytes int64) bool {
				sum, count = sum+bytes, count+1
				return count < min(returned, weighReturned)
			})
			if count > 0 {
				total += sum * returned / count
			}
		}
		l.tending.bytes.Store(total)
		excess := total - limits.maxBytes
		if excess <= 0 || limits.refuses || len(oldest) == 0 {
			return
		}
		var gone []ledger.Range
		l.bodies(oldest, end, func(offset uint64, bytes int64) bool {
			gone = append(gone, ledger.Range{First: offset, Last: offset})
			excess -= bytes
			return excess > 0
		})
		if !l.dropExcess(limits, gone) {
			return
		}
	}
}

// of returns the size of the bodies from offset next to below. more says that some of them were not weighed yet. end is that of the ledger.
func (w *weight) of(l *lead, next, below, end int64) (total int64, more bool) {
	for len(w.batches) > 0 && w.batches[0].next <= next {
		w.batches = w.batches[1:]
	}
	if w.next = max(w.next, next); len(w.batches) > 0 { // some of the first batch may be assigned by now
		if b, err := l.messages.batch(l, next, end); err == nil {
			w.batches[0].bytes = b.bytes(next)
		}
	}
	for read := int64(0); w.next < below; {
		if read >= weighAtOnce {
			return 0, true
		}
		b, err := l.messages.batch(l, w.next, end)
		if err != nil {
			return 0, !errors.Is(err, errNoMessage) && l.s.sleep(letterRetry) == nil
		}
		bytes := b.bytes(w.next)
		w.batches = append(w.batches, weighed{b.next, bytes})
		w.next = b.next
		read += bytes
	}
	for _, b := range w.batches {
		total += b.bytes
	}
	return total, false
}

// bytes returns the size of the bodies from an offset on.
func (b *batch) bytes(from int64) (sum int64) {
	for i := range b.stored {
		if b.stored[i].offset >= from {
			sum += int64(len(b.stored[i].message.Body))
		}
	}
	return sum
}

// bodies calls f with the size of each body until it returns false.
func (l *lead) bodies(ranges []ledger.Range, end int64, f func(offset uint64, bytes int64) bool) {
	for _, r := range ranges {
		for offset := r.First; offset <= r.Last; offset++ {
			m, err := l.messages.read(l, int64(offset), end)
			if err != nil && !errors.Is(err, errNoMessage) || !f(offset, int64(len(m.message.Body))) {
				return
			}
		}
	}
}

// full says that the queue refuses new messages.
func (l *lead) full() bool {
	limits := l.tending.limits.Load()
	if limits == nil || !limits.refuses {
		return false
	}
	if limits.maxBytes >= 0 && l.tending.bytes.Load() >= limits.maxBytes {
		return true
	}
	ready := int64(0)
	l.view(func(book *ledger.Ledger) { ready = book.Ready() })
	return limits.maxLength >= 0 && ready >= limits.maxLength
}
