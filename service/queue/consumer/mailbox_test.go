package consumer_test

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/balsa-broker/balsa/cluster/testbed"
	"github.com/balsa-broker/balsa/internal/testkit"
	. "github.com/balsa-broker/balsa/service/queue"
	"github.com/balsa-broker/balsa/service/queue/message"
	. "github.com/balsa-broker/balsa/service/queue/queuetest"
)

// An answer finds the client that asked, from every broker and in order. One that nobody waits for any more is confirmed and goes nowhere.
func TestDirectReply(t *testing.T) { testbed.Simulate(t, testDirectReply) }

func testDirectReply(t *testing.T) {
	brokers := Cluster(t, 3)
	ctx, cancel := context.WithTimeout(t.Context(), Hangs)
	defer cancel()
	wake := make(chan struct{}, 1000)
	consumer, err := brokers[0].Consume(ctx, Consume{VHost: "/", Queue: ReplyTo, NoAck: true, Wake: func() { wake <- struct{}{} }})
	if err != nil {
		t.Fatal(err)
	}
	box := consumer.(*Mailbox)
	answer := func(from *Broker, to string, heard *Confirms, i int) bool {
		m := &message.Message{RoutingKey: to, Body: fmt.Append(nil, i)}
		routed, err := from.Route("/", m, nil, heard, uint64(i))
		if err != nil {
			t.Fatal(err)
		}
		return routed
	}
	for _, from := range brokers {
		var heard Confirms
		for i := range 100 {
			if !answer(from, box.Name(), &heard, i) {
				t.Fatal("an answer has no way")
			}
		}
		for i := range 100 {
			list := box.Take(1)
			for len(list) == 0 {
				select {
				case <-wake:
					list = box.Take(1)
				case <-ctx.Done():
					t.Fatalf("answer %d does not come", i)
				}
			}
			if string(list[0].Message.Body) != fmt.Sprint(i) || list[0].Message.RoutingKey != box.Name() {
				t.Fatalf("%s to %s instead of answer %d", list[0].Message.Body, list[0].Message.RoutingKey, i)
			}
		}
		testkit.Until(t, "all answers are confirmed", func() bool { return heard.Count() == 100 })
		if _, err := from.DeclareQueue(ctx, Declare{VHost: "/", Name: box.Name(), Passive: true}); err != nil {
			t.Errorf("the mailbox is not there: %v", err)
		}
	}
	box.Close()
	var heard Confirms
	answer(brokers[1], box.Name(), &heard, 1)
	testkit.Until(t, "an answer to nobody is confirmed", func() bool { return heard.Count() == 1 })
	if _, err := brokers[1].DeclareQueue(ctx, Declare{VHost: "/", Name: box.Name(), Passive: true}); err == nil || !strings.Contains(err.Error(), "no queue") {
		t.Errorf("a mailbox that has gone: %v", err)
	}
	if answer(brokers[1], ReplyTo+".99.x", &heard, 2) {
		t.Error("a broker that does not exist has mailboxes")
	}
	if _, err := brokers[0].Consume(ctx, Consume{VHost: "/", Queue: ReplyTo}); err == nil {
		t.Error("answers can be acknowledged")
	}
}

// A client that reads none of its answers holds up others for a moment only, and takes no more memory.
func TestMailboxIsBounded(t *testing.T) {
	t.Parallel()
	b := Cluster(t, 1, Options{})[0]
	b.Memory.Deliveries.SetCeiling(8 << 20)
	box, err := b.OpenMailbox(Consume{NoAck: true, Wake: func() {}})
	if err != nil {
		t.Fatal(err)
	}
	defer box.Close()
	for range 8 {
		box.Receive(t.Context(), message.Message{Body: make([]byte, 1<<20)})
	}
	if n := len(box.Take(100)); n != 4 { // half of the pool
		t.Errorf("%d answers wait, want 4", n)
	}
	box.Receive(t.Context(), message.Message{Body: []byte("again")})
	if list := box.Take(100); len(list) != 1 {
		t.Errorf("%d answers after the client has read", len(list))
	}
}

func TestClientThatPausesGetsAllReplies(t *testing.T) {
	t.Parallel()
	b := Cluster(t, 1)[0]
	box, err := b.OpenMailbox(Consume{NoAck: true, Wake: func() {}})
	if err != nil {
		t.Fatal(err)
	}
	for range 200 {
		box.Receive(t.Context(), message.Message{Body: make([]byte, 100_000)})
	}
	if n := len(box.Take(150)); n != 150 || box.Waiting() != 50 {
		t.Errorf("%d of 200 replies were kept", n+box.Waiting())
	}
	box.Close()
	if n := b.Buffered(); n != 0 {
		t.Errorf("%d bytes are still counted after the client has left", n)
	}
}
