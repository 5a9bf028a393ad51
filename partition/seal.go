package partition

import "time"

// SealIfEmpty reports whether this replica has never had a record, and has none in flight. If so, it accepts no batch
// as the leader for the given time. A topic whose replicas are all sealed can be deleted without losing an acknowledged
// record. Producers get an error that they retry.
func (p *Partition) SealIfEmpty(d time.Duration) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.log.NextOffset() > 0 || p.pipeline.count() > 0 {
		return false
	}
	p.sealedUntil = time.Now().Add(d)
	return true
}

// isSealed reports whether SealIfEmpty keeps a proposal out. mu must be held.
func (p *Partition) isSealed(o *proposal) bool {
	return o.ticket.kind == kindBatch && !p.sealedUntil.IsZero() && o.since.Before(p.sealedUntil)
}
