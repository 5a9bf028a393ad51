package leader

import (
	"encoding/binary"
	"sync"
	"sync/atomic"
	"time"

	"github.com/balsa-broker/balsa/protocol/record"
	"github.com/balsa-broker/balsa/service/queue/ledger"
	"github.com/balsa-broker/balsa/service/queue/rpc"
)

// This file has what a leader does differently while its partition sleeps. See docs/design/queues.md.

const (
	// sleepingReads bounds the concurrent reads from sleeping partitions, each of which opens a file.
	sleepingReads = 16
	// sleepingDetaches bounds the sleeping queues that are being woken only to remove waiting consumers. Clients'
	// requests wait for the same elections.
	sleepingDetaches = 256
	// wakeRetry is the pause after a partition could not be woken.
	wakeRetry = time.Second
)

// sleepers is the state that the sleeping queues of a broker share. It is safe for concurrent use.
type sleepers struct {
	reads    chan struct{}             // a semaphore
	detaches atomic.Int32              // see sleepingDetaches
	unleased atomic.Pointer[time.Time] // when Maintain last found this broker without the metadata lease
}

// asleepAndEmpty reports whether the partition sleeps and all its messages are settled.
func (l *Leadership) asleepAndEmpty() (empty bool) {
	if l.log.Sleep().Asleep() {
		l.View(func(state *ledger.Ledger) { empty = state.Start() == state.End() })
	}
	return empty
}

// watchingSince returns the time since which this leader would have noticed any request for its queue. The leader of a
// sleeping partition does not step down when its broker is paused or cut off. It must not conclude from that period
// that a gateway is silent or that the queue is unused.
func (l *Leadership) watchingSince() time.Time {
	since := l.began
	if !l.log.Sleep().Asleep() && !l.s.Node.Lease.Leased() {
		return since // the partition has its majority, although the controller may not
	}
	if resumed := l.s.pauses.tick(); resumed.After(since) {
		since = resumed
	}
	if unleased := l.s.sleepers.unleased.Load(); unleased != nil && unleased.After(since) {
		since = *unleased
	}
	return since
}

// readBatch reads the batch that contains an offset.
func (l *Leadership) readBatch(offset, end int64) (record.Batch, error) {
	if l.log.Sleep().Asleep() {
		l.s.sleepers.reads <- struct{}{}
		defer func() { <-l.s.sleepers.reads }()
	}
	return l.log.ReadBatch(offset, end, nil)
}

// finishAsleep ends a maintenance that began while the partition slept.
func (l *Leadership) finishAsleep() {
	l.Report() // caches the age of the oldest message, so that statistics read no file
	if l.log.Sleep().Asleep() {
		l.messages.evict()
	}
	l.touch() // Maintain checks whether delayed messages should be relocated
}

// prepareCommands logs what was postponed while the partition slept, and must precede the commands of a gateway. It
// returns false if the ledger does not have its settings.
func (l *Leadership) prepareCommands() bool {
	if l.log.Sleep().Asleep() {
		l.detachSilent(time.Now(), true) // a consumer of a lost gateway may be exclusive
	}
	if l.maintenance.logged.Load() == nil {
		l.syncSettings()
	}
	return l.maintenance.logged.Load() != nil
}

// electedEpochs tracks the epochs in which a leadership is known to have won the election. It is safe for concurrent
// use.
type electedEpochs struct {
	mu          sync.Mutex // guards the fields below
	known       bool       // false until the first call of add
	first, last int32
	unbroken    int32 // this leadership has won every epoch from this one to last
}

// add records an election, and returns the epoch since which no other broker can have been elected.
func (e *electedEpochs) add(epoch int32) int32 {
	e.mu.Lock()
	defer e.mu.Unlock()

	if !e.known || epoch > e.last+1 {
		e.unbroken = epoch
	}
	if !e.known {
		e.known = true
		e.first = epoch
	}
	e.last = max(e.last, epoch)
	return e.unbroken
}

// spans reports whether an epoch is in the range of the results of add.
func (e *electedEpochs) spans(epoch int32) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.known && e.first <= epoch && epoch <= e.unbroken
}

// electedEpoch returns the epoch by which gateways know this leadership, or false if the leadership has ended. It may
// be called only after the partition was found awake.
//
// Gateways follow the highest epoch. l.epoch would not do, because two brokers may lead a sleeping partition in the
// same epoch. The current epoch would renew every consumer's window at each wake. The result therefore rises only after
// a gap, in which another broker may have been elected without ending this leadership (rule Q24).
func (l *Leadership) electedEpoch() (int32, bool) {
	epoch, leads := l.log.Leading()
	if !leads || !l.Active() {
		return 0, false
	}
	return l.elected.add(epoch), true
}

// wakeToDeliver wakes the partition in the background, and then makes the feeds check it.
func (l *Leadership) wakeToDeliver() {
	if l.waking.Swap(true) {
		return
	}
	l.s.Go(func() {
		if l.log.Sleep().Wake(l.ctx) != nil && l.Active() {
			_ = l.s.Sleep(wakeRetry)
		}
		l.waking.Store(false)
		l.notifyFeeds() // after a failure, a feed that still has something to send calls wakeToDeliver again
	})
}

// reportAsleep replaces w.deliver for a sleeping partition. Its leader has no lease, and would not notice that another
// broker has woken the partition and requeued the gateway's messages. The gateway must therefore stop delivering them
// (rule Q3). The partition is woken if the gateway lacks a message that is assigned to it.
func (w *deliveryFeed) reportAsleep(b []byte, l *Leadership) []byte {
	t := w.queues[l]
	if t != nil && !t.asleep {
		t.asleep = true
		b = appendLeaderItem(b, rpc.ItemNotLeader, l, t.epoch)
	}
	var session uint64
	var ended, unacked, unsent bool
	l.View(func(state *ledger.Ledger) {
		var open bool
		session, _, open = state.Session(w.broker)
		if w.replaced.Load() || session == 0 || rpc.IncarnationOf(session) != w.incarnation {
			return
		}
		ended, unacked = !open, state.HasUnacked(w.broker)
		unsent = unacked && (t == nil || t.session != session || t.hasUnsent(state, w.broker))
	})
	if ended {
		b = appendSessionEnded(b, l, session)
	}
	if unsent {
		l.wakeToDeliver()
	}
	// Keep the record of what was sent. Otherwise each wake would send the unacknowledged messages again, and would
	// dead-letter those whose TTL has passed while a client works on them.
	if !unacked {
		delete(w.queues, l)
	}
	return b
}

// hasUnsent reports whether a consumer has deliveries to be sent, and the gateway has granted credit for them.
func (t *feedState) hasUnsent(state *ledger.Ledger, broker int32) (unsent bool) {
	session := ledger.Session{Broker: broker, Number: t.session}
	state.EachConsumer(broker, func(id uint64) {
		if sent := t.sent[id]; !sent.full && sent.bytes < rpc.WindowBytes {
			state.EachUnacked(ledger.Consumer{Session: session, ID: id}, sent.number, func(ledger.Delivery) bool {
				unsent = true
				return false
			})
		}
	})
	return unsent
}

// appendSessionEnded tells a gateway that the ledger has ended its session, so that it attaches its consumers again. A
// session never reopens, so this needs no lease. The items have epoch 0, which leaves the gateway's leader unchanged.
func appendSessionEnded(b []byte, l *Leadership, session uint64) []byte {
	b = append(rpc.AppendKey(append(b, rpc.ItemLeader), l.key), 0)
	b = append(binary.AppendUvarint(b, session), 0)
	return append(rpc.AppendKey(append(b, rpc.ItemNotLeader), l.key), 0)
}
