package queue

import (
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/queue/ledger"
)

// DeliveryLimit returns how often a queue redelivers a message that has failed, by its arguments, its policy and its
// type. The result is negative if there is no limit.
func DeliveryLimit(img *meta.Image, t *meta.Topic) int64 {
	l := limitsOf(img, meta.PartitionKey{Topic: t.ID})
	if l == nil {
		return -1
	}
	return l.ledger[ledger.DeliveryLimit]
}
