package partition

import (
	"fmt"

	"github.com/balsa-broker/balsa/internal/memory"
)

// This file refuses the writes that would add state to the replicas' memory while there is no room for it.

// CheckRoom returns an error that wraps memory.ErrShort if a broker with a replica has reached the given pressure. A
// state machine calls it before it logs a decision that adds to its state.
func (p *Partition) CheckRoom(from memory.Pressure) error {
	if p.o.CheckRoom == nil {
		return nil
	}
	return p.o.CheckRoom(from)
}

// checkFirstWrite refuses the batch that would turn an unwritten replica into a much larger one. A broker with few
// replicas accepts it anyway, because they are not what fills its memory.
func (p *Partition) checkFirstWrite(o *proposal) error {
	if o.ticket.kind != kindBatch || o.marker != nil || !p.sleep.standsIn() || !p.sleep.Unwritten() ||
		!p.o.Memory.ManyReplicas() {
		return nil
	}
	if err := p.CheckRoom(memory.Tight); err != nil {
		return fmt.Errorf("%w for the first write: %w", ErrNoRoom, err)
	}
	return nil
}

// fewProducers is the number of producers that a partition always has room for.
func (p *Partition) fewProducers() int { return p.o.MaxProducers / keptIdleShare }

// checkProducerRoom returns an error if a new producer must wait until others have been evicted. mu must be held.
func (p *Partition) checkProducerRoom(o *proposal) error {
	count := p.producers.count()
	full := count >= 2*p.o.MaxProducers
	switch {
	case full && o.mirror != nil: // A mirror's producers are evicted at once.
		return ErrOverloaded
	case full:
		return fmt.Errorf("%w for a new idempotent producer: the partition has %d that may still retry",
			ErrNoRoom, count)
	case count < p.fewProducers() || o.mirror != nil:
		return nil
	}
	if err := p.CheckRoom(memory.Short); err != nil {
		return fmt.Errorf("%w for a new idempotent producer: %w", ErrNoRoom, err)
	}
	return nil
}

// excessProducers returns how many producers should be evicted. Eviction goes below the limit, so that it has made room
// before the next producers arrive. mu must be held.
func (p *Partition) excessProducers() int {
	count := p.producers.count()
	switch kept := p.fewProducers() / 2; {
	case count > kept && p.CheckRoom(memory.Short) != nil:
		return count - kept
	case count > p.o.MaxProducers:
		return count - p.o.MaxProducers*9/10
	}
	return 0
}
