package queue

import (
	"sync"
	"sync/atomic"

	"github.com/balsa-broker/balsa/cluster/meta"
)

// Volume counts the messages that this broker has stored in a topic or delivered from it, as the leader, for clients other than Kafka's.
// The Kafka front door counts its own.
type Volume struct {
	Topic                                       string
	StoredMessages, StoredBytes, DeliveredBytes int64
}

// volumes has the counters of each topic. They are updated once for each batch, never for each message. The zero value is empty.
type volumes struct{ topics sync.Map } // meta.TopicID -> *volumeCounters

type volumeCounters struct{ storedMessages, storedBytes, deliveredBytes atomic.Int64 }

func (v *volumes) of(id meta.TopicID) *volumeCounters {
	c, ok := v.topics.Load(id)
	if !ok {
		c, _ = v.topics.LoadOrStore(id, &volumeCounters{})
	}
	return c.(*volumeCounters)
}

func (v *volumes) stored(id meta.TopicID, messages, bytes int) {
	c := v.of(id)
	c.storedMessages.Add(int64(messages))
	c.storedBytes.Add(int64(bytes))
}

func (v *volumes) delivered(id meta.TopicID, bytes int) {
	if bytes > 0 {
		v.of(id).deliveredBytes.Add(int64(bytes))
	}
}

// Volumes returns the counters since the broker started, in no order. It forgets those of deleted topics.
func (s *Service) Volumes() []Volume {
	img := s.node.Image()
	var list []Volume
	for id, counters := range s.volumes.topics.Range {
		t, c := img.TopicsByID[id.(meta.TopicID)], counters.(*volumeCounters)
		if t == nil {
			s.volumes.topics.Delete(id)
			continue
		}
		list = append(list, Volume{t.Name, c.storedMessages.Load(), c.storedBytes.Load(), c.deliveredBytes.Load()})
	}
	return list
}
