package share

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/iolock"
	"github.com/balsa-broker/balsa/partition"
	"github.com/balsa-broker/balsa/service/queue"
)

// queueBridge connects a session to one partition of an AMQP queue, as a consumer of that queue. The share group has no
// ledger of its own for such a partition: the queue's ledger assigns the messages, with its priorities, delays and
// retries. The bridge maps offsets to delivery numbers, and keeps the acquisition locks.
type queueBridge struct {
	c     *Session
	key   meta.PartitionKey
	log   *partition.Partition
	taker *queue.OffsetConsumer

	wakeMu  sync.Mutex // guards st.changed
	changed chan struct{}

	mu       iolock.Mutex           // guards the following fields, and is held while batches are read
	waiting  []queue.OffsetDelivery // assigned messages that did not fit into the last fetch
	locks    map[int64]lock         // by offset
	prefetch int
	fetched  time.Time // when the session last asked for records
	timer    *time.Timer
}

// lock is the acquisition lock of a delivered message.
type lock struct {
	number uint64
	until  time.Time
}

// expiryInterval is how often a bridge checks its locks.
const expiryInterval = 250 * time.Millisecond

// openBridge makes the session a consumer of a queue.
func (c *Session) openBridge(ctx context.Context, l *leadership) (*queueBridge, error) {
	key := l.m.key
	grant, err := c.s.askGrant(ctx, c.group, key)
	if err != nil {
		return nil, err
	}
	if grant.ID == 0 {
		return nil, ErrNotGranted
	}
	st := &queueBridge{c: c, key: key, log: l.log, locks: map[int64]lock{}, prefetch: 1, fetched: time.Now()}
	if st.taker, err = c.s.queues.NewOffsetConsumer(ctx, key, "share group "+c.group, st.wake); err != nil {
		return nil, err
	}
	st.mu.Lock()
	defer st.mu.Unlock()
	st.timer = time.AfterFunc(expiryInterval, st.expire)
	return st, nil
}

func (st *queueBridge) alive() bool { return st.taker.Attached() }

func (st *queueBridge) wake() {
	st.wakeMu.Lock()
	defer st.wakeMu.Unlock()
	if st.changed != nil {
		close(st.changed)
		st.changed = nil
	}
}

func (st *queueBridge) changes() <-chan struct{} {
	st.wakeMu.Lock()
	defer st.wakeMu.Unlock()
	if st.changed == nil {
		st.changed = make(chan struct{})
	}
	return st.changed
}

// acquire delivers the messages that the queue's ledger has assigned. The assignment is already committed, so Wait
// returns immediately.
func (st *queueBridge) acquire(c *Session, limits Limits) (Delivery, error) {
	set := c.s.settings(c.group)
	st.mu.Lock()
	defer st.mu.Unlock()
	st.fetched = time.Now()
	// Clients fetch new records before they acknowledge the previous records, so the prefetch must cover both.
	if n := int(min(int64(len(st.locks))+limits.Records, set.MaxLocks)); n != st.prefetch {
		st.prefetch = n
		st.taker.Limit(n)
	}
	d := Delivery{Wait: func(context.Context) error { return nil }, Changed: [2]<-chan struct{}{st.changes()}}
	if room := int(limits.Records) - len(st.waiting); room > 0 {
		st.waiting = append(st.waiting, st.taker.Take(room)...)
	}
	n := min(len(st.waiting), int(limits.Records))
	chosen := st.waiting[:n]
	slices.SortFunc(chosen, func(a, b queue.OffsetDelivery) int { return cmp.Compare(a.Offset, b.Offset) })
	d.batches = partition.BatchIterator{Log: st.log, End: maxOffset, HeadersOnly: true}
	var err error
	for _, m := range chosen {
		var b *partition.Batch
		if b, err = d.batches.Seek(c.s.ctx, m.Offset); err == nil && (b == nil || b.First > m.Offset) {
			// The ledger assigns a record before the high watermark moves, so retry.
			d.Changed[1] = alreadyClosed
			break
		}
		if err != nil || !d.fits(b, limits) {
			break
		}
		d.add(b, Acquired{m.Offset, m.Offset, int16(min(m.Count, maxDeliveries))})
		st.locks[m.Offset] = lock{m.Number, st.fetched.Add(set.LockDuration)}
	}
	st.waiting = slices.Delete(st.waiting, 0, int(d.Records))
	c.s.count(acquiredRecords, d.Records)
	if d.Records > 0 {
		return d, nil // if there was an error, the next call will report it
	}
	d.Release()
	if err != nil { // closing the consumer requeues the waiting messages, which would otherwise be stuck
		st.taker.Close()
	}
	return d, err
}

// queueOutcomes maps each acknowledgement type to a queue outcome and a counter.
var queueOutcomes = map[Outcome]struct {
	outcome queue.Outcome
	counter counter
}{
	Gap: {queue.Acked, acceptedRecords}, Accept: {queue.Acked, acceptedRecords},
	Release: {queue.Modified, returnedRecords}, Reject: {queue.Rejected, rejectedRecords},
}

func (st *queueBridge) acknowledge(acks []Ack, set *settings) (Wait, error) {
	st.mu.Lock()
	defer st.mu.Unlock()
	for _, a := range acks {
		for offset := a.First; offset <= a.Last; offset++ {
			if _, held := st.locks[offset]; !held {
				return nil, ErrNotHeld
			}
		}
	}
	until := time.Now().Add(set.LockDuration)
	for _, a := range acks {
		var numbers []uint64
		for offset := a.First; offset <= a.Last; offset++ {
			if number := st.locks[offset].number; a.Outcome == Renew {
				st.locks[offset] = lock{number, until}
			} else {
				numbers = append(numbers, number)
				delete(st.locks, offset)
			}
		}
		st.settle(a.Outcome, numbers)
	}
	return st.taker.Flush, nil
}

func (st *queueBridge) settle(o Outcome, numbers []uint64) {
	st.c.s.count(queueOutcomes[o].counter, int64(len(numbers)))
	st.taker.Settle(queueOutcomes[o].outcome, numbers...)
}

// failLocks releases the messages whose locks match the predicate, and returns how many it released.
func (st *queueBridge) failLocks(which func(lock) bool) int {
	var numbers []uint64
	for offset, l := range st.locks {
		if which(l) {
			numbers = append(numbers, l.number)
			delete(st.locks, offset)
		}
	}
	slices.Sort(numbers)
	st.c.s.count(returnedRecords, int64(len(numbers)))
	st.taker.Settle(queue.Abandoned, numbers...)
	return len(numbers)
}

// expire releases the messages whose locks have expired. It closes the bridge if the session has not fetched for a
// whole lock duration, so that a paused consumer does not hold back messages.
func (st *queueBridge) expire() {
	st.mu.Lock()
	defer st.mu.Unlock()
	now, s := time.Now(), st.c.s
	if s.ctx.Err() != nil || !st.alive() {
		return
	}
	s.count(expiredLocks, int64(st.failLocks(func(l lock) bool { return !l.until.After(now) })))
	if len(st.locks) == 0 && now.Sub(st.fetched) > s.LockDuration(st.c.group) {
		st.taker.Close()
		return
	}
	st.timer.Reset(expiryInterval)
}

func (st *queueBridge) release(*Session) {
	st.mu.Lock()
	defer st.mu.Unlock()
	st.timer.Stop()
	if st.alive() {
		st.failLocks(func(lock) bool { return true })
	}
	st.taker.Close()
}
