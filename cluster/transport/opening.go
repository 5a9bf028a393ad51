package transport

import "github.com/hashicorp/raft"

// A wake or a failover needs four round trips in a row: a poll, a vote and two AppendEntries. On a congested link, each
// would wait behind the load of all other groups, so they use the election connection. This file selects the
// AppendEntries, which are called the opening of a term. They are never pipelined, so later ones cannot overtake them.

const (
	// openingRequests covers the request that finds the end of the follower's log, and the entries that waited for it.
	openingRequests = 2
	// maxOpeningBytes limits the entries of one request, so that they do not delay other elections.
	maxOpeningBytes = 4 << 10
)

// appendConn returns the connection for an AppendEntries outside a pipeline.
func (e *Endpoint) appendConn(l *link, f *follower, q *raft.AppendEntriesRequest) *conn {
	if l.election != nil && f.sentIn(q.Term) < openingRequests && e.fitsOpening(q.Entries) {
		return l.election
	}
	return l.data
}

// fitsOpening has to encode the entries, because they may only refer to their data.
func (e *Endpoint) fitsOpening(entries []*raft.Log) bool {
	if len(entries) == 0 {
		return true
	}
	encoded, n, err := e.group.EncodeEntries(nil, entries, maxOpeningBytes)
	return err == nil && n == len(entries) && len(encoded) <= maxOpeningBytes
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
