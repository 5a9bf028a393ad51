package link

// This file counts the messages of a shovel that is deleted after some number of them. The count is in the metadata, so
// that a restart or another broker continues it.

import (
	"context"
	"sync"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/retry"
	"github.com/balsa-broker/balsa/service/link/definition"
)

// countdown is a shovel's limit. Its methods are safe for concurrent use.
type countdown struct {
	mu    sync.Mutex // guards the fields below
	known bool
	total int64 // the messages that were left when the run began
}

// begin sets the limit, unless it is known.
func (c *countdown) begin(total int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.known {
		c.known, c.total = true, total
	}
}

// finish leaves no message to move.
func (c *countdown) finish() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.total = 0
}

// left returns the number of messages that the link has yet to move, if it has a limit and that is known.
func (r *run) left() (left int64, limited bool) {
	seen, _, _ := r.window.observe()
	r.limit.mu.Lock()
	defer r.limit.mu.Unlock()
	return max(r.limit.total-seen.acked, 0), r.limit.known
}

// loadProgress sets the limit from the metadata or the definition. The length of a queue is set by its source.
func (r *run) loadProgress() {
	if r.spec.deleteAfter == definition.Never {
		return
	}
	if left, saved := r.s.node.Image().Parameters.ShovelLeft(r.spec.id.Definition()); saved {
		r.limit.begin(left)
	} else if r.spec.deleteAfter != definition.QueueLength {
		r.limit.begin(r.spec.deleteAfter)
	}
}

// saveProgress stores the count if it has changed, and reports whether the shovel has finished. That deletes it.
func (r *run) saveProgress() (finished bool) {
	if r.spec.copiesStream() {
		r.savePosition()
	}
	left, limited := r.left()
	key := r.spec.id.Definition()
	if saved, known := r.s.node.Image().Parameters.ShovelLeft(key); !limited || (known && saved == left) {
		return false
	}

	// A lost count is repaired by the next one, but nothing follows the last.
	change := meta.SetParameters{Changes: []meta.Parameter{meta.ShovelProgress(key, r.spec.stored.Version, left)}}
	for {
		ctx, cancel := context.WithTimeout(r.alive, peerTimeout)
		err := r.s.node.Lease.ChangeEverywhere(ctx, change)
		cancel()
		if err == nil || left > 0 || retry.Sleep(r.wanted, time.Second) != nil {
			return left == 0
		}
	}
}
