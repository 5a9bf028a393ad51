package consumer

import (
	"cmp"
	"context"
	"encoding/binary"
	"slices"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	clusterwire "github.com/balsa-broker/balsa/cluster/wire"
	"github.com/balsa-broker/balsa/internal/binfields"
	"github.com/balsa-broker/balsa/internal/memory"
	"github.com/balsa-broker/balsa/service/queue/host"
	"github.com/balsa-broker/balsa/service/queue/ledger"
	"github.com/balsa-broker/balsa/service/queue/rpc"
)

// deliveryPoller long-polls one broker for deliveries. That broker keeps the state of a series of polls in a feed
// (deliveryFeed in package leader).
type deliveryPoller struct {
	s      *Consumers
	node   int32
	cancel context.CancelFunc

	// Only the method run uses the fields below.
	incarnation uint64 // this process's incarnation when the current feed was opened
	feed        uint64
	poll        uint64
	sent        time.Time // when the last poll was sent
	size        rpc.AnswerSize
	series      []rpc.Delivery    // see readSeries
	names       map[string]string // interned exchange names and routing keys
	answerBytes int               // the size of the answer that is being received
}

// receive processes the answer to a poll. The buffered messages may alias the answer.
func (k *deliveryPoller) receive(answer []byte) error {
	k.answerBytes = len(answer)
	r := binfields.Reader{Rest: answer}
	for len(r.Rest) > 0 {
		item := r.Byte()
		var key meta.PartitionKey
		copy(key.Topic[:], r.Bytes(16))
		key.Partition = int32(r.Uint32())
		epoch := int32(r.Uvarint())
		if r.Bad {
			return clusterwire.ErrMalformed
		}
		x := k.s.knownSession(key)
		switch item {
		case rpc.ItemNotLeader:
			if x != nil {
				x.leaderGone(k.node, epoch)
			}
		case rpc.ItemLeader:
			number, open := r.Uvarint(), r.Byte() == 1
			if !k.receiveFor(x, epoch, number, open, &r) {
				return clusterwire.ErrMalformed
			}
		default:
			return clusterwire.ErrMalformed
		}
	}
	if r.Bad {
		return clusterwire.ErrMalformed
	}
	return nil
}

// receiveFor processes the items of an answer that belong to one partition. It returns false if they are malformed.
func (k *deliveryPoller) receiveFor(x *session, epoch int32, number uint64, open bool, r *binfields.Reader) bool {
	var wake []*queueConsumer
	if x != nil {
		x.mu.Lock()
		locked := x // x is set to nil below if the messages are to be discarded
		defer func() {
			locked.mu.Unlock()
			for _, c := range wake {
				c.o.Wake()
			}
		}()
		if epoch > x.epoch {
			x.epoch = epoch
			for _, p := range x.parts {
				// Nothing has arrived from the new leader yet, so reset the flow-control state.
				p.arrived, p.full = 0, false
			}
		}
		if epoch == x.epoch && (x.leader != k.node || x.feed != k.feed) {
			x.leader, x.feed = k.node, k.feed
			x.s.wakeOnAnswer(x, k.node)
		}
		if number != x.number {
			x = nil // the items do not belong to the current session
		} else if !open {
			x.restartLocked(number)
			x.sendLocked(true)
			x = nil
		}
	}
	for len(r.Rest) > 0 && (r.Rest[0] == rpc.ItemMessage || r.Rest[0] == rpc.ItemSkipped ||
		r.Rest[0] == rpc.ItemWindowFull) {
		switch r.Byte() {
		case rpc.ItemSkipped:
			if id, number := r.Uvarint(), r.Uvarint(); x != nil {
				if c := x.skipLocked(id, number); c != nil {
					wake = append(wake, c)
				}
			}
			continue
		case rpc.ItemWindowFull:
			if id := r.Uvarint(); x != nil && x.parts[id] != nil {
				x.parts[id].full = true
				x.parts[id].grantCreditLocked()
			}
			continue
		}
		id := k.readSeries(r)
		if x != nil && !r.Bad {
			if c := x.receiveSeriesLocked(id, k.series); c != nil {
				wake = append(wake, c)
			}
		}
		clear(k.series)
	}
	return !r.Bad
}

// readSeries reads consecutive deliveries for one consumer into k.series. The caller has read the first byte.
func (k *deliveryPoller) readSeries(r *binfields.Reader) (consumer uint64) {
	for k.series = k.series[:0]; ; r.Byte() {
		consumer, d := rpc.ReadDelivery(r, k.intern)

		// The pool counts only the message, so it must not keep a much larger answer in memory.
		if k.answerBytes > 2*max(rpc.MinAnswerBytes, d.Message.Size()) {
			d.Message = d.Message.Clone()
		}
		k.series = append(k.series, d)
		if next := *r; next.Byte() != rpc.ItemMessage || next.Uvarint() != consumer {
			return consumer
		}
	}
}

// receiveSeriesLocked is receiveLocked for several deliveries. It grows the buffer only once.
func (x *session) receiveSeriesLocked(id uint64, series []rpc.Delivery) (wake *queueConsumer) {
	if p := x.parts[id]; p != nil && cap(p.buffer)-len(p.buffer) < len(series) {
		p.buffer = slices.Grow(p.buffer, max(len(series), len(p.buffer)))
	}
	for i := range series {
		wake = cmp.Or(x.receiveLocked(id, series[i]), wake)
	}
	return wake
}

// maxNames bounds the names that a poller interns.
const maxNames = 10_000

func (k *deliveryPoller) intern(b []byte) string {
	if len(b) == 0 {
		return ""
	}
	if s, ok := k.names[string(b)]; ok {
		return s
	}
	if k.names == nil || len(k.names) == maxNames {
		k.names = map[string]string{}
	}
	s := string(b)
	k.names[s] = s
	return s
}

// receiveLocked buffers a delivery and returns the consumer to wake. It drops a duplicate.
func (x *session) receiveLocked(id uint64, d rpc.Delivery) *queueConsumer {
	p := x.parts[id]
	if p != nil && d.Number <= p.received { // a new feed repeats all unacknowledged deliveries
		p.arrived += d.Message.Size()
		p.grantCreditLocked()
		return nil
	}
	if p == nil || p.cancelled {
		// The consumer has ended, so requeue the message. Pending outcomes are sent first, because the client may
		// already have acknowledged this message.
		x.takeSettledLocked()
		x.addLocked(ledger.Command{
			Kind: ledger.Settle, Consumer: id, Outcome: ledger.Released,
			Ranges: []ledger.Range{{First: d.Number, Last: d.Number}},
		})
		x.sendLocked(x.lazy)
		return nil
	}
	p.arrived += d.Message.Size()
	if p.consumer.o.link && d.Number > p.received+1 { // the deliveries in between have used credit
		p.updateCreditLocked()
	}
	p.received = d.Number
	p.unsettled++
	d.Number += p.base
	d.Number |= uint64(p.index) << numberBits
	p.buffer = append(p.buffer, d)
	x.s.buffered.Add(int64(d.Message.Size()))
	p.watchBufferLocked(memory.Untouched)
	return p.consumer
}

// skipLocked handles a delivery that the leader has settled itself, for example because the message expired. If a get
// was waiting for that delivery, skipLocked returns the get's consumer, which the caller must wake.
func (x *session) skipLocked(id, number uint64) *queueConsumer {
	p := x.parts[id]
	if p == nil || number <= p.received {
		return nil
	}
	p.received = number
	if p.consumer.o.link {
		p.updateCreditLocked()
	}
	if !p.once {
		return nil
	}
	p.forgetLocked()
	return p.consumer
}

// leaderGone records that a broker no longer leads the partition.
func (x *session) leaderGone(node, epoch int32) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.leader == node && x.epoch <= epoch {
		x.leader = -1
	}
}

// freshLocked reports whether buffered deliveries may be written to clients. This requires that the leader has recently
// answered a poll, which confirms that it has not requeued them (rule Q3). If the result is false, the consumers are
// woken after the leader's next answer.
func (x *session) freshLocked() bool {
	if x.confirmedLocked() {
		return true
	}
	x.s.wakeOnAnswer(x, x.leader)
	if !x.asking {
		x.asking = true
		x.s.Go(x.askLeader)
	}
	return false
}

func (x *session) confirmedLocked() bool { return x.leader >= 0 && x.s.isFresh(x.leader, x.feed) }

// askLeader runs while buffered deliveries wait for the leader's confirmation. A sleeping partition confirms nothing,
// so askLeader wakes it with a request without commands.
func (x *session) askLeader() {
	for pause := host.Backoff(); x.s.Sleep(pause.Next()) == nil; {
		x.mu.Lock()
		waiting := false
		for _, p := range x.parts {
			waiting = waiting || len(p.buffer) > 0
		}
		waiting = waiting && !x.confirmedLocked()
		x.asking = waiting
		x.mu.Unlock()
		if !waiting {
			return
		}
		// The confirmation arrives in the leader's feed. After an error, the next iteration asks again.
		_, _ = x.s.rpc.Ask(x.s.Ctx, clusterwire.KindLedger, rpc.Request(x.key, rpc.OpCommands), rpc.Once)
	}
}

// grantCreditLocked asks the leader for more messages once the client has taken all buffered messages.
func (p *partitionConsumer) grantCreditLocked() {
	if len(p.buffer) > 0 || p.arrived < creditBytes && !p.full {
		return
	}
	p.arrived, p.full = 0, false
	x := p.session
	epoch, number, received := x.epoch, x.number, p.received
	x.s.Go(func() { x.grantCredit(epoch, number, p.id, received) })
}

// grantCredit asks the leader to resume a consumer's deliveries after the last one received. Only the leader of the
// given epoch accepts the request.
func (x *session) grantCredit(epoch int32, number, consumer, received uint64) {
	if x.s.buffered.Await(x.s.Ctx) != nil {
		return
	}
	payload := rpc.Request(x.key, rpc.OpGrantCredit)
	for _, n := range []uint64{uint64(epoch), number, consumer, received} {
		payload = binary.AppendUvarint(payload, n)
	}
	pause := host.Backoff()
	for {
		if _, err := x.s.rpc.Ask(x.s.Ctx, clusterwire.KindLedger, payload, rpc.Once); err == nil {
			return
		}
		x.mu.Lock()
		over := x.deleted || x.epoch != epoch
		x.mu.Unlock()
		if over || x.s.Sleep(pause.Next()) != nil {
			return
		}
	}
}

// lastPoll is the most recent poll that a broker has answered.
type lastPoll struct {
	feed uint64
	sent time.Time
}

// pollAnswered records the answer to a poll, and wakes the consumers that were waiting for it.
func (s *Consumers) pollAnswered(broker int32, feed uint64, sent time.Time) {
	s.freshMu.Lock()
	s.lastPolls[broker] = lastPoll{feed, sent}
	var stale []*session
	for x, leader := range s.stale {
		if leader == broker {
			stale = append(stale, x)
			delete(s.stale, x)
		}
	}
	s.freshMu.Unlock()
	for _, x := range stale {
		x.wake()
	}
}

// isFresh reports whether a broker has recently answered a poll of the given feed. An answer in a newer feed is not
// enough, because that feed may not have reported the state of every queue yet.
func (s *Consumers) isFresh(broker int32, feed uint64) bool {
	s.freshMu.RLock()
	defer s.freshMu.RUnlock()
	f := s.lastPolls[broker]
	return f.feed == feed && time.Since(f.sent) < rpc.FreshFor
}

// wakeOnAnswer wakes the consumers of x after the leader next answers a poll. If there is no leader, they are woken by
// the first answer of the next leader.
func (s *Consumers) wakeOnAnswer(x *session, leader int32) {
	s.freshMu.Lock()
	defer s.freshMu.Unlock()
	s.stale[x] = leader
}
