package partition

import "sync/atomic"

// Traffic counts the bytes that have been submitted to a replica and sent from it to consumers since it was opened.
// Replication is not counted, so the sum over a partition's replicas is its traffic, whichever of them has led.
type Traffic struct {
	Written atomic.Int64
	Read    atomic.Int64 // counted by the front ends, because they may read records that they do not send
}

// Traffic returns the replica's counters.
func (p *Partition) Traffic() *Traffic { return &p.traffic }
