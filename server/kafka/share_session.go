package kafka

import (
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/protocol"
	"github.com/balsa-broker/balsa/service/gateway"
)

// A share session is a broker's state for one member of a share group: its partitions and the epoch of its next
// request. Epoch 0 opens a session and -1 closes it. A session also ends when its connection closes or its member opens
// another one. Its acquired records are then released immediately.

// maxSharePartitions bounds the partitions of a share session.
const maxSharePartitions = 10_000

type shareSession struct {
	*gateway.ShareMember
	owner *conn

	delivered atomic.Pointer[time.Time] // when a fetch last acquired records; nil before the first

	// Guarded by shareSessions.mu.
	epoch      int32
	partitions []meta.PartitionKey // never changed in place
	turn       int                 // counts fetches, so that each starts with a different partition
}

type shareMember struct{ group, member string }

// shareSessions holds a broker's share sessions. It is safe for concurrent use.
type shareSessions struct {
	mu  sync.Mutex
	all map[shareMember]*shareSession
}

func (t *shareSessions) count() int {
	t.mu.Lock()
	defer t.mu.Unlock()
	return len(t.all)
}

// open begins a session, and ends the member's previous session.
func (t *shareSessions) open(k *conn, group *gateway.ShareGroup, key shareMember) (*shareSession, error) {
	t.mu.Lock()
	old := t.all[key]
	if old == nil && len(t.all) >= k.s.config().ShareSessions() {
		t.mu.Unlock()
		return nil, apiError(protocol.ShareSessionLimitReached, "The broker has as many share sessions as group.share.max.share.sessions allows.")
	}
	if t.all == nil {
		t.all = map[shareMember]*shareSession{}
	}
	session := &shareSession{ShareMember: group.NewMember(), owner: k, epoch: 1}
	t.all[key] = session
	t.mu.Unlock()
	k.sharing = true
	if old != nil {
		old.Close()
	}
	return session, nil
}

// use finds a request's session and advances its epoch. After the final epoch, the caller must close the session.
func (t *shareSessions) use(key shareMember, epoch int32) (*shareSession, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	session := t.all[key]
	switch {
	case session == nil:
		return nil, apiError(protocol.ShareSessionNotFound, "The member has no share session with this broker.")
	case epoch == finalEpoch:
		delete(t.all, key)
	case epoch != session.epoch:
		return nil, apiError(protocol.InvalidShareSessionEpoch, "The share session expects another epoch.")
	default:
		session.epoch = epoch%math.MaxInt32 + 1
	}
	return session, nil
}

// update changes the partitions of a session, and returns them in the order for this fetch. It returns false if the
// session would have too many partitions.
func (t *shareSessions) update(session *shareSession, add, forget []meta.PartitionKey) ([]meta.PartitionKey, bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(add)+len(forget) > 0 {
		skip := make(seen[meta.PartitionKey], len(session.partitions)+len(add))
		for _, key := range forget {
			skip[key] = true
		}
		next := slices.DeleteFunc(slices.Concat(session.partitions, add), skip.again)
		if len(next) > maxSharePartitions {
			return nil, false
		}
		session.partitions = next
	}
	session.turn++
	first := session.turn % max(len(session.partitions), 1)
	return slices.Concat(session.partitions[first:], session.partitions[:first]), true
}

// closeOf ends the sessions that a connection has opened.
func (t *shareSessions) closeOf(k *conn) {
	var ended []*shareSession
	t.mu.Lock()
	for key, session := range t.all {
		if session.owner == k {
			ended = append(ended, session)
			delete(t.all, key)
		}
	}
	t.mu.Unlock()
	for _, session := range ended {
		session.Close()
	}
}
