package rocketmq_test

import (
	"fmt"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/testkit"
	wire "github.com/balsa-broker/balsa/protocol/rocketmq"
	"github.com/balsa-broker/balsa/server/rocketmq/rocketmqtest"
)

// query asks every broker, as clients do, and returns the sorted bodies.
func query(t *testing.T, clients []*rocketmqtest.Client, topic, key string, more ...wire.Field) (bodies []string) {
	t.Helper()
	for _, c := range clients {
		response := c.Do(wire.QueryMessage, nil,
			append([]wire.Field{wire.Text("topic", topic), wire.Text("key", key)}, more...)...)
		if response.Code != wire.QueryNotFound {
			expectCode(t, response, wire.Success, "")
			bodies = append(bodies, bodiesOf(c.Messages(response))...)
		}
	}
	slices.Sort(bodies)
	return bodies
}

func (b *broker) keyIndexOf(topic string) string {
	described, err := b.admin().DescribeTopicConfigs(b.t.Context(), topic)
	testkit.Must(b.t, err)
	for _, c := range described[0].Configs {
		if c.Key == config.KeyIndex {
			return c.MaybeValue()
		}
	}
	return ""
}

func TestQueriesAndViews(t *testing.T) {
	t.Parallel()
	brokers := start(t, 2)
	b, clients := brokers[0], []*rocketmqtest.Client{brokers[0].dial(), brokers[1].dial()}
	c := clients[0]
	b.createTopic("declined", 1, config.KeyIndex+"=false")
	c.Send("declined", 0, "scanned", "KEYS", "k")
	c.Send("keyless", 0, "by-id", "UNIQ_KEY", "ID")
	var ids []string
	for queue := range 4 {
		n := strconv.Itoa(queue)
		ids = append(ids, c.Send("orders", queue, n, "KEYS", "all order-"+n, "UNIQ_KEY", "ID"+n).Text("msgId"))
	}
	testkit.Until(t, "a key enables the index", func() bool { return b.keyIndexOf("orders") == "true" })
	expectText(t, []string{b.keyIndexOf("declined"), b.keyIndexOf("keyless")}, "[false false]")

	for want, got := range map[string][]string{
		"[0 1 2 3]": query(t, clients, "orders", "all"),
		"[2]":       query(t, clients, "orders", "order-2"),
		"[3]":       query(t, clients, "orders", "ID3"),
		"[]":        query(t, clients, "orders", "order"),
		"[scanned]": query(t, clients, "declined", "k"),
		"[by-id]":   query(t, clients, "keyless", "ID"),
	} {
		expectText(t, got, want)
	}

	for queue, id := range ids {
		_, position, err := wire.ParseMessageID(id)
		testkit.Must(t, err)
		viewed := clients[1].Must(wire.ViewMessageByID, nil, wire.Int("offset", position), wire.Text("topic", "orders"))
		expectText(t, bodiesOf(c.Messages(viewed)), fmt.Sprint([]int{queue}))
		if queue > 0 { // no other topic has a message there, whatever its ID is
			expectText(t, bodiesOf(c.Messages(c.Must(wire.ViewMessageByID, nil, wire.Int("offset", position)))),
				fmt.Sprint([]int{queue}))
			expectCode(t, c.Do(wire.ViewMessageByID, nil, wire.Int("offset", position+1)), wire.SystemError,
				"no message")
		}
	}
}

// A query returns the newest matches of its time range, however the timestamps are ordered, with and without an index.
func TestQueryOfALongLog(t *testing.T) {
	t.Parallel()
	b := start(t, 1)[0]
	clients := []*rocketmqtest.Client{b.dial()}
	began := time.Now().Add(-time.Hour).UnixMilli()
	for _, indexed := range []string{"false", "true"} {
		topic := "indexed-" + indexed
		b.createTopic(topic, 1, config.KeyIndex+"="+indexed)
		var records []*kgo.Record
		for i := range 10_000 {
			records = append(records, &kgo.Record{
				Topic: topic, Key: fmt.Append(nil, i%2500), Value: fmt.Append(nil,
					i), Timestamp: time.UnixMilli(began + int64(i)),
			})
		}
		records[7507].Timestamp = time.UnixMilli(began + 100)
		testkit.Must(t, b.kafkaClient().ProduceSync(t.Context(), records...).FirstErr())

		expectText(t, query(t, clients, topic, "7"), "[2507 5007 7 7507]")
		expectText(t, query(t, clients, topic, "7", wire.Int("maxNum", 2)), "[5007 7507]")
		expectText(t, query(t, clients, topic, "7", wire.Int("beginTimestamp", began+8),
			wire.Int("endTimestamp", began+2507)), "[2507 7507]")
		// A record without an ID gets one from its place.
		id := clients[0].Pull("g", topic, 0, 4321)[0].Properties.Text(wire.PropertyID)
		expectText(t, query(t, clients, topic, id), "[4321]")
	}
}
