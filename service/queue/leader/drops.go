package leader

import (
	"slices"

	"github.com/balsa-broker/balsa/internal/drops"
	"github.com/balsa-broker/balsa/partition"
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
	ledger.ReasonDuplicate: drops.Duplicate,
}

func (m *Replica) countDropped(reason drops.Reason, messages int64) {
	if messages > 0 {
		m.s.Drops.Add(host.OwnerOf(m.declared, m.queue), reason, messages)
	}
}

// countLedgerDrops counts what the ledger has dropped while it applied an entry.
func (l *Leadership) countLedgerDrops(dropped *ledger.Dropped) {
	for reason, counted := range dropReasons {
		l.countDropped(counted, dropped[reason])
	}
}

// countIfDeleted counts the remaining messages once, if the queue was deleted. All ways to delete a queue end here.
// The records below the offset logEnd count even if this replica has not applied them.
func (m *Replica) countIfDeleted(logEnd int64) {
	if !m.s.Serving() || m.s.Node.Image().TopicByID(m.key.Topic) != nil || m.countedDeletion.Swap(true) {
		return
	}
	var left int64
	m.View(func(state *ledger.Ledger) { left = state.Unsettled() + max(logEnd-state.End(), 0) })
	m.countDropped(drops.QueueDeleted, left)
}

// Discarding implements replica.Discarding. If a queue is deleted without a leader, the first of its voters on a live
// broker counts the messages.
func (m *Replica) Discarding(p *partition.Partition) {
	// A broker without the metadata lease may have missed a deletion that another broker has counted long ago.
	if !m.s.Serving() || !m.s.Node.Lease.Leased() {
		return
	}
	status := p.Status()
	live := slices.DeleteFunc(status.Voters, func(r partition.Replica) bool { return !m.s.Node.Alive(r.Node) })

	// A sleeping replica does not know which of the others leads.
	mayHaveLeader := slices.Contains(live, status.Leader) || (status.Asleep && len(live) > 1)
	if !mayHaveLeader && len(live) > 0 && live[0].Node == m.s.Self {
		m.countIfDeleted(status.LogEnd) // a follower learns of the last commit late
	}
}
