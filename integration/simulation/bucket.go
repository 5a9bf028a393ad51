//go:build linux

package simulation

import (
	"math/rand/v2"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/balsa-broker/balsa/internal/testkit/simnet"
	"github.com/balsa-broker/balsa/segment/remote"
	"github.com/balsa-broker/balsa/segment/remote/remotetest"
)

// The faults of the object store. Half of them affect only one broker.
const (
	BucketDown    Kind = "bucket down"
	BucketStalled Kind = "bucket stalled"
	BucketSlow    Kind = "bucket slow"
	BucketFull    Kind = "bucket full"
	BucketRefuses Kind = "bucket refuses the key"
	BucketFlaky   Kind = "bucket flaky" // calls fail at random, and may take effect anyway, even later
)

var bucketKinds = []Kind{BucketDown, BucketStalled, BucketSlow, BucketFull, BucketRefuses, BucketFlaky}

// Bucket is an object store that several clusters may share. The zero value is an empty store that works.
type Bucket struct {
	remotetest.Memory

	mu     sync.Mutex // guards faults
	faults []*bucketFault
}

// bucketFault is a fault that is in effect.
type bucketFault struct {
	kind Kind
	only *Broker // nil if it affects all brokers
}

// WithBucketFaults adds faults of the object store to a schedule.
func WithBucketFaults(schedule []Fault, seed uint64, brokers int, length, meanGap, meanFor time.Duration) []Fault {
	rng := rand.New(rand.NewPCG(seed, 6))
	around := func(mean time.Duration) time.Duration { return time.Duration(min(rng.ExpFloat64(), 4) * float64(mean)) }
	for at := around(meanGap); at < length; at += around(meanGap) {
		schedule = append(schedule, Fault{
			At: at, For: around(meanFor), Kind: bucketKinds[rng.IntN(len(bucketKinds))], A: rng.IntN(brokers),
			Seed: rng.Uint64(),
		})
	}
	slices.SortStableFunc(schedule, func(a, b Fault) int { return int(a.At - b.At) })
	return schedule
}

// inject starts a fault, and returns the function that ends it.
func (s *Bucket) inject(kind Kind, only *Broker) (undo func()) {
	f := &bucketFault{kind, only}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.faults = append(s.faults, f)
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.faults = slices.DeleteFunc(s.faults, func(other *bucketFault) bool { return other == f })
	}
}

// seenBy returns the store as one process sees it. The calls of a paused process wait, and those of a dead one fail.
func (s *Bucket) seenBy(b *Broker, host *simnet.Host) remote.Store {
	store := remotetest.NewFaulty(&s.Memory)
	store.SetHook(func(op remote.Op, _ string) remotetest.Fault {
		b.paused.wait()
		if host.Killed() {
			return remotetest.Fault{Err: net.ErrClosed}
		}
		return s.faultOf(b, op)
	})
	return store
}

// faultOf decides what happens to one call.
func (s *Bucket) faultOf(b *Broker, op remote.Op) remotetest.Fault {
	fault := remotetest.Fault{Delay: b.c.between(5*time.Millisecond, 40*time.Millisecond)}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, f := range s.faults {
		switch {
		case f.only != nil && f.only != b:
		case f.kind == BucketDown:
			fault.Err = remote.ErrDown
		case f.kind == BucketStalled:
			fault.Hang = true
		case f.kind == BucketSlow:
			fault.Delay = b.c.between(0, 10*time.Second)
		case f.kind == BucketFull && op == remote.OpPut:
			fault.Err = remote.ErrFull
		case f.kind == BucketRefuses:
			fault.Err = remote.ErrRefused
		case f.kind == BucketFlaky && b.c.intN(2) == 0:
			fault.Err, fault.Applied = remote.ErrDown, b.c.intN(2) == 0
			if b.c.intN(3) == 0 {
				fault.Late = b.c.between(time.Second, time.Minute)
			}
		}
	}
	return fault
}
