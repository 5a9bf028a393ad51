package queue

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/protocol/fieldtable"
	"github.com/balsa-broker/balsa/queue/ledger"
	"github.com/balsa-broker/balsa/queue/message"
)

// watchAnew has a gateway hear everything anew from the leader of its queue, as after a lost answer or a change of the leader.
func watchAnew(t *testing.T, leader, gateway *testBroker) {
	t.Helper()
	leader.mu.Lock()
	old := leader.watches[gateway.id]
	delete(leader.watches, gateway.id)
	leader.mu.Unlock()
	until(t, "the gateway has a new watch", func() bool {
		leader.mu.Lock()
		defer leader.mu.Unlock()
		w := leader.watches[gateway.id]
		return w != nil && w != old && w.question > 1 // the first answer was received
	})
}

func publishAll(t *testing.T, b *testBroker, key meta.PartitionKey, bodies ...[]byte) {
	t.Helper()
	var heard confirms
	for i, body := range bodies {
		b.pipeTo(key, nil, &message.Message{RoutingKey: "test", Body: body}, &heard, uint64(i))
	}
	until(t, "all messages are confirmed", func() bool { return heard.count() == len(bodies) })
}

// takeOne waits for the next delivery.
func takeOne(t *testing.T, c *member, wake <-chan struct{}) Delivery {
	t.Helper()
	for {
		if list := c.Take(1); len(list) > 0 {
			return list[0]
		}
		select {
		case <-wake:
		case <-time.After(hangs / 3):
			t.Fatal("no delivery comes")
		}
	}
}

func isEmpty(t *testing.T, b *testBroker, key meta.PartitionKey) func() bool {
	return func() bool {
		st, err := b.status(t.Context(), key)
		return err == nil && st.ready+st.held == 0
	}
}

// What a consumer holds is sent again when its gateway begins a new watch. The gateway drops it, and gets the messages behind it.
func TestNewWatchWithMuchUnacked(t *testing.T) {
	brokers := testCluster(t, 3)
	key := testQueue(t, brokers[0], "test")
	leader := leaderOf(t, brokers, key)
	gateway := brokers[leader.id%3]
	large := bytes.Repeat([]byte("x"), windowBytes)
	publishAll(t, brokers[0], key, large, []byte("small"))
	c, wake := consume(t, gateway, key, 1)
	first := takeOne(t, c, wake)
	watchAnew(t, leader, gateway)
	c.Settle(Done, first.Number)
	if d := takeOne(t, c, wake); string(d.Message.Body) != "small" || d.Count != 1 {
		t.Fatalf("%d bytes came, delivery %d", len(d.Message.Body), d.Count)
	}
}

// A client that has cancelled its consumer still has its unacked messages, whatever happens to the leader.
func TestNewWatchAfterCancel(t *testing.T) {
	brokers := testCluster(t, 3)
	key := testQueue(t, brokers[0], "test")
	leader := leaderOf(t, brokers, key)
	gateway := brokers[leader.id%3]
	publishAll(t, brokers[0], key, []byte("first"))
	c, wake := consume(t, gateway, key, 1)
	first := takeOne(t, c, wake)
	if err := c.Cancel(t.Context()); err != nil {
		t.Fatal(err)
	}
	watchAnew(t, leader, gateway)
	if err := gateway.settled(t.Context(), key); err != nil {
		t.Fatal(err)
	}
	if st, err := gateway.status(t.Context(), key); err != nil || st.held != 1 || st.ready != 0 {
		t.Fatalf("%d messages are held, %d are ready, %v", st.held, st.ready, err)
	}
	c.Settle(Done, first.Number)
	until(t, "the queue is empty", isEmpty(t, brokers[0], key))
}

// An acknowledgement that waits to be sent counts before the news that its message is held.
func TestAckBeforeOldNews(t *testing.T) {
	s := New(Options{})
	defer s.Close()
	x := newSession(s, meta.PartitionKey{})
	x.sending = true // nothing is sent
	p := &part{x: x, consumer: &member{}, id: 1, once: true}
	x.parts[1] = p
	x.addLocked(p.attach())
	x.receiveLocked(1, Delivery{Number: 1, Count: 1})
	p.buffer = nil
	p.settle(Done, []uint64{1})
	x.receiveLocked(1, Delivery{Number: 1, Count: 1}) // from the next leader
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

// A basic.get ends when its queue is deleted or its session has ended.
func TestGetThatWaits(t *testing.T) {
	for _, test := range []struct {
		name string
		end  func(*session)
		want error
	}{
		{"deleted", (*session).end, errDeleted},
		{"session ended", func(x *session) { x.mu.Lock(); defer x.mu.Unlock(); x.beginLocked(0) }, errSessionEnded},
	} {
		t.Run(test.name, func(t *testing.T) {
			s := New(Options{})
			defer s.Close()
			key := meta.PartitionKey{}
			x := newSession(s, key)
			x.sending = true // nothing is sent
			s.sessions[key] = x
			ctx, cancel := context.WithTimeout(t.Context(), hangs/3)
			defer cancel()
			got := make(chan error, 1)
			go func() {
				_, _, err := s.getFrom(ctx, "test", key)
				got <- err
			}()
			until(t, "the command waits", func() bool { x.mu.Lock(); defer x.mu.Unlock(); return len(x.committed) > 0 })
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

// A broker whose clock was set back before its restart has consumers like before.
func TestClockSetBackBeforeRestart(t *testing.T) {
	brokers := testCluster(t, 3)
	old, fresh := testQueue(t, brokers[0], "old"), testQueue(t, brokers[0], "fresh")
	var b *testBroker
	for _, other := range brokers {
		if other != leaderOf(t, brokers, old) && other != leaderOf(t, brokers, fresh) {
			b = other
		}
	}
	c, wake := consume(t, b, old, 1)
	publishAll(t, brokers[0], old, []byte("0"))
	c.Settle(Done, takeOne(t, c, wake).Number)
	until(t, "the queue is empty", isEmpty(t, brokers[0], old))
	b.kill()
	b.start(t, 0)
	b.run.Store(b.run.Load() - 3_600_000)
	until(t, "the broker knows the queues", func() bool {
		img := b.node.Image()
		return img.TopicsByID[old.Topic] != nil && img.TopicsByID[fresh.Topic] != nil
	})
	var clients []*member
	var wakes []<-chan struct{}
	for _, key := range []meta.PartitionKey{fresh, old} {
		c, wake := consume(t, b, key, 1)
		clients, wakes = append(clients, c), append(wakes, wake)
	}
	for i := range 20 {
		for k, key := range []meta.PartitionKey{fresh, old} {
			publishAll(t, brokers[0], key, fmt.Appendf(nil, "%d", i))
			d := takeOne(t, clients[k], wakes[k])
			if string(d.Message.Body) != fmt.Sprint(i) || d.Count != 1 {
				t.Fatalf("message %d of queue %d: %s, delivery %d", i, k, d.Message.Body, d.Count)
			}
			clients[k].Settle(Done, d.Number)
		}
	}
}

// No broker remembers the earlier process, whose session has the higher number. The message that it held returns all the same.
func TestClockSetBackBeforeRestartOfAll(t *testing.T) {
	t.Parallel()
	b := testCluster(t, 1)[0]
	key := testQueue(t, b, "q")
	c, wake := consume(t, b, key, 1)
	publishAll(t, b, key, []byte("held"))
	takeOne(t, c, wake)
	b.kill()
	b.setBack = 3_600_000
	b.start(t, 0)
	until(t, "the message is ready again", func() bool { r := b.Reports(); return len(r) == 1 && r[0].Ready == 1 })
}

// After a pause a gateway delivers nothing of a queue before its leader has said that the consumers still hold it (rule Q3).
func TestFreshInEachWatch(t *testing.T) {
	s := New(Options{})
	defer s.Close()
	key := meta.PartitionKey{}
	x := newSession(s, key)
	x.sending = true // nothing is sent
	s.sessions[key] = x
	woken := 0
	c := &member{o: Consume{Wake: func() { woken++ }}}
	p := &part{x: x, consumer: c, id: 1}
	c.parts = []*part{p}
	x.parts[1] = p
	x.addLocked(p.attach())

	lead := &lead{machine: &machine{key: key}, epoch: 3}
	news := append(binary.AppendUvarint(appendLead(nil, itemLead, lead), x.number), 1)
	k := &link{s: s, node: 7, watch: 1}
	if err := k.receive(appendDelivery(news, &assigned{1, ledger.Delivery{Number: 1, Count: 1}}, &stored{})); err != nil {
		t.Fatal(err)
	}
	k.watch = 2
	s.answered(k.node, k.watch, time.Now()) // with news of other queues only
	if len(c.Take(1)) > 0 {
		t.Fatal("a message is delivered that others may have")
	}
	if err := k.receive(news); err != nil {
		t.Fatal(err)
	}
	woken = 0
	s.answered(k.node, k.watch, time.Now())
	if len(c.Take(1)) != 1 || woken != 1 {
		t.Fatalf("the message does not come; its consumer was woken %d times", woken)
	}
}

// A consumer of a queue with several partitions holds no more than its prefetch in all, and gets the rest when it settles.
func TestPrefetchOfAllPartitions(t *testing.T) {
	s := oneBroker(t, meta.BalsaLevel)
	declared(t, s, "wide", fieldtable.Table{"x-partitions": int32(4)})
	const count = 4 * messagesInTurn
	published(t, s, "wide", "", strings.Split(strings.Repeat("x", count), "")...)
	wake := make(chan struct{}, 1)
	c, err := s.Consume(t.Context(), Consume{VHost: "/", Queue: "wide", Prefetch: 2, Wake: func() {
		select {
		case wake <- struct{}{}:
		default:
		}
	}})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	parts := c.(*member).parts
	until(t, "each partition has sent something", func() bool {
		return !slices.ContainsFunc(parts, func(p *part) bool {
			p.x.mu.Lock()
			defer p.x.mu.Unlock()
			return p.open == 0
		})
	})
	for left := count; left > 0; {
		list := c.Take(10)
		if len(list) > 2 {
			t.Fatalf("%d deliveries at once, the prefetch is 2", len(list))
		}
		if len(list) == 2 && len(c.Take(10)) > 0 {
			t.Fatal("a third delivery comes")
		}
		for _, d := range list {
			c.Settle(Done, d.Number)
			left--
		}
		if len(list) == 0 {
			select {
			case <-wake:
			case <-time.After(hangs / 3):
				t.Fatalf("%d messages do not come", left)
			}
		}
	}
}

// A client that goes on with what it got in an earlier session gets more when it is done.
func TestNewSessionWithUnacked(t *testing.T) {
	s := oneBroker(t, meta.BalsaLevel)
	declared(t, s, "work", fieldtable.Table{})
	published(t, s, "work", "", "1", "2")
	key := meta.PartitionKey{Topic: s.node.Image().Queue("/", "work").ID}
	c, wake := consume(t, &testBroker{Service: s}, key, 1)
	first := takeOne(t, c, wake)
	x := c.parts[0].x
	x.mu.Lock()
	x.beginLocked(x.number)
	x.sendLocked(true)
	x.mu.Unlock()
	until(t, "the message is back", c.parts[0].waits)
	if len(c.Take(1)) > 0 {
		t.Fatal("the client has more than its prefetch")
	}
	c.Settle(Done, first.Number)
	for i, want := range []string{"1", "2"} { // the first acknowledgement was of the session that has ended
		d := takeOne(t, c, wake)
		if string(d.Message.Body) != want || (d.Count > 1) != (i == 0) {
			t.Fatalf("%s, delivery %d", d.Message.Body, d.Count)
		}
		c.Settle(Done, d.Number)
	}
}

// What a cancelled consumer was not sent goes back to the queue, also when its window was full.
func TestCancelWithFullWindow(t *testing.T) {
	s := oneBroker(t, meta.BalsaLevel)
	declared(t, s, "work", fieldtable.Table{})
	key := meta.PartitionKey{Topic: s.node.Image().Queue("/", "work").ID}
	c, wake := consume(t, &testBroker{Service: s}, key, 10)
	body := strings.Repeat("x", windowBytes/3)
	published(t, s, "work", "", slices.Repeat([]string{body}, 10)...)
	first := takeOne(t, c, wake)
	if err := c.Cancel(t.Context()); err != nil {
		t.Fatal(err)
	}
	until(t, "the others are ready", func() bool {
		st, err := s.status(t.Context(), key)
		return err == nil && st.ready == 9 && st.held == 1
	})
	c.Settle(Done, first.Number)
	until(t, "the first is settled", func() bool {
		st, err := s.status(t.Context(), key)
		return err == nil && st.ready == 9 && st.held == 0
	})
}

// Nobody waits for commands of a service that has ended.
func TestSettledEndsWithService(t *testing.T) {
	s := New(Options{})
	x := newSession(s, meta.PartitionKey{})
	x.sending = true // nothing is sent
	s.sessions[x.key] = x
	x.addLocked(ledger.Command{Kind: ledger.Attach, Consumer: 1})
	s.Close()
	ctx, cancel := context.WithTimeout(t.Context(), hangs/3)
	defer cancel()
	if err := s.settled(ctx, x.key); !errors.Is(err, errStopping) {
		t.Fatal(err)
	}
}
