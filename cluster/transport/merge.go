package transport

import (
	"github.com/hashicorp/raft"

	"github.com/balsa-broker/balsa/internal/iolock"
)

// Raft syncs once for each AppendEntries. A leader with a faster disk sends them faster than that, so its follower
// would fall ever further behind. While Raft stores entries, the requests that continue each other are therefore merged
// into one, which the leader could have sent itself. Each of them gets the response to the merged request.

// maxMergedRequests bounds the requests without entries too, which no window counts.
const maxMergedRequests = 128

// mergedAppend is an AppendEntries with entries, and the requests from which it was made.
type mergedAppend struct {
	q        *raft.AppendEntriesRequest
	requests []*inbound
	bytes    int
}

// appendMerger holds the request that grows while Raft stores earlier entries.
type appendMerger struct {
	// mu guards the fields below. It is held while a merged request enters Raft's channel, so that nothing overtakes
	// that request.
	mu      iolock.Mutex
	storing int           // merged requests that were passed to Raft and are not answered
	waiting *mergedAppend // nil unless storing is positive
}

// add appends a request if it continues the merged one, and reports whether it did.
func (m *mergedAppend) add(it *inbound, q *raft.AppendEntriesRequest, maxBytes int64) bool {
	first, last := m.requests[0], m.q.Entries[len(m.q.Entries)-1]
	sameLeader := it.c == first.c && it.route == first.route && q.Term == m.q.Term
	continues := q.PrevLogEntry == last.Index && q.PrevLogTerm == last.Term
	// Entries that were sent early can precede an empty request that names an earlier entry. A heartbeat names none.
	isOvertaken := len(q.Entries) == 0 && q.PrevLogEntry > 0 && q.PrevLogEntry < last.Index
	fits := len(m.requests) < maxMergedRequests && int64(m.bytes+len(it.entries)) <= maxBytes
	if !sameLeader || (!continues && !isOvertaken) || !fits {
		return false
	}

	m.q.Entries = append(m.q.Entries, q.Entries...)
	m.q.LeaderCommitIndex = max(m.q.LeaderCommitIndex, q.LeaderCommitIndex) // each satisfies safety rule 4
	m.requests = append(m.requests, it)
	m.bytes += len(it.entries)
	return true
}

// deliverAppend passes an AppendEntries to Raft. One with entries waits for further ones while Raft stores others.
func (e *Endpoint) deliverAppend(it *inbound, q *raft.AppendEntriesRequest) {
	m := &e.merger
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.waiting != nil && m.waiting.add(it, q, e.m.o.MaxMergedBytes) {
		return
	}

	// Everything that arrived earlier goes first.
	e.deliverWaitingLocked()
	e.admitHeartbeats(it, q)
	if len(q.Entries) == 0 {
		e.deliver(it, q)
		return
	}

	m.waiting = &mergedAppend{q: q, requests: []*inbound{it}, bytes: len(it.entries)}
	if m.storing == 0 {
		e.deliverWaitingLocked()
	}
}

// deliverWaiting ends the merging. It must precede every other request, so that Raft sees them in their order.
func (e *Endpoint) deliverWaiting() {
	e.merger.mu.Lock()
	defer e.merger.mu.Unlock()
	e.deliverWaitingLocked()
}

func (e *Endpoint) deliverWaitingLocked() {
	m := &e.merger
	if m.waiting == nil {
		return
	}

	if e.replica&ControllerBit != 0 {
		e.commitFirst(m.waiting.q)
	}
	a := &pendingAnswer{merged: m.waiting.requests}
	e.submit(a, m.waiting.q)
	m.waiting = nil
	m.storing++
}

// commitFirst lets Raft apply the earlier entries that a request commits before it stores the request's own. A change
// of the metadata waits until every broker has applied it, and would otherwise wait for the next change's syncs too.
func (e *Endpoint) commitFirst(q *raft.AppendEntriesRequest) {
	empty := *q
	empty.Entries = nil
	empty.LeaderCommitIndex = min(q.LeaderCommitIndex, q.PrevLogEntry) // safety rule 4
	if empty.LeaderCommitIndex > e.group.Committed() {
		e.submit(&pendingAnswer{after: func(raft.RPCResponse) {}}, &empty)
	}
}

// stored records that Raft has answered a merged request, and keeps Raft busy with the next one.
func (e *Endpoint) stored() {
	m := &e.merger
	m.mu.Lock()
	defer m.mu.Unlock()
	m.storing--
	if m.storing == 0 {
		e.deliverWaitingLocked()
	}
}
