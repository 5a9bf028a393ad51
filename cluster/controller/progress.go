package controller

import (
	"context"
	"encoding/binary"
	"sync"
	"time"
)

// Progress is a member's position in the group's log.
type Progress struct {
	MemberStatus
	Applied uint64    // its last applied index; 0 if unknown
	At      time.Time // when it responded; zero if it did not
}

// Progress queries all members concurrently.
func (c *Controller) Progress(ctx context.Context) []Progress {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	members := c.Members()
	out := make([]Progress, len(members))
	var wg sync.WaitGroup
	for i, m := range members {
		out[i].MemberStatus = m
		wg.Go(func() {
			if applied, ok := c.appliedIndex(ctx, m.Member); ok {
				out[i].Applied, out[i].At = applied, time.Now()
			}
		})
	}
	wg.Wait()
	return out
}

// appliedIndex asks a member for the index of the last entry that it has applied.
func (c *Controller) appliedIndex(ctx context.Context, m Member) (index uint64, ok bool) {
	b, err := c.o.Mux.Call(ctx, m.Node, kindStatus, nil)
	if err != nil || len(b) != 16 || binary.BigEndian.Uint64(b) != m.Incarnation {
		return 0, false
	}
	return binary.BigEndian.Uint64(b[8:]), true
}
