package leader

import "github.com/balsa-broker/balsa/cluster/meta"

// CountDelivered counts bytes that were read from a partition's log for a consumer, without a ledger.
func (s *Leaders) CountDelivered(key meta.PartitionKey, bytes int) {
	s.volumes.delivered(key.Topic, bytes)
	if p, ok := s.Node.Partition(key.Topic, key.Partition); ok {
		p.Traffic().Read.Add(int64(bytes))
	}
}
