package kafka

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/balsa-broker/balsa/cluster/locate"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/retry"
)

// After a leader fails, its partition is leaderless for some tenths of a second. Clients do not expect that state,
// because Kafka's controller replaces a leader in a single step. librdkafka caches the state for five minutes and
// reports the partition as unknown. Responses that describe partitions therefore wait for elections.

// leaderTime is how long a response waits for elections.
const leaderTime = 2 * time.Second

type partitionKey struct {
	topic     meta.TopicID
	partition int32
}

// leaderless tracks partitions that have no leader although a majority of their replicas is alive.
type leaderless struct {
	mu sync.Mutex
	// timedOut holds the partitions for which a wait timed out. No response waits for them again until they have had a
	// leader.
	timedOut map[partitionKey]struct{}
}

// pending removes the timed-out partitions from parts.
func (l *leaderless) pending(parts []partitionKey) []partitionKey {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.DeleteFunc(parts, func(p partitionKey) bool {
		_, timedOut := l.timedOut[p]
		return timedOut
	})
}

func (l *leaderless) gaveUp(parts []partitionKey) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.timedOut == nil {
		l.timedOut = map[partitionKey]struct{}{}
	}
	for _, p := range parts {
		l.timedOut[p] = struct{}{}
	}
}

// forget drops the partitions that have a leader again or were deleted.
func (l *leaderless) forget(gone func(partitionKey) bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	maps.DeleteFunc(l.timedOut, func(p partitionKey, _ struct{}) bool { return gone(p) })
}

// clientLeader returns a partition's leader and epoch as a client may be told them. ok is false while there is no leader,
// or the leader has no epoch of its own yet (rule E1).
func (s *Server) clientLeader(id meta.TopicID, p int32) (_ locate.Leader, ok bool) {
	l, known := s.node.Leader(id, p)
	t, mp, exists := s.image().Lookup(id, p)
	if !known || !exists {
		return l, false
	}
	return s.node.ClientLeader(t, mp, l)
}

// withLeaders calls the function answer, which builds a response and returns the partitions that are electing a leader.
// If there are any, withLeaders waits for the elections and builds the response again.
func (s *Server) withLeaders(r *requestContext, answer func() []partitionKey) {
	led := func(p partitionKey) bool {
		l, known := s.clientLeader(p.topic, p.partition)
		return known && s.alive(s.image(), l.Node)
	}
	s.leaderless.forget(func(p partitionKey) bool { return s.image().TopicByID(p.topic) == nil || led(p) })
	parts := s.leaderless.pending(answer())
	until := time.Now().Add(leaderTime)
	backoff := retry.Backoff{Min: 5 * time.Millisecond, Max: 50 * time.Millisecond}
	for len(parts) > 0 {
		// The wait continues while this broker stops, because its own transfers cause elections.
		if backoff.Wait(r.ctx) != nil {
			return
		}
		parts = slices.DeleteFunc(parts, led)
		if time.Now().After(until) {
			s.leaderless.gaveUp(parts)
			answer()
			return
		}

		// Other elections may have begun meanwhile.
		if len(parts) == 0 {
			parts = s.leaderless.pending(answer())
		}
	}
}

// awaitSuccessor waits until another broker leads a partition, if this one has just transferred it. A producer then
// learns the new leader from its response. It would otherwise fetch metadata, which franz-go does at most every 5 s.
// Other elections are not awaited, because they take longer, and the wait delays the connection's other partitions.
func (s *Server) awaitSuccessor(ctx context.Context, p partitionKey) {
	backoff := retry.Backoff{Min: 2 * time.Millisecond, Max: 20 * time.Millisecond}
	for s.justTransferred != nil && s.justTransferred(p.topic, p.partition) {
		if l, known := s.clientLeader(p.topic, p.partition); known && l.Node != s.node.Self() {
			return
		}
		if backoff.Wait(ctx) != nil {
			return
		}
	}
}
