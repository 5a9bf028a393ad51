package producer_test

import (
	"bytes"
	"fmt"
	"testing"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/testbed"
	"github.com/balsa-broker/balsa/internal/testkit"
	wire "github.com/balsa-broker/balsa/protocol/amqp"
	"github.com/balsa-broker/balsa/protocol/fieldtable"
	. "github.com/balsa-broker/balsa/service/queue"
	"github.com/balsa-broker/balsa/service/queue/message"
	. "github.com/balsa-broker/balsa/service/queue/queuetest"
	"github.com/balsa-broker/balsa/service/queue/router"
	"github.com/balsa-broker/balsa/service/queue/rpc"
)

func TestMaxDelayedRefusesNoDeadLetter(t *testing.T) {
	testbed.Simulate(t, testMaxDelayedRefusesNoDeadLetter)
}

func testMaxDelayedRefusesNoDeadLetter(t *testing.T) {
	s := OneBroker(t, meta.BalsaLevel)
	DeclareWithDLQ(t, s, "work", fieldtable.Table{"x-dead-letter-exchange": "later"})
	DeclareDurable(t, s, "due", fieldtable.Table{"x-max-delayed": int32(1)})
	Succeeds(t, s.DeclareExchange(t.Context(), Exchange{
		VHost: "/", Name: "later", Type: meta.DelayedExchange, Arguments: fieldtable.Table{"x-delayed-type": "fanout"},
	}))
	BindAll(t, s, "later", "due")
	late := wire.Properties{Headers: fieldtable.Table{"x-delay": Never}}
	Succeeds(t, SendOne(t, s, "later", "", "fills the queue", late))
	WantEmpty(t, s, "due") // waits until the message is admitted

	Succeeds(t, SendOne(t, s, "", "work", "letter", late))
	GetOne(t, s, "work", Rejected)
	AwaitDrained(t, s, "work")
	WantEmpty(t, s, "due")
	if n := s.LeadershipOf(KeyOf(s, "due")).Report().Delayed; n != 2 {
		t.Errorf("%d messages are delayed, want the published one and the dead letter", n)
	}

	// Dead letters share a batch with the delayed messages of publishers, which are still refused.
	var heard Confirms
	var out []*message.Message
	letters := []bool{false, true, true, false, false, true}
	for i, letter := range letters {
		m := &message.Message{Properties: []byte{0, 0}, Body: fmt.Append(nil, i), Letter: letter}
		if !letter {
			now, _ := s.Clock()
			m = m.Delay(now + Never)
		}
		out = append(out, m)
	}
	s.SendAsOneBatch(KeyOf(s, "due"), &heard, out)
	for i, letter := range letters {
		if err := heard.Errs[uint64(i)]; letter != (err == nil) {
			t.Fatalf("message %d (dead letter: %v) was answered with %v", i, letter, err)
		}
		if letter {
			GetDue(t, s, "due", fmt.Sprint(i))
		}
	}
}

// The outcomes are those of RabbitMQ 4.2.
func TestClassicQueueRefusesExactlyTheBytesThatDoNotFit(t *testing.T) {
	t.Parallel()
	s := OneBroker(t, meta.BalsaLevel)
	DeclareWithDLQ(t, s, "small", fieldtable.Table{"x-max-length-bytes": int32(10), "x-overflow": "reject-publish-dlx"})
	var heard Confirms
	var out []*message.Message
	bodies := []string{"aaaa", "bbbb", "cccc", "d", "e", "f"}
	for _, body := range bodies {
		out = append(out, &message.Message{Properties: []byte{0, 0}, Body: []byte(body)})
	}
	s.SendAsOneBatch(KeyOf(s, "small"), &heard, out)
	for i, body := range bodies {
		queue := "small"
		if heard.Errs[uint64(i)] != nil {
			queue = "dead"
		}
		if refused := body == "cccc" || body == "f"; refused != (queue == "dead") {
			t.Fatalf("%s was answered with %v", body, heard.Errs[uint64(i)])
		}
		GetDue(t, s, queue, body)
	}
}

// Rule Q7: batches that wait in a pipe are stored in the order of their messages.
func TestRuleQ7WaitingBatchesKeepTheirOrder(t *testing.T) {
	t.Parallel()
	s := OneBroker(t, meta.BalsaLevel)
	key := LedQueue(t, s, "work")
	resume := s.Stall(key)
	const count = 3
	var heard Confirms
	for i := range byte(count) {
		body := bytes.Repeat([]byte{i}, rpc.BatchBytes*2/3) // two of them do not fit into one batch
		s.Enqueue(key, nil, &message.Message{RoutingKey: "work", Body: body}, &heard, uint64(i))
	}
	resume()
	testkit.Until(t, "all are confirmed", func() bool { return heard.Count() == count })
	for i := range byte(count) {
		if d := GetOne(t, s, "work", Acked); d.Message.Body[0] != i {
			t.Fatalf("message %d is at position %d", d.Message.Body[0], i)
		}
	}
}

// Rule Q7: a batch that is sent again, because the leader's answer was lost, is stored once.
func TestRuleQ7RepeatedBatchIsStoredOnce(t *testing.T) {
	t.Parallel()
	s := OneBroker(t, meta.BalsaLevel)
	key := LedQueue(t, s, "work")
	PublishBodies(t, s, "work", "", "first")
	testkit.Until(t, "the pipe is idle", func() bool { return s.Idle(key) })
	s.ResetSequence(key) // as if the answer had not arrived
	PublishBodies(t, s, "work", "", "first")
	WantStored(t, s, key, 1)
}

// Rule Q8: a message for two queues is confirmed when both have committed it.
func TestRuleQ8ConfirmWaitsForEveryTarget(t *testing.T) {
	t.Parallel()
	s := OneBroker(t, meta.BalsaLevel)
	quick, slow := LedQueue(t, s, "quick"), LedQueue(t, s, "slow")
	resume := s.Stall(slow)
	topic := s.Node.Image().TopicByID
	var heard Confirms
	s.Send([]router.Target{{Topic: topic(quick.Topic)}, {Topic: topic(slow.Topic)}}, &message.Message{Body: []byte("m")}, &heard, 1)
	testkit.Until(t, "one queue has the message", func() bool { return s.Idle(quick) })
	early := heard.Count()
	resume()
	if early != 0 {
		t.Fatal("the message is confirmed while one queue lacks it")
	}
	testkit.Until(t, "the message is confirmed", func() bool { return heard.Count() == 1 })
	WantStored(t, s, quick, 1)
	WantStored(t, s, slow, 1)
}
