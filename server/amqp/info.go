package amqp

import "github.com/balsa-broker/balsa/server/amqpconn"

// ChannelCount implements amqpconn.FrontEnd.
func (c *conn) ChannelCount() int { return len(c.channels) }

// Describe implements amqpconn.FrontEnd.
func (c *conn) Describe(i *amqpconn.ConnectionInfo) {
	i.Protocol = "AMQP 0-9-1"
	for _, ch := range c.channels {
		if ch.closed {
			continue
		}
		info := amqpconn.ChannelInfo{
			Number: ch.id, Consumers: len(ch.consumers), Unacked: ch.unacked.Count(),
			GlobalLimit: ch.limit, Confirms: ch.confirms.on,
		}
		for _, k := range ch.consumers {
			info.Consuming = append(info.Consuming, amqpconn.ConsumerInfo{
				Tag: k.tag, Queue: k.name, Prefetch: k.prefetch,
				Held: k.unsettled, NoAck: k.noAck, Exclusive: k.exclusive,
			})
		}
		i.Channels = append(i.Channels, info)
	}
}
