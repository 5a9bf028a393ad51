package config

import "time"

// AMQPConsumerTimeout is the default time for which a consumer may leave a message unacknowledged. Zero means no limit.
func (b *Broker) AMQPConsumerTimeout() time.Duration { return b.ms("balsa.amqp.consumer.timeout.ms") }

// AMQPMaxMessageBytes is the size limit of a message that an AMQP client publishes.
func (b *Broker) AMQPMaxMessageBytes() int { return int(b.v.long("balsa.amqp.message.max.bytes")) }

// AMQPDefaultQueueType is the type of durable queues in virtual hosts that have no default queue type.
func (b *Broker) AMQPDefaultQueueType() string { return b.v["balsa.amqp.default.queue.type"] }
