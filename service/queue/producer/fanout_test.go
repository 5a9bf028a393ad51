package producer_test

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"testing"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/testkit"
	wire "github.com/balsa-broker/balsa/protocol/amqp"
	"github.com/balsa-broker/balsa/protocol/fieldtable"
	. "github.com/balsa-broker/balsa/service/queue"
	"github.com/balsa-broker/balsa/service/queue/message"
	. "github.com/balsa-broker/balsa/service/queue/queuetest"
	"github.com/balsa-broker/balsa/service/queue/rpc"
)

// subscribers declares three durable and three temporary queues, and binds them to amq.fanout.
func subscribers(t *testing.T, s *Service) (names []string) {
	t.Helper()
	for i := range 6 {
		names = append(names, fmt.Sprint("q", i))
		_, err := s.DeclareQueue(t.Context(), Declare{VHost: "/", Name: names[i], Durable: i < 3})
		testkit.Must(t, err)
	}
	BindAll(t, s, "amq.fanout", names...)
	return names
}

// Rule Q7: messages for many queues and messages for one of them stay in the order of their publisher.
func TestRuleQ7SharedAndSingleMessagesKeepTheirOrder(t *testing.T) {
	t.Parallel()
	s := OneBroker(t, meta.BalsaLevel)
	names := subscribers(t, s)
	const count = 400
	var heard Confirms
	want := map[string][]string{}
	for i := range count {
		m, targets := &message.Message{Exchange: "amq.fanout", Body: []byte(strconv.Itoa(i))}, names
		if i%7 == 3 {
			targets = names[i%5 : i%5+1]
			m.Exchange, m.RoutingKey = "", targets[0]
		}
		_, err := s.Route("/", m, nil, &heard, uint64(i))
		testkit.Must(t, err)
		for _, name := range targets {
			want[name] = append(want[name], string(m.Body))
		}
	}
	testkit.Until(t, "all are confirmed", func() bool { return heard.Count() == count })
	for _, name := range names {
		WantStored(t, s, KeyOf(s, name), int64(len(want[name])))
		c, wake := SubscribeAs(t.Context(), t, s, Consume{VHost: "/", Queue: name})
		var got []string
		for range want[name] {
			got = append(got, string(TakeOne(t, c, wake).Message.Body))
		}
		if !slices.Equal(got, want[name]) {
			t.Errorf("%s has %v, want %v", name, got, want[name])
		}
	}
}

// Rule Q7: a shared batch that is sent again is stored once.
func TestRuleQ7RepeatedSharedBatchIsStoredOnce(t *testing.T) {
	t.Parallel()
	s := OneBroker(t, meta.BalsaLevel)
	names := subscribers(t, s)
	for range 3 {
		Succeeds(t, SendOne(t, s, "amq.fanout", "", "m", wire.Properties{}))
		for _, name := range names {
			testkit.Until(t, "the producer is idle", func() bool { return s.Idle(KeyOf(s, name)) })
			s.ResetSequence(KeyOf(s, name)) // as if the answer had not arrived
			WantStored(t, s, KeyOf(s, name), 1)
		}
	}
}

func TestFullQueuesRefuseTheirCopyOfASharedMessage(t *testing.T) {
	t.Parallel()
	s := OneBroker(t, meta.BalsaLevel)
	names := subscribers(t, s)
	DeclareQueues(t, s, "dead")
	for i := range 2 {
		d := Declare{VHost: "/", Name: fmt.Sprint("short", i), Durable: i == 0, Arguments: fieldtable.Table{
			"x-max-length": int32(2), "x-overflow": "reject-publish-dlx",
			"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead",
		}}
		_, err := s.DeclareQueue(t.Context(), d)
		testkit.Must(t, err)
	}
	BindAll(t, s, "amq.fanout", "short0", "short1")
	const count = 10
	var heard Confirms
	for i := range uint64(count) {
		_, err := s.Route("/", &message.Message{Exchange: "amq.fanout", Body: []byte("m")}, nil, &heard, i)
		testkit.Must(t, err)
	}
	testkit.Until(t, "all are answered", func() bool { return heard.Count() == count })
	for i := range uint64(count) {
		if err := heard.Errs[i]; errors.Is(err, rpc.ErrQueueFull) != (i >= 2) {
			t.Errorf("message %d was answered with %v", i, err)
		}
	}
	for _, name := range names {
		WantStored(t, s, KeyOf(s, name), count)
	}
	WantStored(t, s, KeyOf(s, "short0"), 2)
	WantStored(t, s, KeyOf(s, "short1"), 2)
	AwaitReady(t, s, "dead", 2*(count-2))
}
