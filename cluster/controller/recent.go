package controller

import (
	"bytes"
	"sync"

	"github.com/hashicorp/raft"
)

// recent caches the newest log entries: up to recentEntries entries of at most recentBytes each. These entries are read
// often. The leader reads the last entry for each follower at every CommitTimeout, and each member reads the entries
// that it has just stored in order to apply them.
//
// Only the log's writer adds entries, so that a truncated entry can never reappear.
type recent struct {
	mu   sync.RWMutex            // guards the fields below
	logs [recentEntries]raft.Log // by index modulo recentEntries; Index 0 marks an empty slot
}

const (
	recentEntries = 256
	recentBytes   = 8 << 10
)

// put caches a copy of l without its Extensions, unless it is too large.
func (r *recent) put(l *raft.Log) {
	r.mu.Lock()
	defer r.mu.Unlock()
	at := &r.logs[l.Index%recentEntries]
	if len(l.Data) > recentBytes {
		*at = raft.Log{}
		return
	}
	*at = *l
	at.Data, at.Extensions = bytes.Clone(l.Data), nil // the transport reuses the buffer of a received entry
}

// get copies a cached entry into l, and reports whether it was found. Its Data is shared and must not be modified.
func (r *recent) get(index uint64, l *raft.Log) bool {
	r.mu.RLock()
	defer r.mu.RUnlock()
	at := &r.logs[index%recentEntries]
	if index == 0 || at.Index != index {
		return false
	}
	*l = *at
	return true
}

// forget drops the entries from first to last.
func (r *recent) forget(first, last uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for i := range r.logs {
		if x := r.logs[i].Index; x >= first && x <= last {
			r.logs[i] = raft.Log{}
		}
	}
}
