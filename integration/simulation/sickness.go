//go:build linux

package simulation

import (
	"cmp"
	"math/rand/v2"
	"slices"
	"time"
)

// These faults leave every broker alive (docs/design/liveness.md).
const (
	HungDisk        Kind = "hung disk"
	BlockedPort     Kind = "blocked port" // the cluster port, in both directions
	BlockedInbound  Kind = "port blocked inbound"
	BlockedOutbound Kind = "port blocked outbound"
	SlowDisks       Kind = "all disks slow"
	SlowLinks       Kind = "all links slow"
)

const (
	clusterPort = "9300"
	boltSyncs   = 2 // in one transaction of bbolt
	slowestSync = 2 * time.Second
	slowestLink = 500 * time.Millisecond // in each direction
)

// WithSickness adds the faults of this file to a schedule. They overlap the other faults, but not each other.
func WithSickness(schedule []Fault, seed uint64, brokers int, length, meanGap, meanFor time.Duration) []Fault {
	kinds := []Kind{HungDisk, HungDisk, BlockedPort, BlockedInbound, BlockedOutbound, SlowDisks, SlowLinks}
	rng := rand.New(rand.NewPCG(seed, 7))
	around := func(mean time.Duration) time.Duration { return mean/4 + time.Duration(rng.Int64N(int64(mean*3/2))) }
	for at := around(meanGap); at < length; at += around(meanGap) {
		f := Fault{At: at, For: around(meanFor), Kind: kinds[rng.IntN(len(kinds))], A: rng.IntN(brokers), Seed: rng.Uint64()}
		schedule = append(schedule, f)
		at += f.For
	}
	slices.SortStableFunc(schedule, func(a, b Fault) int { return cmp.Compare(a.At, b.At) })
	return schedule
}

// sicken hangs a broker's disk or blocks its port. A crash ends the hang.
func (c *Cluster) sicken(kind Kind, b *Broker) (undo func()) {
	if kind == HungDisk {
		b.hung.close()
		return b.hung.open
	}
	var blocks []func()
	for _, other := range c.Brokers {
		if kind != BlockedOutbound {
			blocks = append(blocks, c.net.Block(other.ip(), b.ip(), clusterPort))
		}
		if kind != BlockedInbound {
			blocks = append(blocks, c.net.Block(b.ip(), other.ip(), clusterPort))
		}
	}
	return func() {
		for _, unblock := range blocks {
			unblock()
		}
	}
}

// slowDisks delays each sync of the brokers.
func slowDisks(by time.Duration, brokers ...*Broker) (undo func()) {
	for _, b := range brokers {
		b.delay.Store(int64(by))
	}
	return func() { slowDisks(0, brokers...) }
}

// slowLinks delays each message from or to one of the brokers.
func (c *Cluster) slowLinks(by time.Duration, brokers ...*Broker) (undo func()) {
	for _, b := range brokers {
		for _, other := range c.Brokers {
			c.net.Delay(b.ip(), other.ip(), by)
			c.net.Delay(other.ip(), b.ip(), by)
		}
	}
	return func() { c.slowLinks(0, brokers...) }
}

// awaitSyncs takes as long as some syncs of a slow or hung disk.
func (b *Broker) awaitSyncs(count int64) {
	b.hung.wait()
	time.Sleep(time.Duration(count * (b.ownSync.Load() + b.delay.Load())))
}
