package producer

import (
	"context"
	"errors"
	"sync"

	"github.com/balsa-broker/balsa/queue/host"
	"github.com/balsa-broker/balsa/queue/rpc"
)

// producerIDs hands out producer IDs from blocks that the controller allocates. It fetches the next block early, so
// that publishing continues while there is no controller.
type producerIDs struct {
	mu       sync.Mutex
	blocks   [][2]int64 // half-open ranges
	fetching bool
}

// lowIDs is the number of remaining IDs at which the next block is fetched.
const lowIDs = 100

// next returns an ID, or an error if there is none yet.
func (p *producerIDs) next(s *Producers) (int64, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.refillLocked(s)
	if len(p.blocks) == 0 {
		return 0, errNoID
	}
	b := &p.blocks[0]
	id := b[0]
	if b[0]++; b[0] == b[1] {
		p.blocks = p.blocks[1:]
	}
	return id, nil
}

// refill starts to fetch a block if few IDs are left.
func (p *producerIDs) refill(s *Producers) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.refillLocked(s)
}

func (p *producerIDs) refillLocked(s *Producers) {
	left := int64(0)
	for _, b := range p.blocks {
		left += b[1] - b[0]
	}
	if left <= lowIDs && !p.fetching {
		p.fetching = true
		s.Go(func() { p.fetch(s) })
	}
}

var errNoID = errors.New("queue: the controller has not given producer IDs yet")

// fetch gets a block from the controller.
func (p *producerIDs) fetch(s *Producers) {
	pause := host.Backoff()
	for {
		ctx, cancel := context.WithTimeout(s.Ctx, rpc.AttemptTimeout)
		first, count, err := s.Node.ProducerIDs(ctx)
		cancel()
		if err != nil && s.Sleep(pause.Next()) == nil {
			continue
		}
		p.mu.Lock()
		defer p.mu.Unlock()
		p.fetching = false
		if err == nil && count > 0 {
			p.blocks = append(p.blocks, [2]int64{first, first + int64(count)})
		}
		return
	}
}
