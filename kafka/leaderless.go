package kafka

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
)

// Between the death of a leader and the election of the next one, some tenths of a second, a partition has no leader. Kafka's
// controller names the next one in the same step, so clients never read of such a partition, and librdkafka keeps what it
// reads for five minutes: it calls the partition unknown. So answers about partitions wait for their leaders.

// leaderTime is how long an answer waits for elections.
const leaderTime = 2 * time.Second

type partitionKey struct {
	topic     meta.TopicID
	partition int32
}

// leaderless are partitions without a leader though a majority of their replicas lives.
type leaderless struct {
	mu sync.Mutex
	// vain are those that an answer waited for in vain. No other answer waits for them until they have had a leader.
	vain map[partitionKey]struct{}
}

// pending leaves those of parts that are worth a wait.
func (l *leaderless) pending(parts []partitionKey) []partitionKey {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.DeleteFunc(parts, func(p partitionKey) bool {
		_, vain := l.vain[p]
		return vain
	})
}

func (l *leaderless) gaveUp(parts []partitionKey) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.vain == nil {
		l.vain = map[partitionKey]struct{}{}
	}
	for _, p := range parts {
		l.vain[p] = struct{}{}
	}
}

// forget drops the partitions that have a leader again, or are gone.
func (l *leaderless) forget(gone func(partitionKey) bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	maps.DeleteFunc(l.vain, func(p partitionKey, _ struct{}) bool { return gone(p) })
}

// withLeaders calls answer, which makes an answer about partitions and returns those that are about to elect a leader. If
// there are any it waits until they have one, and calls answer again.
func (s *Server) withLeaders(ctx context.Context, answer func() []partitionKey) {
	led := func(p partitionKey) bool {
		l, known := s.node.Leader(p.topic, p.partition)
		return known && s.alive(s.image(), l.Node)
	}
	s.leaderless.forget(func(p partitionKey) bool { return s.image().TopicsByID[p.topic] == nil || led(p) })
	parts := s.leaderless.pending(answer())
	if len(parts) == 0 {
		return
	}
	until := time.Now().Add(leaderTime)
	for pause := 5 * time.Millisecond; len(parts) > 0; pause = min(2*pause, 50*time.Millisecond) {
		select {
		case <-time.After(pause):
		case <-ctx.Done():
			return
		}
		parts = slices.DeleteFunc(parts, led)
		if time.Now().After(until) {
			s.leaderless.gaveUp(parts)
			break
		}
	}
	answer()
}
