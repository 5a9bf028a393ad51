package txn

import (
	"context"
	"sync"
	"time"
)

// IDs hands out producer ids from blocks that the controller allocates. The rest of a block is lost at a restart, so no
// id is issued twice. mu guards the fields below it.
type IDs struct {
	more func(context.Context) (first int64, count int, err error)

	mu        sync.Mutex
	next, end int64
	fetching  chan struct{} // closed when the current block request ends
	err       error         // of the last fetch
}

// blockTime bounds the wait for a block.
const blockTime = 10 * time.Second

// NewIDs returns an IDs that calls the function more to get each block of ids.
func NewIDs(more func(context.Context) (first int64, count int, err error)) *IDs {
	return &IDs{more: more}
}

// Take returns a new, unique producer id.
func (p *IDs) Take(ctx context.Context) (int64, error) {
	for {
		p.mu.Lock()
		if p.next < p.end {
			id := p.next
			p.next++
			p.mu.Unlock()
			return id, nil
		}
		if p.fetching == nil {
			done := make(chan struct{})
			p.fetching = done
			go func() {
				// Do not use the request's context, because others wait for the same block.
				fctx, cancel := context.WithTimeout(context.Background(), blockTime)
				defer cancel()
				first, n, err := p.more(fctx)
				p.mu.Lock()
				defer p.mu.Unlock()
				if p.err = err; err == nil {
					p.next, p.end = first, first+int64(n)
				}
				p.fetching = nil
				close(done)
			}()
		}
		done := p.fetching
		p.mu.Unlock()
		select {
		case <-done:
		case <-ctx.Done():
			return 0, ctx.Err()
		}
		p.mu.Lock()
		err := p.err
		p.mu.Unlock()
		if err != nil {
			return 0, err
		}
	}
}
