package transport

import "github.com/hashicorp/raft"

// A wake or a failover needs four round trips in a row: a poll, a vote and two AppendEntries. On a congested link, each
// would wait behind the load of all other groups, so they use the election connection. This file selects the
// AppendEntries, which are called the opening of a term. They are never pipelined, so later ones cannot overtake them.

const (
	// openingRequests covers the request that finds the end of the follower's log, and the entries that waited for it.
	openingRequests = 2
	// These limit the entries of one request and of all groups on a link, so that they do not delay other elections.
	maxOpeningBytes         = 4 << 10
	maxOpeningBytesInFlight = 16 << 10
)

// appendConn returns the connection for an AppendEntries outside a pipeline. The caller calls done when the request
// has ended.
func (e *Endpoint) appendConn(l *link, f *follower, q *raft.AppendEntriesRequest) (c *conn, done func()) {
	if f.sentIn(q.Term) >= openingRequests {
		return l.laneOf(e.replica), func() {}
	}
	if size, fits := e.openingSize(q.Entries); fits && l.openingBytes.TryAcquire(size) {
		return l.election, func() { l.openingBytes.Release(size) }
	}
	return l.laneOf(e.replica), func() {}
}

// openingSize has to encode the entries, because they may only refer to their data.
func (e *Endpoint) openingSize(entries []*raft.Log) (size int64, fits bool) {
	if len(entries) == 0 {
		return 0, true
	}
	encoded, n, err := e.group.EncodeEntries(nil, entries, maxOpeningBytes)
	return int64(len(encoded)), err == nil && n == len(entries) && len(encoded) <= maxOpeningBytes
}

// sentIn returns the number of AppendEntries that were sent to the follower in a term.
func (f *follower) sentIn(term uint64) uint64 {
	f.mu.Lock()
	defer f.mu.Unlock()
	if term != f.term {
		return 0
	}
	return f.requests
}

// awaitsOpening reports whether the opening has begun, and entries up to the index last wait for its next request.
func (f *follower) awaitsOpening(last uint64) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.requests > 0 && f.requests < openingRequests && f.match < last
}
