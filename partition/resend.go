package partition

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

// The bounds of the pause before a leader resends entries that a follower could not store.
const (
	minResendPause = 10 * time.Millisecond
	maxResendPause = 10 * time.Second
)

// resender paces a leader's requests to the followers that cannot store entries. It replaces Raft's own backoff, which
// cannot be interrupted when a follower has space again. It belongs to one Raft instance.
type resender struct {
	followers sync.Map // raft.ServerID -> *failingFollower
	closed    chan struct{}
}

// failingFollower is a follower that could not store the last entries that it was sent.
type failingFollower struct {
	since time.Time
	full  atomic.Bool   // it has reported that it will keep rejecting the entries for lack of space
	ready chan struct{} // it has reported that it will accept them
}

// cannotStore reports whether a follower has rejected entries although they continue its log.
func cannotStore(q *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) bool {
	return !resp.Success && !resp.NoRetryBackoff && resp.Term == q.Term && len(q.Entries) > 0 &&
		resp.LastLog >= q.PrevLogEntry
}

// pace is called with each response before Raft sees it. If the follower could not store the entries, pace returns when
// they should be resent. The pause doubles with each attempt.
func (r *resender) pace(id raft.ServerID, q *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	if resp.Success && len(q.Entries) > 0 {
		r.followers.Delete(id)
	}
	if !cannotStore(q, resp) {
		return nil
	}
	known, _ := r.followers.LoadOrStore(id, &failingFollower{since: time.Now(), ready: make(chan struct{}, 1)})
	f := known.(*failingFollower)
	select {
	case <-time.After(min(max(time.Since(f.since), minResendPause), maxResendPause)):
	case <-f.ready:
	case <-r.closed:
		return raft.ErrTransportShutdown
	}
	resp.NoRetryBackoff = true
	return nil
}

// failing returns the state of a follower, or nil if it stores what it is sent.
func (r *resender) failing(follower Replica) *failingFollower {
	known, _ := r.followers.Load(follower.ServerID())
	f, _ := known.(*failingFollower)
	return f
}
