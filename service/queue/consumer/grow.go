package consumer

import (
	"errors"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/service/queue/rpc"
)

// attachRetry is the pause after a new partition has refused a consumer, as it does while a deletion is checked.
const attachRetry = time.Second

// followGrowth attaches the consumers of a queue to its new partitions. The session is that of the first partition.
func (x *session) followGrowth() {
	var list []*queueConsumer
	x.mu.Lock()
	for _, p := range x.parts {
		list = append(list, p.consumer)
	}
	x.mu.Unlock()

	for _, c := range list {
		c.followGrowth()
	}
}

// followGrowth attaches the consumer to the partitions that its queue has gained. It does not wait.
func (c *queueConsumer) followGrowth() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.follows || c.closed {
		return
	}
	parts := c.parts()
	first := parts[0].session
	t := first.s.Node.Image().TopicByID(first.key.Topic)
	if t == nil || len(t.Partitions) <= len(parts) {
		return
	}

	// A link may be in the middle of a drain, which then includes the new partitions.
	first.mu.Lock()
	credit := partitionCredit{drain: parts[0].credit.drain, share: shareOf(c.credit.Load(), len(t.Partitions))}
	first.mu.Unlock()
	c.lowered = true

	// Take must know a partition before its first delivery arrives.
	before := len(parts)
	parts = parts[:before:before]
	for i := before; i < len(t.Partitions); i++ {
		x := first.s.sessionOf(meta.PartitionKey{Topic: t.ID, Partition: int32(i)})
		parts = append(parts, &partitionConsumer{session: x, consumer: c, index: i, added: true, credit: credit})
	}
	c.partitions.Store(&parts)

	for _, p := range parts[before:] {
		x := p.session
		x.mu.Lock()
		if !x.deleted {
			x.registerLocked(p)
			x.s.Go(p.insist)
			p.attachLocked()
			x.sendLocked(true)
		}
		x.mu.Unlock()
	}
}

// insist attaches the consumer again for as long as the ledger refuses it. No client waits for that answer.
func (p *partitionConsumer) insist() {
	x := p.session
	for {
		select {
		case err := <-p.attached():
			if errors.Is(err, rpc.ErrDeleted) {
				return
			}
		case <-x.s.Ctx.Done():
			return
		}
		if p.refusal() == nil || x.s.Sleep(attachRetry) != nil {
			return
		}

		x.mu.Lock()
		p.refused = nil
		if p.attachedLocked() {
			p.attachLocked()
			x.sendLocked(true)
		}
		x.mu.Unlock()
	}
}
