package rocketmq

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
)

const (
	// lockTrust is how long a client works on a queue after it has asked for the lock.
	lockTrust = 30 * time.Second
	// handoverGap is the least time between the deliveries of two orderly consumers that never unlock. A lock lasts 60 s,
	// which is 30 s longer than its holder trusts it. The rest is a margin for a busy machine.
	handoverGap = 15 * time.Second
)

// history is what the clients of one cluster did and saw. Times count from the start of the run.
type history struct {
	acknowledged []placed   // in the order in which each queue's producer sent them
	delivered    []delivery // to orderly consumers, in the order of time
	tenures      []tenure   // of the one lock for which clients compete
	// committed stands for the producer's database. It has the outcome of every transaction that has ended.
	committed map[string]bool
	// booked has the transactional messages that a consumer received, and whether they were committed at that time.
	booked map[string]bool

	// The contents of the topics after the run.
	queues   [][]string
	payments []string
}

// placed is a message and its place in the ordered topic.
type placed struct {
	queue  int
	offset int64
	body   string
}

type delivery struct {
	placed
	member int
	at     time.Duration
}

// tenure is a time in which a client may rely on holding the lock.
type tenure struct {
	client   string
	from, to time.Duration
}

// violations returns the broken guarantees. Each begins with its kind: lost, order, holders or half.
func (h *history) violations() []string {
	return slices.Concat(h.checkSends(), h.checkDeliveries(), h.checkLock(), h.checkTransactions())
}

func (h *history) stored(p placed) bool {
	return p.offset >= 0 && p.offset < int64(len(h.queues[p.queue])) && h.queues[p.queue][p.offset] == p.body
}

func (h *history) checkSends() (found []string) {
	delivered := map[placed]bool{}
	for _, d := range h.delivered {
		delivered[d.placed] = true
	}
	previous := map[int]placed{}
	for _, p := range h.acknowledged {
		if !h.stored(p) || !delivered[p] {
			found = append(found, fmt.Sprintf("lost: %+v was acknowledged; stored: %v, delivered: %v", p, h.stored(p), delivered[p]))
		}
		if before, ok := previous[p.queue]; ok && before.offset >= p.offset {
			found = append(found, fmt.Sprintf("order: %+v was acknowledged before %+v was sent", before, p))
		}
		previous[p.queue] = p
	}
	return found
}

// checkDeliveries allows a consumer to repeat messages, but not to skip any.
func (h *history) checkDeliveries() (found []string) {
	next, last := map[int]int64{}, map[int]delivery{}
	for _, d := range h.delivered {
		if !h.stored(d.placed) {
			found = append(found, fmt.Sprintf("lost: %+v is not in the log", d))
		}
		if d.offset > next[d.queue] {
			found = append(found, fmt.Sprintf("order: %+v came before offset %d", d, next[d.queue]))
		}
		if before, ok := last[d.queue]; ok && before.member != d.member && d.at-before.at < handoverGap {
			found = append(found, fmt.Sprintf("holders: %+v came right after %+v", d, before))
		}
		next[d.queue], last[d.queue] = max(next[d.queue], d.offset+1), d
	}
	return found
}

func (h *history) checkLock() (found []string) {
	var longest tenure // the one that ends last, of those that began earlier
	for _, t := range slices.SortedFunc(slices.Values(h.tenures), func(a, b tenure) int { return cmp.Compare(a.from, b.from) }) {
		if t.from < min(longest.to, t.to) {
			found = append(found, fmt.Sprintf("holders: %+v overlaps %+v", t, longest))
		}
		if t.to > longest.to {
			longest = t
		}
	}
	return found
}

func (h *history) checkTransactions() (found []string) {
	for id, committed := range h.committed {
		if _, booked := h.booked[id]; committed && !booked {
			found = append(found, "half: "+id+" was committed but not delivered")
		}
	}
	for id, wasCommitted := range h.booked {
		if !wasCommitted {
			found = append(found, "half: "+id+" was delivered without a commit")
		}
	}
	for _, id := range h.payments {
		if !h.committed[id] {
			found = append(found, "half: "+id+" is in the topic without a commit")
		}
	}
	return found
}

func TestHistoryFindsEachViolation(t *testing.T) {
	a, b := placed{0, 0, "a"}, placed{0, 1, "b"}
	for _, c := range []struct {
		name, kind string
		change     func(*history)
	}{
		{"valid", "", func(*history) {}},
		{"not stored", "lost", func(h *history) { h.queues[0] = []string{"a", "other"} }},
		{"not delivered", "lost", func(h *history) { h.delivered = h.delivered[:1] }},
		{"stored out of order", "order", func(h *history) { slices.Reverse(h.acknowledged) }},
		{"skipped", "order", func(h *history) { h.delivered[0].placed, h.delivered[1].placed = b, a }},
		{"two consumers", "holders", func(h *history) { h.delivered[1].member = 1 }},
		{"two locks", "holders", func(h *history) { h.tenures[0].to = 4 }},
		{"commit ignored", "half", func(h *history) { delete(h.booked, "yes") }},
		{"delivered early", "half", func(h *history) { h.booked["yes"] = false }},
		{"rollback ignored", "half", func(h *history) { h.payments = append(h.payments, "no") }},
	} {
		h := &history{
			acknowledged: []placed{a, b}, queues: [][]string{{"a", "b"}},
			delivered: []delivery{{a, 0, 1}, {b, 0, 2}, {b, 1, time.Minute}},
			tenures:   []tenure{{"x", 1, 2}, {"y", 3, 5}},
			committed: map[string]bool{"yes": true, "no": false}, booked: map[string]bool{"yes": true}, payments: []string{"yes"},
		}
		c.change(h)
		found := h.violations()
		otherKind := func(v string) bool { return !strings.HasPrefix(v, c.kind+":") }
		if (len(found) > 0) != (c.kind != "") || slices.ContainsFunc(found, otherKind) {
			t.Errorf("%s: found %q", c.name, found)
		}
	}
}
