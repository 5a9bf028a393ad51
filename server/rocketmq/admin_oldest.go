package rocketmq

import (
	"cmp"
	"sync"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
)

const (
	// oldestLifetime is the least time between two searches for the oldest message.
	oldestLifetime = 10 * time.Minute
	// oldestStep is how long one request continues the search. Monitoring tools wait 5 s for a response.
	oldestStep = 100 * time.Millisecond
)

// oldestMessage finds the time of the oldest message on a broker. That reads a batch of every replica, so a search is
// spread over several requests if there are many. Times are in Unix milliseconds.
type oldestMessage struct {
	mu       sync.Mutex // guards the fields below
	began    time.Time
	unread   []meta.PartitionKey
	soFar    int64
	complete int64 // the result of the last complete search, or 0
}

// time returns the best result that is known. Without messages, it is the time of the search.
func (x *oldestMessage) time(list func() []meta.PartitionKey, first func(meta.PartitionKey) int64) int64 {
	x.mu.Lock()
	defer x.mu.Unlock()
	now := time.Now()
	if len(x.unread) == 0 && now.Sub(x.began) >= oldestLifetime {
		x.began, x.unread, x.soFar = now, list(), now.UnixMilli()
	}
	for ; len(x.unread) > 0 && time.Since(now) < oldestStep; x.unread = x.unread[1:] {
		if millis := first(x.unread[0]); millis > 0 {
			x.soFar = min(x.soFar, millis)
		}
	}
	if len(x.unread) == 0 {
		x.complete, x.unread = x.soFar, nil
	}
	return cmp.Or(x.complete, x.soFar)
}

// userPartitions returns the partitions of all topics that are not internal.
func (s *Server) userPartitions() (keys []meta.PartitionKey) {
	for t := range s.node.Image().Topics() {
		for i := 0; i < len(t.Partitions) && !t.Internal; i++ {
			keys = append(keys, meta.PartitionKey{Topic: t.ID, Partition: int32(i)})
		}
	}
	return keys
}
