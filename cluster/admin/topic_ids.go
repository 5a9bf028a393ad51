package admin

import (
	"github.com/google/uuid"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/protocol/rocketmq"
)

// topicIDs draws the IDs of the topics that one request creates. RocketMQ clients identify a message by only a part of
// its topic's ID, so it avoids the parts that are in use while at least half of them are free. Concurrent requests can
// still draw the same part. The zero value is ready to use.
type topicIDs struct {
	used  [rocketmq.TopicParts]bool
	count int // at least the number of parts in use
}

func (x *topicIDs) next(img *meta.Image) meta.TopicID {
	id := meta.TopicID(uuid.New())
	if max(x.count, img.TopicCount()) >= len(x.used)/2 {
		return id
	}
	if x.count == 0 {
		for t := range img.Topics() {
			x.add(t.ID)
		}
	}
	for x.used[rocketmq.TopicPart(id)] {
		id = meta.TopicID(uuid.New())
	}
	x.add(id)
	return id
}

func (x *topicIDs) add(id meta.TopicID) {
	x.used[rocketmq.TopicPart(id)] = true
	x.count++
}
