package leader

import (
	"encoding/binary"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/work"
	"github.com/balsa-broker/balsa/service/queue/ledger"
	"github.com/balsa-broker/balsa/service/queue/message"
	"github.com/balsa-broker/balsa/service/queue/rpc"
)

const (
	// deliverAtOnce bounds the deliveries that an answer takes from one queue before it turns to the next.
	deliverAtOnce = 1000
	// busyTurnBytes is below the size of deliverAtOnce empty messages. Turns that add less have sent all there is.
	busyTurnBytes = 4 << 10
	// deliveryOverhead estimates the bytes that an answer needs for each message, apart from its content.
	deliveryOverhead = 16
)

// deliveryFeed tracks what this broker has sent to one gateway in answer to its polls, which take turns. Package
// rpc describes the protocol.
type deliveryFeed struct {
	broker      int32
	id          uint64
	incarnation uint64
	began       time.Time

	poll  uint64                      // the number of the last poll that has got its turn; guarded by Leaders.mu
	turns [rpc.MaxPolls]chan struct{} // see turnOf

	// replaced is set when the gateway has opened a newer feed. This feed must then stop calling Ledger.DrainAssigned,
	// which reports each new assignment only once.
	replaced atomic.Bool

	mu      sync.Mutex    // guards dirty, queued and credits
	dirty   []*Leadership // partitions that may have something to send
	queued  map[*Leadership]bool
	wake    chan struct{}
	credits []credit // granted by the gateway and not yet applied

	// Only the poll whose turn it is uses the fields below.
	queues  map[*Leadership]*feedState
	scratch []assigned // reused by deliver
	limit   int        // the size at which no more deliveries are added to the current answer
}

// credit is a gateway's permission to send more deliveries to a consumer, starting after the last delivery that the
// gateway has received.
type credit struct {
	l                           *Leadership
	session, consumer, received uint64
}

func newFeed(broker int32, run, id uint64) *deliveryFeed {
	w := &deliveryFeed{
		broker: broker, incarnation: run, id: id, began: time.Now(),
		queued: map[*Leadership]bool{}, wake: make(chan struct{}, 1), queues: map[*Leadership]*feedState{},
	}
	for i := range w.turns {
		w.turns[i] = make(chan struct{}, 1)
	}
	w.turnOf(1) <- struct{}{}
	return w
}

// markDirty makes the feed check l for something to send.
func (w *deliveryFeed) markDirty(l *Leadership) {
	w.mu.Lock()
	if !w.queued[l] {
		w.queued[l] = true
		w.dirty = append(w.dirty, l)
	}
	w.mu.Unlock()
	work.Signal(w.wake)
}

// next applies the credits, and takes the first partition from w.dirty. That is one step, because a partition whose
// credit arrived in between would get no further turn.
func (w *deliveryFeed) next() *Leadership {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.applyCreditsLocked()
	if len(w.dirty) == 0 {
		return nil
	}
	l := w.dirty[0]
	w.dirty[0] = nil
	w.dirty = w.dirty[1:]
	delete(w.queued, l)
	return l
}

// grantCredit passes a credit to the gateway's feed.
func (s *Leaders) grantCredit(broker int32, r credit) {
	for _, w := range s.allFeeds() {
		if w.broker == broker {
			w.mu.Lock()
			w.credits = append(w.credits, r)
			w.mu.Unlock()
			w.markDirty(r.l)
		}
	}
}

func (w *deliveryFeed) applyCreditsLocked() {
	for _, r := range w.credits {
		if t := w.queues[r.l]; t != nil && t.session == r.session {
			t.sent[r.consumer] = sentState{number: max(t.sent[r.consumer].number, r.received), credited: true}
			t.add(r.consumer)
		}
	}
	w.credits = nil
}

// collect returns an answer with the unsent deliveries of the partitions in w.dirty. The argument `window` limits the
// bytes for each consumer. The partitions get further turns while their turns add much and the answer has room.
func (w *deliveryFeed) collect(window int) (answer []byte) {
	for {
		before := len(answer)
		answer = w.appendTurns(answer, window)
		if len(answer) >= w.limit || len(answer)-before < busyTurnBytes {
			return answer
		}
	}
}

// appendTurns gives each partition in w.dirty one turn, until the answer is full.
func (w *deliveryFeed) appendTurns(b []byte, window int) []byte {
	var again []*Leadership
	for len(b) < w.limit {
		l := w.next()
		if l == nil {
			break
		}
		if !l.Active() {
			if t := w.queues[l]; t != nil {
				delete(w.queues, l)
				b = appendLeaderItem(b, rpc.ItemNotLeader, l, t.epoch)
			}
			continue
		}
		if l.log.Sleep().Asleep() {
			b = w.reportAsleep(b, l)
			continue
		}
		if !l.verifiedSince(l.s.pauses.tick()) {
			l.s.Go(func() {
				if l.verify(l.ctx) == nil {
					w.markDirty(l)
				}
			})
			continue
		}
		var more bool
		if b, more = w.deliver(b, l, window); more {
			again = append(again, l)
		}
	}
	for _, l := range again {
		w.markDirty(l)
	}
	return b
}

func appendLeaderItem(b []byte, item byte, l *Leadership, epoch int32) []byte {
	b = rpc.AppendKey(append(b, item), l.key)
	return binary.AppendUvarint(b, uint64(epoch))
}

func appendSkipped(b []byte, a *assigned) []byte {
	return binary.AppendUvarint(binary.AppendUvarint(append(b, rpc.ItemSkipped), a.consumer), a.Number)
}

// deliver appends the unsent deliveries of one partition. The result `more` reports whether some deliveries did not
// fit.
func (w *deliveryFeed) deliver(b []byte, l *Leadership, window int) (_ []byte, more bool) {
	epoch, leads := l.electedEpoch()
	if !leads {
		return b, true // the next turn reports that the leadership has ended
	}

	t := w.queues[l]
	if t != nil && t.epoch != epoch {
		t.renewWindows()
	}

	var full []uint64
	list := w.scratch[:0]
	var session uint64
	var open bool
	var end int64
	l.View(func(state *ledger.Ledger) {
		session, _, open = state.Session(w.broker)
		if w.replaced.Load() || session == 0 || rpc.IncarnationOf(session) != w.incarnation {
			t = nil
			return
		}
		if t == nil || t.session != session {
			t = newFeedState(session)
			state.EachConsumer(w.broker, t.add)
		}
		t.prune(state, w.broker)
		end = state.End()
		state.DrainAssigned(w.broker, t.add)
		for len(t.pending) > 0 && len(list) < deliverAtOnce {
			id := t.pending[0]
			t.pending = t.pending[1:]
			delete(t.isPending, id)
			if t.sent[id].bytes >= window {
				full = append(full, id)
				continue // the window is full; a credit puts the consumer back in t.pending
			}
			consumer := ledger.Consumer{Broker: w.broker, Number: session, ID: id}
			list = t.appendUnsent(list, state, consumer)
		}
	})
	w.scratch = list
	if t == nil {
		delete(w.queues, l)
		return b, false
	}
	l.touch() // Maintain tells the gateway if the leader's disk hangs
	header := len(b)
	b = appendLeaderItem(b, rpc.ItemLeader, l, epoch)
	b = binary.AppendUvarint(b, session)
	if open {
		b = append(b, 1)
	} else {
		b = append(b, 0)
	}
	start := len(b)
	var skipped []ledger.Command
	unreadable := false
	delivered := 0 // bytes
	withOffsets := len(list) > 0 && l.s.Node.Image().Feature(meta.FeatureBalsa) >= meta.GrowthLevel
	for _, id := range full {
		b = t.appendFull(b, id, window)
	}
	for i, a := range list {
		if t.sent[a.consumer].bytes >= window {
			b = t.appendFull(b, a.consumer, window)
			continue
		}
		if len(b) >= w.limit {
			t.resume(list[i:])
			more = true
			break
		}
		if a.ended {
			b = appendSkipped(b, &a)
			t.noteSent(&a, 0)
			continue
		}
		m, err := l.messages.read(l, a.Offset, end)
		expired := err == nil && l.expired(&a.Delivery, &m)
		if expired && !t.sent[a.consumer].credited {
			// An earlier feed may have delivered the message in time. The gateway's credit tells what it has received.
			b = t.askForCredit(b, a.consumer)
			continue
		}
		if expired || errors.Is(err, rpc.ErrNoMessage) {
			outcome := ledger.Acked
			if expired {
				outcome = ledger.Expired
			}
			skipped = append(skipped, ledger.Command{
				Kind: ledger.Settle, Session: ledger.Session{Broker: w.broker, Number: session}, Consumer: a.consumer, Outcome: outcome,
				Ranges: []ledger.Range{{First: a.Number, Last: a.Number}},
			})
			m = stored{}
			b = appendSkipped(b, &a)
		} else if err != nil {
			l.s.Log.Error("A message cannot be read", "queue", l.queue, "offset", a.Offset, "err", err)
			t.resume(list[i:])
			unreadable = true
			time.AfterFunc(time.Second, func() { w.markDirty(l) })
			break
		} else {
			m.message.Annotate(a.annotations)
			b = reserve(b, &m.message, len(list)-i, min(w.limit-len(b), window))
			b = rpc.AppendDelivery(b, a.consumer, &a.Delivery, &m.message)
			if withOffsets {
				b = rpc.AppendOffset(b, a.Offset)
			}
			delivered += m.message.Size()
		}
		t.noteSent(&a, m.message.Size())
	}
	l.s.volumes.delivered(l.key.Topic, delivered)
	l.log.Traffic().Read.Add(int64(delivered))
	if len(skipped) > 0 {
		// If the proposal fails, the next leader skips these messages again.
		l.s.Go(func() { _ = l.propose(&proposal{commands: skipped}) })
	}
	known := w.queues[l]
	w.queues[l] = t
	more = (more || len(t.pending) > 0) && !unreadable
	if len(b) == start && known == t && t.open == open && !t.asleep && t.epoch == epoch {
		return b[:header], more // nothing has changed, so omit the partition
	}
	t.open, t.asleep = open, false
	t.epoch = epoch
	return b, more
}

// reserve makes room in a full answer for n more messages, on the assumption that they all have the size of m, but only
// for one beyond the given room. Growing the answer with append alone would allocate four times its final size.
func reserve(b []byte, m *message.Message, n, room int) []byte {
	size := m.Size() + len(m.Exchange) + len(m.RoutingKey) + deliveryOverhead
	if cap(b)-len(b) >= size {
		return b
	}
	return slices.Grow(b, min(max(n*size, 3*len(b)), room+size))
}

// notifyFeeds tells the feeds of all gateways to check the partition, for example after a change of leader.
func (l *Leadership) notifyFeeds() {
	for _, w := range l.s.allFeeds() {
		w.markDirty(l)
	}
}

// notifySessions is like notifyFeeds, but skips the gateways that have never had a session in the ledger. Their feeds
// have nothing to send, and waking them for each log entry would cost more with every broker of the cluster.
func (l *Leadership) notifySessions() {
	for _, w := range l.s.allFeeds() {
		var session uint64
		l.View(func(state *ledger.Ledger) { session, _, _ = state.Session(w.broker) })
		if session != 0 {
			w.markDirty(l)
		}
	}
}

func (s *Leaders) allFeeds() []*deliveryFeed { return *s.feedList.Load() }
