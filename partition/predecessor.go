package partition

import (
	"time"

	"github.com/balsa-broker/balsa/protocol/record"
)

// AwaitPredecessor waits until the leader has accepted the batches that precede b in its producer's sequence, but no
// longer than limit. It is for a caller whose concurrent appends must reach the partition in the order of their
// sequence numbers. It guarantees nothing, because Append still rejects a batch that leaves a gap.
func (p *Partition) AwaitPredecessor(b record.Batch, limit time.Duration) {
	accepted := p.watchGap(b)
	if accepted == nil {
		return
	}

	timer := time.NewTimer(limit)
	defer timer.Stop()
	for ; accepted != nil; accepted = p.watchGap(b) {
		select {
		case <-accepted:
		case <-timer.C:
			return
		}
	}
}

// watchGap returns nil unless this replica leads and lacks a predecessor of b. Otherwise the result is closed when the
// leader next accepts a batch of any producer.
func (p *Partition) watchGap(b record.Batch) <-chan struct{} {
	id, _, seq := headerOf(b)
	if id < 0 || seq.first < 0 {
		return nil
	}

	p.mu.Lock()
	defer p.mu.Unlock()
	next := (p.producers.get(id).state().end + 1) & seqMask
	if !seqBefore(next, seq.first) || p.servingLocked() != nil {
		return nil
	}

	return p.producers.nextAccepted()
}
