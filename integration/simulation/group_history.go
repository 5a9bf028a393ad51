//go:build linux

package simulation

import (
	"fmt"
	"slices"
	"sync"
	"time"
)

// groupHistory is what the clients of a GroupLoad have observed. Its methods may be called concurrently.
type groupHistory struct {
	mu        sync.Mutex // guards all fields
	sent      int
	confirmed []string              // the bodies that a broker has acknowledged to their producers
	processed map[receipt]bool      // the messages that a consumer has received and not given back
	settled   map[receipt]time.Time // when a broker confirmed the consumer's acknowledgement
	retried   int                   // messages that were processed at a later delivery than their first
	bad       []string
}

// receipt identifies a message within a group.
type receipt struct{ group, body string }

func newGroupHistory() *groupHistory {
	return &groupHistory{processed: map[receipt]bool{}, settled: map[receipt]time.Time{}}
}

// send calls store with a new body. If store succeeds, every group must process the message.
func (h *groupHistory) send(store func(body []byte) error) error {
	h.mu.Lock()
	h.sent++
	body := fmt.Sprint("message ", h.sent)
	h.mu.Unlock()
	if err := store([]byte(body)); err != nil {
		return err
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.confirmed = append(h.confirmed, body)
	return nil
}

func (h *groupHistory) process(r receipt, retried bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.processed[r] = true
	if retried {
		h.retried++
	}
}

func (h *groupHistory) settle(receipts []receipt) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, r := range receipts {
		h.settled[r] = time.Now()
	}
}

func (h *groupHistory) settledBefore(r receipt, t time.Time) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	at, ok := h.settled[r]
	return ok && !at.After(t)
}

// unprocessed returns the confirmed messages that a group has not processed.
func (h *groupHistory) unprocessed(group string) []string {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(h.confirmed), func(body string) bool {
		return h.processed[receipt{group, body}]
	})
}

// counts returns the numbers of confirmed sends, confirmed acknowledgements and retries.
func (h *groupHistory) counts() (confirmed, settled, retried int) {
	h.mu.Lock()
	defer h.mu.Unlock()
	return len(h.confirmed), len(h.settled), h.retried
}

func (h *groupHistory) violation(text string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if len(h.bad) < maxBad {
		h.bad = append(h.bad, text)
	}
}

// violations returns all violations. It counts the messages that are still unprocessed as lost.
func (h *groupHistory) violations() (bad []string) {
	for _, group := range []string{workers, auditors} {
		if lost := h.unprocessed(group); len(lost) > 0 {
			bad = append(bad, fmt.Sprintf("lost: the %s lack %d confirmed messages, first %q",
				group, len(lost), lost[:min(len(lost), maxBad)]))
		}
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	return append(bad, h.bad...)
}
