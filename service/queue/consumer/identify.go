package consumer

import (
	"fmt"

	"github.com/cespare/xxhash/v2"

	"github.com/balsa-broker/balsa/service/queue/message"
	"github.com/balsa-broker/balsa/service/queue/rpc"
)

// identify gives a deduplication ID to each message that has none, so that the destination of a link can recognize a
// redelivery. The ID includes the content, because offsets are used again after the end of a log was lost.
func (c *queueConsumer) identify(list []rpc.Delivery) {
	topic := c.parts()[0].session.key.Topic
	for i := range list {
		d, m := &list[i], &list[i].Message
		if d.Position == 0 || m.DeduplicationID(true) != "" {
			continue
		}
		id := fmt.Appendf(nil, "%x-%d-%d-%x", topic[:], d.Number>>numberBits, d.Position-1, xxhash.Sum64(m.Body))
		m.Properties = message.AddText(m.Properties, message.HeaderDeduplication, id)
	}
}
