//go:build linux

package simulation

import (
	"context"
	"math/rand/v2"
	"sync"
	"time"
)

// varyDisks gives the brokers unequal sync times, and draws them anew about once a minute, until stop is closed. The
// last ones remain. A follower whose disk is slower than its leader's merges the requests that wait for it.
func (c *Cluster) varyDisks(stop <-chan struct{}) {
	if c.o.UnequalSyncs <= 0 {
		return
	}

	rng := rand.New(rand.NewPCG(c.o.Seed, 11))
	for {
		// Two disks differ by a factor of up to 16.
		for _, b := range c.Brokers {
			longest := int64(c.o.UnequalSyncs) >> rng.IntN(4)
			b.ownSync.Store(longest - rng.Int64N(longest/2+1))
		}
		c.burstOfChanges()

		select {
		case <-stop:
			return
		case <-time.After(time.Duration(rng.Int64N(int64(2 * time.Minute)))):
		}
	}
}

// burstOfChanges commits metadata changes that follow each other faster than a slow disk syncs. The loads make one
// change at a time, which would leave the controller's followers nothing to merge.
func (c *Cluster) burstOfChanges() {
	n := c.any()
	if n == nil {
		return
	}

	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	var changes sync.WaitGroup
	defer changes.Wait()
	for range 8 {
		changes.Go(func() { _, _, _ = n.Admin.ProducerIDs(ctx) }) // faults may make it fail
		time.Sleep(c.o.UnequalSyncs / 4)
	}
}
