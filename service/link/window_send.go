package link

// This file has the methods of window for the destination's side.

import (
	"context"
	"time"
)

const (
	// maxBatch limits the messages that the sender takes at once.
	maxBatch = 256
	// maxInFlight is above the highest prefetch.
	maxInFlight = 1 << 16
)

// connect makes a connection the sink. With nothing to send, that is all the evidence that the destination can give.
func (w *window) connect(to sink) {
	w.update(func() {
		w.sink, w.alarm = to, ""
		if len(w.held) == 0 {
			w.trouble = nil
		}
	})
}

// disconnect forgets the sink, if there is one, and records why the destination cannot be used.
func (w *window) disconnect(reason error) {
	w.update(func() {
		w.sink, w.trouble, w.alarm = nil, reason, ""
		w.rewindLocked()
	})
}

// rewind makes the unconfirmed messages be sent again, beginning with a single one. If that one is the cause of the
// failure, the messages behind it are therefore not duplicated with each attempt.
func (w *window) rewind() { w.update(w.rewindLocked) }

func (w *window) rewindLocked() {
	for _, m := range w.held[:w.next] {
		m.inFlight = false
	}
	w.next, w.inFlight = 0, 0
	w.limit = 1
	w.refused = false
}

// take waits for messages to send, and appends them to batch. It returns none if the destination has refused a message,
// and has reported the outcomes of all others.
func (w *window) take(ctx context.Context, batch []*message) ([]*message, error) {
	w.mu.Lock()
	defer w.mu.Unlock()

	err := w.awaitLocked(ctx, func() bool {
		if w.refused {
			return w.inFlight == 0
		}
		for ; w.next < len(w.held) && w.inFlight < w.limit && len(batch) < maxBatch; w.next++ {
			if m := w.held[w.next]; !m.stored {
				m.inFlight = true
				w.inFlight++
				batch = append(batch, m)
			}
		}
		return len(batch) > 0
	})
	return batch, err
}

// settle records that the destination has stored a message, or why it has not. The caller must call advance soon.
func (w *window) settle(to sink, m *message, refusal error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if to != w.sink || !m.inFlight {
		return
	}

	m.inFlight = false
	w.inFlight--
	if refusal != nil {
		w.refused, w.trouble = true, refusal
		return
	}

	m.stored = true
	w.moved++
	w.lastMoved = time.Now()
	w.limit = min(w.limit+1, maxInFlight)
	if !w.refused {
		w.trouble = nil
	}
}
