package queue

import "github.com/balsa-broker/balsa/service/queue/consumer"

// Interrupted is consumer.Interrupted.
const Interrupted = consumer.Interrupted
