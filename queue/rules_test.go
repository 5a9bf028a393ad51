package queue

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/protocol/fieldtable"
	"github.com/balsa-broker/balsa/queue/ledger"
	"github.com/balsa-broker/balsa/queue/message"
	"github.com/balsa-broker/balsa/queue/router"
)

// ruleQueue declares a queue on a single broker, and returns its partition once that has a leader.
func ruleQueue(t *testing.T, s *Service, name string) meta.PartitionKey {
	t.Helper()
	declared(t, s, name, fieldtable.Table{})
	key := meta.PartitionKey{Topic: s.node.Image().Queue("/", name).ID}
	leaderOf(t, []*testBroker{{Service: s}}, key)
	return key
}

// wantStored checks how many messages a queue has, ready or unacknowledged.
func wantStored(t *testing.T, s *Service, key meta.PartitionKey, want int64) {
	t.Helper()
	st, err := s.status(t.Context(), key)
	if err != nil || st.ready+st.held != want {
		t.Fatalf("%d messages are ready and %d unacknowledged, want %d in all: %v", st.ready, st.held, want, err)
	}
}

// stallPipe makes a pipe collect messages, as it does while a batch is in flight, until resume is called.
func stallPipe(s *Service, key meta.PartitionKey) (resume func()) {
	p := s.pipeOf(key)
	p.mu.Lock()
	defer p.mu.Unlock()
	p.running = true
	return func() { s.wg.Go(p.run) }
}

// Rule Q3: a gateway that has not heard from the leader for freshFor delivers nothing, although it has the message.
func TestRuleQ3CutOffGatewayStopsDelivering(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := New(Options{})
		defer s.Close()
		x := newSession(s, meta.PartitionKey{})
		x.sending = true // nothing is sent
		s.sessions[x.key] = x
		c := &member{o: Consume{Prefetch: 2, Wake: func() {}}}
		p := &part{x: x, consumer: c, id: 1}
		c.parts, x.parts[1] = []*part{p}, p
		x.addLocked(p.attach())

		answer := appendLead(nil, itemLead, &lead{machine: &machine{key: x.key}, epoch: 3})
		answer = append(binary.AppendUvarint(answer, x.number), 1)
		for number := range uint64(2) {
			answer = appendDelivery(answer, &assigned{1, ledger.Delivery{Number: number + 1, Count: 1}}, &stored{})
		}
		k := &link{s: s, node: 7, watch: 1}
		if err := k.receive(answer); err != nil {
			t.Fatal(err)
		}
		s.answered(k.node, k.watch, time.Now())
		time.Sleep(freshFor - time.Millisecond)
		if len(c.Take(1)) != 1 {
			t.Fatal("a message is not delivered although the leader has just answered")
		}
		time.Sleep(time.Millisecond)
		if len(c.Take(1)) != 0 {
			t.Fatal("a message is delivered that the leader may have given to another consumer")
		}
	})
}

// Rule Q3: the leader ends the session of a silent gateway only when that gateway has certainly stopped delivering.
func TestRuleQ3LeaderWaitsForASilentGateway(t *testing.T) {
	s := oneBroker(t, meta.BalsaLevel)
	l := s.leadOf(ruleQueue(t, s, "work"))
	silent := ledger.Session{Broker: 7, Number: 1 << runBits}
	heard := time.Now().Add(time.Hour) // in the future, so that only the calls below can find the gateway silent
	s.mu.Lock()
	s.contacts[silent.Broker] = contact{heard, runOf(silent.Number)}
	s.mu.Unlock()
	if err := l.propose(&proposal{commands: []ledger.Command{{Kind: ledger.Open, Session: silent, Seq: 1}}}); err != nil {
		t.Fatal(err)
	}
	openAfter := func(silence time.Duration) (open bool) {
		l.detachSilent(heard.Add(silence))
		until(t, "the decision is logged", func() bool { return !l.detaching.Load() })
		l.view(func(book *ledger.Ledger) {
			book.EachSession(func(id ledger.Session, isOpen bool) { open = open || (id == silent && isOpen) })
		})
		return open
	}
	mayDeliver := s.node.LeaderLease() + freshFor
	if !openAfter(mayDeliver) {
		t.Fatal("the session has ended while its gateway may still deliver")
	}
	if openAfter(mayDeliver + silentMargin) {
		t.Fatal("the session of a silent gateway stays open")
	}
}

// Rule Q3: a leader whose process was paused confirms no delivery to a gateway from what it knew before the pause.
func TestRuleQ3PausedLeaderDistrustsItsWatches(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := New(Options{})
		defer s.Close()
		w := newWatch(7, 1, 1)
		for range 20 {
			if s.thawed(w) {
				t.Fatal("a process that runs is taken for paused")
			}
			time.Sleep(beatEvery)
		}
		time.Sleep(pulseGap)
		if !s.thawed(w) {
			t.Fatal("the pause is not noticed")
		}
	})
}

// Rule Q4: an acknowledgement that the leader did not commit reaches the next leader.
func TestRuleQ4AckOutlivesTheLeader(t *testing.T) {
	brokers := testCluster(t, 3)
	key := testQueue(t, brokers[0], "test")
	publishAll(t, brokers[0], key, []byte("job"))
	leader := leaderOf(t, brokers, key)
	gateway := brokers[leader.id%3]
	c, wake := consume(t, gateway, key, 1)
	d := takeOne(t, c, wake)

	leader.cancel() // it fails all calls from now on, but Raft does not elect another leader yet
	c.Settle(Done, d.Number)
	soon, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
	defer cancel()
	_ = c.Flush(soon) // time for some attempts to fail
	leader.kill()
	if err := c.Flush(t.Context()); err != nil {
		t.Fatal(err)
	}
	wantStored(t, gateway.Service, key, 0)
}

// Rule Q7: batches that wait in a pipe are stored in the order of their messages.
func TestRuleQ7WaitingBatchesKeepTheirOrder(t *testing.T) {
	s := oneBroker(t, meta.BalsaLevel)
	key := ruleQueue(t, s, "work")
	resume := stallPipe(s, key)
	const count = 3
	var heard confirms
	for i := range byte(count) {
		body := bytes.Repeat([]byte{i}, pipeBatch*2/3) // two of them do not fit into one batch
		s.pipeTo(key, nil, &message.Message{RoutingKey: "work", Body: body}, &heard, uint64(i))
	}
	resume()
	until(t, "all are confirmed", func() bool { return heard.count() == count })
	for i := range byte(count) {
		if d := got(t, s, "work", Done); d.Message.Body[0] != i {
			t.Fatalf("message %d is at position %d", d.Message.Body[0], i)
		}
	}
}

// Rule Q7: a batch that is sent again, because the leader's answer was lost, is stored once.
func TestRuleQ7RepeatedBatchIsStoredOnce(t *testing.T) {
	s := oneBroker(t, meta.BalsaLevel)
	key := ruleQueue(t, s, "work")
	published(t, s, "work", "", "first")
	p := s.pipeOf(key)
	until(t, "the pipe is idle", func() bool { return p.flushed() == nil })
	p.mu.Lock()
	p.sequence = 0 // as if the answer had not arrived
	p.mu.Unlock()
	published(t, s, "work", "", "first")
	wantStored(t, s, key, 1)
}

// Rule Q8: a message for two queues is confirmed when both have committed it.
func TestRuleQ8ConfirmWaitsForEveryTarget(t *testing.T) {
	s := oneBroker(t, meta.BalsaLevel)
	quick, slow := ruleQueue(t, s, "quick"), ruleQueue(t, s, "slow")
	resume := stallPipe(s, slow)
	topics := s.node.Image().TopicsByID
	var heard confirms
	s.send([]router.Target{{Topic: topics[quick.Topic]}, {Topic: topics[slow.Topic]}}, &message.Message{Body: []byte("m")}, &heard, 1)
	until(t, "one queue has the message", func() bool { return s.pipeOf(quick).flushed() == nil })
	early := heard.count()
	resume()
	if early != 0 {
		t.Fatal("the message is confirmed while one queue lacks it")
	}
	until(t, "the message is confirmed", func() bool { return heard.count() == 1 })
	wantStored(t, s, quick, 1)
	wantStored(t, s, slow, 1)
}

// Rule Q8: the refusal of one queue reaches the publisher, also if another queue commits the message afterwards.
func TestRuleQ8OneRefusalFailsThePublish(t *testing.T) {
	var heard confirms
	all := &shared{c: &heard, tag: [1]uint64{1}}
	all.left.Store(2)
	all.Confirmed([]uint64{1}, errQueueFull)
	all.Confirmed([]uint64{1}, nil)
	if err := heard.errs[1]; !errors.Is(err, errQueueFull) {
		t.Fatalf("the publisher receives %v, want the refusal", err)
	}
}

// Rule Q10: a late call for a deleted queue does not reach a new queue with the same name.
func TestRuleQ10LateCallMissesTheNewQueue(t *testing.T) {
	s := oneBroker(t, meta.BalsaLevel)
	old := testQueue(t, &testBroker{Service: s}, "work")
	if _, err := s.DeleteQueue(t.Context(), "/", "work", "", false, false); err != nil {
		t.Fatal(err)
	}
	until(t, "the old queue has no leader", func() bool { return s.leadOf(old) == nil })
	key := testQueue(t, &testBroker{Service: s}, "work")
	published(t, s, "work", "", "new")
	wantStored(t, s, key, 1)
	if _, err := s.serveLedger(t.Context(), s.self, append(appendKey(nil, old), opPurge)); err == nil {
		t.Error("a purge of the deleted queue succeeds")
	}
	wantStored(t, s, key, 1)
}
