package consumer

import (
	"context"
	"encoding/binary"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/service/queue/host"
	"github.com/balsa-broker/balsa/service/queue/ledger"
	"github.com/balsa-broker/balsa/service/queue/message"
	"github.com/balsa-broker/balsa/service/queue/rpc"
)

// An acknowledgement that waits to be sent counts before the news that its message is held.
func TestAckBeforeOldNews(t *testing.T) {
	s := detached()
	defer s.Stop()
	x := newSession(s, meta.PartitionKey{})
	x.sending = true // nothing is sent
	p := &partitionConsumer{session: x, consumer: &queueConsumer{}, id: 1, once: true}
	x.parts[1] = p
	x.addLocked(p.attachCommand())
	x.receiveLocked(1, rpc.Delivery{Number: 1, Count: 1})
	p.buffer = nil
	p.settle(ledger.Acked, nil, []uint64{1})
	x.receiveLocked(1, rpc.Delivery{Number: 1, Count: 1}) // from the next leader
	x.takeSettledLocked()
	for _, c := range x.commands[2:] {
		if c.Ranges[0].First == 1 {
			if c.Outcome != ledger.Acked {
				t.Fatalf("the first outcome is %d", c.Outcome)
			}
			return
		}
	}
	t.Fatal("the message is not settled")
}

// The ledger counts a message against the prefetch until its acknowledgement arrives, even if the client has only one
// message at a time.
func TestGatheredAcksDoNotFillThePrefetch(t *testing.T) {
	s := detached()
	defer s.Stop()
	x := newSession(s, meta.PartitionKey{})
	x.sending = true // nothing is sent
	p := &partitionConsumer{session: x, consumer: &queueConsumer{}, id: 1}
	p.consumer.prefetch.Store(10)
	x.parts[1] = p
	for n := uint64(1); n <= 10; n++ {
		x.receiveLocked(1, rpc.Delivery{Number: n, Count: 1})
		p.settle(ledger.Acked, nil, []uint64{n})
		if urgent := len(x.urgent) > 0; urgent != (n%5 == 0) {
			t.Fatalf("after acknowledgement %d, urgent is %v", n, urgent)
		} else if urgent {
			<-x.urgent
			x.takeSettledLocked()
		}
	}
}

func TestAckOfAClientEndsTheWaitOfLazyAcks(t *testing.T) {
	s := detached()
	defer s.Stop()
	x := newSession(s, meta.PartitionKey{})
	x.sending = true // nothing is sent
	ack := func(id uint64, noAck bool) {
		p := &partitionConsumer{session: x, consumer: &queueConsumer{}, id: id}
		p.consumer.o.NoAck = noAck
		x.parts[id] = p
		x.receiveLocked(id, rpc.Delivery{Number: 1, Count: 1})
		p.settle(ledger.Acked, nil, []uint64{1})
	}
	ack(1, true)
	if gather := x.beginGatherLocked(); gather != gatherLazyAcks {
		t.Errorf("a lazy acknowledgement waits for %v", gather)
	}
	if ack(2, true); len(x.urgent) > 0 {
		t.Error("another lazy acknowledgement ends the wait")
	}
	if ack(3, false); len(x.urgent) == 0 {
		t.Error("the acknowledgement of a client does not end the wait")
	}
	if gather := x.beginGatherLocked(); gather != gatherAcks {
		t.Errorf("the acknowledgement of a client waits for %v", gather)
	}
}

func TestAcksWaitLongerWhileCommitsAreSlow(t *testing.T) {
	const ms = time.Millisecond
	for name, test := range map[string]struct {
		commits [2]time.Duration
		ordered bool
		want    time.Duration
	}{
		"fast commits":      {[2]time.Duration{ms, ms}, false, gatherAcks},
		"one slow commit":   {[2]time.Duration{ms, time.Second}, false, gatherAcks},
		"slow commits":      {[2]time.Duration{30 * ms, 40 * ms}, false, gatherCommits * 30 * ms},
		"very slow commits": {[2]time.Duration{time.Second, time.Second}, false, gatherLazyAcks},
		"ordered by key":    {[2]time.Duration{time.Second, time.Second}, true, gatherAcks},
	} {
		x := &session{commitTimes: test.commits, ordered: test.ordered}
		x.settling = []*partitionConsumer{{session: x, consumer: &queueConsumer{}}}
		if got := x.beginGatherLocked(); got != test.want {
			t.Errorf("%s: an acknowledgement waits for %v, want %v", name, got, test.want)
		}
	}
}

// A basic.get ends when its queue is deleted or its session has ended.
func TestGetThatWaits(t *testing.T) {
	for _, test := range []struct {
		name string
		end  func(*session)
		want error
	}{
		{"deleted", (*session).end, rpc.ErrDeleted},
		{"session ended", func(x *session) { x.mu.Lock(); defer x.mu.Unlock(); x.restartLocked(0) }, rpc.ErrSessionEnded},
	} {
		t.Run(test.name, func(t *testing.T) {
			s := detached()
			defer s.Stop()
			key := meta.PartitionKey{}
			x := newSession(s, key)
			x.sending = true // nothing is sent
			s.sessions[key] = x
			ctx, cancel := context.WithTimeout(t.Context(), testkit.Timeout)
			defer cancel()
			got := make(chan error, 1)
			go func() {
				_, err := newGet("test", 1, false).begin(ctx, s, key)
				got <- err
			}()
			testkit.Until(t, "the command waits", func() bool { x.mu.Lock(); defer x.mu.Unlock(); return len(x.waiters) > 0 })
			x.mu.Lock()
			x.commitLocked(x.last) // the ledger has assigned a message, and it has not come yet
			x.mu.Unlock()
			test.end(x)
			if err := <-got; !errors.Is(err, test.want) {
				t.Fatal(err)
			}
		})
	}
}

// An older leader does not report how many messages a get has taken.
func TestGetOfManyMessagesStartsAgainUnderAnOlderLeader(t *testing.T) {
	s := detached()
	defer s.Stop()
	x := newSession(s, meta.PartitionKey{})
	x.sending = true // nothing is sent
	x.countsGets = true
	s.sessions[x.key] = x
	got := make(chan error, 1)
	go func() {
		_, err := newGet("test", x.mostForGet(), false).begin(t.Context(), s, x.key)
		got <- err
	}()

	testkit.Until(t, "the command is committed", func() bool {
		x.mu.Lock()
		defer x.mu.Unlock()
		waits := len(x.waiters) > 0
		x.commitLocked(x.last)
		return waits
	})
	if err := <-got; !endedEarly(err) || x.mostForGet() != 1 {
		t.Fatalf("the get returned %v, and the next may take %d; want another attempt for 1", err, x.mostForGet())
	}
	if last := x.commands[len(x.commands)-1]; last.Outcome != ledger.Released || last.Ranges[0].First != 1 {
		t.Errorf("the last command is %+v, want one that releases all messages", last)
	}
}

// After a pause a gateway delivers nothing of a queue before its leader has said that the consumers still hold it (rule Q3).
func TestFreshInEachWatch(t *testing.T) {
	s := detached()
	defer s.Stop()
	key := meta.PartitionKey{}
	x := newSession(s, key)
	x.sending = true // nothing is sent
	s.sessions[key] = x
	woken := 0
	c := &queueConsumer{o: Consume{Wake: func() { woken++ }}}
	p := &partitionConsumer{session: x, consumer: c, id: 1}
	c.partitions.Store(&[]*partitionConsumer{p})
	x.parts[1] = p
	x.addLocked(p.attachCommand())

	news := openSession(x)
	k := &deliveryPoller{s: s, node: 7, feed: 1}
	if err := k.receive(rpc.AppendDelivery(news, 1, &ledger.Delivery{Number: 1, Count: 1}, &message.Message{})); err != nil {
		t.Fatal(err)
	}
	k.feed = 2
	s.pollAnswered(k.node, k.feed, time.Now()) // with news of other queues only
	if len(c.Take(1)) > 0 {
		t.Fatal("a message is delivered that others may have")
	}
	if err := k.receive(news); err != nil {
		t.Fatal(err)
	}
	woken = 0
	s.pollAnswered(k.node, k.feed, time.Now())
	if len(c.Take(1)) != 1 || woken != 1 {
		t.Fatalf("the message does not come; its consumer was woken %d times", woken)
	}
}

// Nobody waits for commands of a service that has ended.
func TestSettledEndsWithService(t *testing.T) {
	s := detached()
	x := newSession(s, meta.PartitionKey{})
	x.sending = true // nothing is sent
	s.sessions[x.key] = x
	x.addLocked(ledger.Command{Kind: ledger.Attach, Consumer: 1})
	s.Stop()
	ctx, cancel := context.WithTimeout(t.Context(), testkit.Timeout)
	defer cancel()
	if err := s.FlushAcks(ctx, x.key); !errors.Is(err, host.ErrStopping) {
		t.Fatal(err)
	}
}

func TestDeliveriesOfAnEndedSessionAreReclaimed(t *testing.T) {
	s := detached()
	defer s.Stop()
	for _, once := range []bool{false, true} {
		x := newSession(s, meta.PartitionKey{})
		x.sending = true // nothing is sent
		c := &queueConsumer{o: Consume{Wake: func() {}}}
		p := &partitionConsumer{session: x, consumer: c, id: 1, once: once}
		x.parts[1] = p
		c.partitions.Store(&[]*partitionConsumer{p})
		p.attachLocked()
		x.receiveLocked(1, rpc.Delivery{Number: 1, Count: 1})
		c.Settle(Acked, 1)
		if c.Reclaimed(1) {
			t.Errorf("basic.get %v: reclaimed while the session is open", once)
		}
		x.restartLocked(0)
		if !c.Reclaimed(1) {
			t.Errorf("basic.get %v: not reclaimed after the session ended", once)
		}
	}
}

// Rule Q3: a gateway that has not heard from the leader for rpc.FreshFor delivers nothing, although it has the message.
func TestRuleQ3CutOffGatewayStopsDelivering(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := detached()
		defer s.Stop()
		x := newSession(s, meta.PartitionKey{})
		x.sending = true // nothing is sent
		s.sessions[x.key] = x
		c := &queueConsumer{o: Consume{Prefetch: 2, Wake: func() {}}}
		p := &partitionConsumer{session: x, consumer: c, id: 1}
		x.parts[1] = p
		c.partitions.Store(&[]*partitionConsumer{p})
		x.addLocked(p.attachCommand())

		answer := openSession(x)
		for number := range uint64(2) {
			answer = rpc.AppendDelivery(answer, 1, &ledger.Delivery{Number: number + 1, Count: 1}, &message.Message{})
		}
		k := &deliveryPoller{s: s, node: 7, feed: 1}
		if err := k.receive(answer); err != nil {
			t.Fatal(err)
		}
		s.pollAnswered(k.node, k.feed, time.Now())
		time.Sleep(rpc.FreshFor - time.Millisecond)
		if len(c.Take(1)) != 1 {
			t.Fatal("a message is not delivered although the leader has just answered")
		}
		time.Sleep(time.Millisecond)
		if len(c.Take(1)) != 0 {
			t.Fatal("a message is delivered that the leader may have given to another consumer")
		}
	})
}

// detached returns consumers without a cluster.
func detached() *Consumers { return New(&rpc.Client{Host: host.New(nil, nil)}, nil, nil, nil) }

// openSession returns the item with which a leader in epoch 3 confirms a session.
func openSession(x *session) []byte {
	item := append(rpc.AppendKey([]byte{rpc.ItemLeader}, x.key), 3)
	return append(binary.AppendUvarint(item, x.number), 1)
}
