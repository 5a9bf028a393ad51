package controller

import (
	"context"
	"encoding/binary"
	"fmt"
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
			if applied, err := c.Applied(ctx, m.Member); err == nil {
				out[i].Applied, out[i].At = applied, time.Now()
			}
		})
	}
	wg.Wait()
	return out
}

// Applied asks a member for the index of the last entry that it has applied.
func (c *Controller) Applied(ctx context.Context, m Member) (uint64, error) {
	b, err := c.o.Mux.Call(ctx, m.Node, kindStatus, nil)
	if err != nil {
		return 0, err
	}
	if len(b) != 16 || binary.BigEndian.Uint64(b) != m.Incarnation {
		return 0, fmt.Errorf("controller: the broker does not run member %s", m)
	}
	return binary.BigEndian.Uint64(b[8:]), nil
}
