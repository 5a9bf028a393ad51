package producer

import (
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/service/queue/message"
	"github.com/balsa-broker/balsa/service/queue/rpc"
)

// For the tests that need a cluster, which are in package producer_test.

// SendAsOneBatch sends messages in one batch, and returns when all are confirmed. Their tags are their indexes.
func (s *Producers) SendAsOneBatch(key meta.PartitionKey, c message.Confirmer, messages []*message.Message) {
	var out batch
	for i, m := range messages {
		out.add(nil, m, c, uint64(i), rpc.MaxMessage)
	}
	s.producerOf(key).sendInParts(&out)
}

// Stall makes a producer collect messages, as it does while a batch is in flight, until resume is called.
func (s *Producers) Stall(key meta.PartitionKey) (resume func()) {
	p := s.producerOf(key)
	p.mu.Lock()
	defer p.mu.Unlock()
	p.running = true
	return func() { s.Go(p.run) }
}

func (s *Producers) Idle(key meta.PartitionKey) bool { return s.producerOf(key).flushed() == nil }

func (s *Producers) ResetSequence(key meta.PartitionKey) {
	p := s.producerOf(key)
	p.mu.Lock()
	defer p.mu.Unlock()
	p.sequence = 0
}
