package leader_test

import (
	"encoding/hex"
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
	"github.com/balsa-broker/balsa/service/queue/refusal"
)

func TestForwardedMessageNamesItsPartition(t *testing.T) {
	t.Parallel()
	s := OneBroker(t, meta.BalsaLevel)
	DeclareDurable(t, s, "audit", fieldtable.Table{"x-queue-type": "stream", "x-partitions": int32(3)})
	DeclareDurable(t, s, "later", fieldtable.Table{meta.ForwardExchange: "", meta.ForwardKey: "audit"})
	testkit.Must(t, SendOne(t, s, "", "later", "2",
		wire.Properties{Headers: fieldtable.Table{message.HeaderPartition: int32(2)}}))
	for _, partition := range []string{"1", "3", "-1"} {
		testkit.Must(t, s.Store(t.Context(), KeyOf(s, "later"),
			KafkaBatch(partition, message.HeaderPartition, partition)))
	}
	AwaitDrained(t, s, "later")
	var got []string
	for _, f := range storedIn(t, s, "audit") {
		_, kept := message.HeaderText(f.Properties, message.HeaderPartition)
		got = append(got, fmt.Sprintf("%s:%d:%v", f.Body, f.Partition, kept))
	}
	WantText(t, fmt.Sprint(got), "[3:0:false -1:0:false 1:1:false 2:2:true]")
}

func TestHalfMessageSetsItsFirstCheck(t *testing.T) {
	testbed.Simulate(t, testHalfMessageSetsItsFirstCheck)
}

func testHalfMessageSetsItsFirstCheck(t *testing.T) {
	s := halfQueue(t, Never, Never, 15)
	sendHalf(t, s, "a", "patient")
	headers := fieldtable.Table{message.HeaderHalfID: "b", message.HeaderFirstCheck: int32(1)}
	testkit.Must(t, SendOne(t, s, "", "tx", "hasty", wire.Properties{Headers: headers}))
	WantText(t, string(GetOne(t, s, "checks", Acked).Message.Body), "hasty")
	WantEmpty(t, s, "checks")
}

func TestRuleR10OnlyBrokersChooseTheTopic(t *testing.T) {
	t.Parallel()
	s := OneBroker(t, meta.BalsaLevel)
	DeclareDurable(t, s, "secret", StreamType)
	DeclareDurable(t, s, "public", StreamType)
	DeclareDurable(t, s, "ordinary", fieldtable.Table{meta.ForwardExchange: "", meta.ForwardKey: "public"})
	arguments := map[string]any{meta.ForwardExchange: ""}
	_, err := s.EnsureBrokerOnly("/", "special", arguments)
	testkit.Must(t, err)
	secret := KeyOf(s, "secret").Topic
	id := hex.EncodeToString(secret[:])
	properties := wire.Properties{Headers: fieldtable.Table{message.HeaderTopicID: id}}
	publish := func(queue, body string, fromBroker bool) error {
		heard := make(ConfirmChan, 1)
		m := &message.Message{
			RoutingKey: queue, Properties: properties.Append(nil), Body: []byte(body),
			FromBroker: fromBroker,
		}
		_, err := s.Route("/", m, nil, heard, 0)
		testkit.Must(t, err)
		return <-heard
	}

	testkit.Must(t, publish("ordinary", "ignored", false))
	WantRefusal(t, publish("special", "published", false), refusal.BrokersOnly, "only brokers")
	WantRefusal(t, s.Store(t.Context(), KeyOf(s, "special"), KafkaBatch("stored", message.HeaderTopicID, id)),
		refusal.BrokersOnly, "only brokers")

	// The last step refuses it too, because a delay can redirect a message after the rules have seen its target.
	redirected := make(ConfirmChan, 1)
	s.Enqueue(KeyOf(s, "special"), nil, &message.Message{Properties: properties.Append(nil)}, redirected, 0)
	WantRefusal(t, <-redirected, refusal.BrokersOnly, "only brokers")

	testkit.Must(t, publish("special", "trusted", true))
	AwaitDrained(t, s, "ordinary")
	AwaitDrained(t, s, "special")
	if list := storedIn(t, s, "secret"); len(list) != 1 || string(list[0].Body) != "trusted" ||
		len(storedIn(t, s, "public")) != 1 {
		t.Errorf("the protected stream has %+v", list)
	}

	_, err = s.EnsureBrokerOnly("/", "ordinary", arguments)
	WantRefusal(t, err, refusal.Invalid, "a different queue has it")
}
