package server

import (
	"context"
	"strings"
	"testing"
	"time"

	rabbit "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/balsa-broker/balsa/server/admin"
)

func readyBroker(t *testing.T, set map[string]string) (context.Context, string, *Server) {
	t.Helper()
	address, s := launch(t, set)
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	t.Cleanup(cancel)
	if err := s.WaitReady(ctx); err != nil {
		t.Fatal(err)
	}
	return ctx, address, s
}

func TestRatesIncludeAMQP(t *testing.T) {
	t.Parallel()
	ctx, address, s := readyBroker(t, map[string]string{"balsa.amqp.listen": ""})
	conn, err := rabbit.Dial("amqp://guest:guest@" + address + "/")
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	ch, err := conn.Channel()
	if err != nil {
		t.Fatal(err)
	}
	ch.Qos(10, 0, false)
	ch.Confirm(false)
	body := []byte(strings.Repeat("x", 1000))
	for name, reading := range map[string]rabbit.Table{"classic": nil, "stream": {"x-stream-offset": "first"}} {
		if _, err := ch.QueueDeclare(name, true, false, false, false, rabbit.Table{"x-queue-type": name}); err != nil {
			t.Fatal(err)
		}
		for range 3 {
			confirm, err := ch.PublishWithDeferredConfirmWithContext(ctx, "", name, true, false, rabbit.Publishing{Body: body})
			if err != nil || !confirm.Wait() {
				t.Fatal("not confirmed", err)
			}
		}
		deliveries, err := ch.Consume(name, "", false, false, false, false, reading)
		if err != nil {
			t.Fatal(err)
		}
		for range 3 {
			select {
			case <-deliveries:
			case <-ctx.Done():
				t.Fatal("no delivery")
			}
		}
		if c := s.counters("").Topics[name]; c.RecordsIn != 3 || c.BytesIn < 3000 || c.BytesIn > 4000 || c.BytesOut < 3000 || c.BytesOut > 4000 {
			t.Errorf("%s after three messages of 1000 bytes: %+v", name, c)
		}
	}
}

func TestOwnersOfPartitionsAreKnownInBothGroupProtocols(t *testing.T) {
	t.Parallel()
	ctx, address, s := readyBroker(t, map[string]string{"balsa.amqp.listen": "", "group.initial.rebalance.delay.ms": "0", "offsets.topic.num.partitions": "1"})
	for group, protocol := range map[string][]kgo.Opt{"classic": nil, "consumer": {kgo.ServerSideBalancer(), kgo.Balancers(kgo.StickyBalancer())}} {
		cl, err := kgo.NewClient(append(protocol, kgo.SeedBrokers(address), kgo.ConsumerGroup(group), kgo.MetadataMinAge(50*time.Millisecond))...)
		if err != nil {
			t.Fatal(err)
		}
		defer cl.Close()
		if _, err := kadm.NewClient(cl).CreateTopic(ctx, 1, 1, nil, group); err != nil {
			t.Fatal(err)
		}
		cl.AddConsumeTopics(group)
		if err := cl.ProduceSync(ctx, &kgo.Record{Topic: group}).FirstErr(); err != nil {
			t.Fatal(err)
		}
		if err := cl.PollFetches(ctx).Err(); err != nil {
			t.Fatal(err)
		}
		member, _ := cl.GroupMetadata()
		if got := s.partitionOwners(group); got[admin.GroupPartition{Topic: group}] != member {
			t.Errorf("%s: the owners are %v, and the member is %s", group, got, member)
		}
	}
}
