package peers

import (
	"testing"

	"github.com/balsa-broker/balsa/cluster/gossip"
	"github.com/balsa-broker/balsa/cluster/health"
	"github.com/balsa-broker/balsa/cluster/meta"
)

func TestEndOfAProcessSaysNothingOfLaterTopics(t *testing.T) {
	old, later := meta.TopicID{1}, meta.TopicID{2}
	pv := &View{alive: gossip.NewLiveness(1, 0, nil, nil), health: health.NewMonitor(health.Options{Self: 1})}
	pv.ended.Store(int32(2), meta.NewImage().WithTopics(&meta.Topic{ID: old}))
	if !pv.Broker(2).EndedAfter(old) || pv.Broker(2).EndedAfter(later) || pv.Broker(3).EndedAfter(old) {
		t.Error("only the topics from before the end of broker 2 count")
	}
}
