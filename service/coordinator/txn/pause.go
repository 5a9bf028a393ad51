package txn

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/balsa-broker/balsa/partition"
)

// A backup needs a period in which no transaction changes its state (safety rule T9). Pause brings that about, and the
// ends of the logs before and after the period prove it.

// gate lets appends to the transaction log through, except during a pause. The zero value is open.
type gate struct {
	mu      sync.Mutex    // guards the fields below
	opened  chan struct{} // closed when the pause ends; nil if there is none
	inside  int           // appends that have passed the gate and are not complete
	drained chan struct{} // closed when inside reaches 0; nil if nobody waits for that
}

// enter waits for the end of a pause. If it returns true, the caller must call leave after its append.
func (g *gate) enter(ctx context.Context) bool {
	for {
		g.mu.Lock()
		opened := g.opened
		if opened == nil {
			g.inside++
		}
		g.mu.Unlock()
		if opened == nil {
			return true
		}
		select {
		case <-opened:
		case <-ctx.Done():
			return false
		}
	}
}

func (g *gate) leave() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.inside--
	if g.inside == 0 && g.drained != nil {
		close(g.drained)
		g.drained = nil
	}
}

// close begins a pause, or joins the current one. The channel is closed when the earlier appends are complete.
func (g *gate) close() (drained <-chan struct{}, open func()) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.opened == nil {
		g.opened = make(chan struct{})
	}
	if g.drained == nil {
		g.drained = make(chan struct{})
	}
	opened, drained := g.opened, g.drained
	if g.inside == 0 {
		close(g.drained)
		g.drained = nil
	}
	return drained, func() {
		g.mu.Lock()
		defer g.mu.Unlock()
		if g.opened == opened {
			close(opened)
			g.opened = nil
		}
	}
}

// Paused is the state of the partitions of the transaction log that this broker led at the start of a pause.
type Paused struct {
	// Committing lists the producers whose transactions are committed, but may still lack markers.
	Committing []int64

	open func()
	logs []pausedLog
}

type pausedLog struct {
	number, epoch int32
	log           *partition.Partition
	end           int64
}

// Pause makes all decisions about transactions wait until Paused.Resume is called, but for no longer than limit. It
// returns when the decisions in flight are applied. It waits for them for at most a quarter of limit.
func (c *Coordinator) Pause(ctx context.Context, limit time.Duration) *Paused {
	drained, open := c.gate.close()
	timer := time.AfterFunc(limit, open)
	p := &Paused{open: func() {
		timer.Stop()
		open()
	}}
	ctx, cancel := context.WithTimeout(ctx, limit/4)
	defer cancel()
	select {
	case <-drained:
	case <-ctx.Done():
	}
	leads, _ := c.runtime.Leads()
	for _, l := range leads {
		// The end is read first. If the state is newer than that end, the log has grown, which Resume detects.
		p.logs = append(p.logs, pausedLog{l.Partition(), l.Epoch, l.Log(), l.Log().HighWatermark()})
		l.View(func(s *State) {
			for _, t := range s.open {
				if t.Status == PrepareCommit {
					p.Committing = append(p.Committing, t.Producer.ID)
				}
			}
		})
	}
	return p
}

// Resume ends the pause. It may be called more than once, but not concurrently with Unchanged or with itself.
func (p *Paused) Resume() {
	p.logs = slices.DeleteFunc(p.logs, func(l pausedLog) bool { return l.log.HighWatermark() != l.end }) // rule T9
	p.open()
}

// Unchanged returns the partitions in which nothing was decided between Pause and Resume. A majority confirms for each
// that no other broker has led it meanwhile.
func (p *Paused) Unchanged(ctx context.Context) (partitions []int32) {
	logs := make([]*partition.Partition, len(p.logs))
	for i, l := range p.logs {
		logs[i] = l.log
	}
	for i, err := range partition.VerifyLeaders(ctx, logs) {
		if l := p.logs[i]; err == nil && l.log.LeadsSince(l.epoch) {
			partitions = append(partitions, l.number)
		}
	}
	return partitions
}
