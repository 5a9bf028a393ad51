package leader

import (
	"github.com/balsa-broker/balsa/internal/drops"
	"github.com/balsa-broker/balsa/service/queue/host"
	"github.com/balsa-broker/balsa/service/queue/ledger"
)

// This file reports the messages that a queue drops to the broker's counter. All replicas drop the same messages, so
// only the leader counts them.

// dropReasons translates the reasons for which a ledger settles a record that no consumer has acknowledged. A ledger
// always republishes the records with other reasons.
var dropReasons = [...]drops.Reason{
	ledger.ReasonPurged: drops.Purged, ledger.ReasonRejected: drops.Rejected, ledger.ReasonExpired: drops.Expired,
	ledger.ReasonMaxLength: drops.MaxLength, ledger.ReasonDeliveryLimit: drops.DeliveryLimit,
}

func (l *Leadership) countDropped(reason drops.Reason, messages int64) {
	if messages > 0 {
		l.s.Drops.Add(host.OwnerOf(l.declared, l.queue), reason, messages)
	}
}

// countLedgerDrops counts what the ledger has dropped while it applied an entry.
func (l *Leadership) countLedgerDrops(dropped *ledger.Dropped) {
	for reason, counted := range dropReasons {
		l.countDropped(counted, dropped[reason])
	}
}

// countIfDeleted counts the remaining messages if the leadership has ended because the queue was deleted. All ways to
// delete a queue end here.
func (l *Leadership) countIfDeleted() {
	if !l.s.Serving() || l.s.Node.Image().TopicByID(l.key.Topic) != nil {
		return
	}
	var left int64
	l.View(func(state *ledger.Ledger) { left = state.Unsettled() })
	l.countDropped(drops.QueueDeleted, left)
}
