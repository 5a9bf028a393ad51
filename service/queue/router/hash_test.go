package router

import (
	"fmt"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	wire "github.com/balsa-broker/balsa/protocol/amqp"
	"github.com/balsa-broker/balsa/protocol/fieldtable"
	"github.com/balsa-broker/balsa/service/queue/message"
)

func TestConsistentHashFollowsWeightsAndMovesFewKeys(t *testing.T) {
	w := newWorld(t)
	w.exchange("hash", meta.HashExchange, nil)
	if got := w.route("hash", "k", nil); got != "" {
		t.Errorf("without bindings a message goes to %q", got)
	}
	w.bind("hash", "a", "1", nil)
	w.bind("hash", "b", "1", nil)
	w.bind("hash", "c", "2", nil)
	const keys = 10_000
	before, counts := map[string]string{}, map[string]int{}
	for i := range keys {
		key := fmt.Sprint("customer-", i)
		before[key] = w.route("hash", key, nil)
		counts[before[key]]++
	}
	// The exact numbers also hold the hash function in place: brokers of different versions must agree on it.
	if got := fmt.Sprint(counts); got != "map[a:2492 b:2471 c:5037]" {
		t.Errorf("the weights 1, 1 and 2 get %s", got)
	}
	w.bind("hash", "d", "1", nil)
	moved := 0
	for key, was := range before {
		if now := w.route("hash", key, nil); now == "d" {
			moved++
		} else if now != was {
			t.Fatalf("%s moved from %s to %s", key, was, now)
		}
	}
	if moved < keys*18/100 || moved > keys*22/100 {
		t.Errorf("%d keys moved to a queue with a fifth of the weight", moved)
	}
}

func TestConsistentHashOfHeaderOrProperty(t *testing.T) {
	for _, c := range []struct {
		arguments fieldtable.Table
		with      func(i int) wire.Properties
	}{
		{fieldtable.Table{"hash-header": "h"}, func(i int) wire.Properties { return wire.Properties{Headers: fieldtable.Table{"h": int32(i)}} }},
		{fieldtable.Table{"hash-property": "message_id"}, func(i int) wire.Properties { return wire.Properties{MessageID: fmt.Sprint(i)} }},
		{fieldtable.Table{"hash-property": "correlation_id"}, func(i int) wire.Properties { return wire.Properties{CorrelationID: fmt.Sprint(i)} }},
		{fieldtable.Table{"hash-property": "timestamp"}, func(i int) wire.Properties { return wire.Properties{Timestamp: time.Unix(int64(i+1), 0)} }},
	} {
		w := newWorld(t)
		w.exchange("hash", meta.HashExchange, c.arguments)
		w.bind("hash", "a", "1", nil)
		w.bind("hash", "b", "1", nil)
		target := func(key string, p wire.Properties) string {
			to, err := Route(w.img, "/", &message.Message{Exchange: "hash", RoutingKey: key, Properties: p.Append(nil)}, nil)
			if err != nil || len(to) != 1 {
				t.Fatalf("%v: %d targets, %v", c.arguments, len(to), err)
			}
			return to[0].Topic.Name
		}
		used := map[string]bool{}
		for i := range 50 {
			key := fmt.Sprint("key-", i)
			used[target("", c.with(i))] = true
			if target(key, c.with(i)) != target("", c.with(i)) || target(key, wire.Properties{}) != target("", wire.Properties{}) {
				t.Fatalf("%v: the routing key changes the target", c.arguments)
			}
		}
		if len(used) != 2 {
			t.Errorf("%v: only %v get messages", c.arguments, used)
		}
	}
}

func TestOnlyTargetsBehindADelayedExchangeAreDelayed(t *testing.T) {
	w := newWorld(t)
	w.exchange("later", Delayed, fieldtable.Table{DelayedTypeArgument: "fanout"})
	w.exchange("fallback", "direct", fieldtable.Table{"alternate-exchange": "later"})
	for _, name := range []string{"front", "side", "back"} {
		w.exchange(name, "fanout", nil)
	}
	w.bindExchange("front", "side", "")
	w.bindExchange("front", "later", "")
	w.bindExchange("later", "back", "")
	w.bind("front", "now", "", nil)
	w.bind("side", "both", "", nil)
	w.bind("later", "both", "", nil)
	w.bind("later", "due", "", nil)
	w.bind("back", "far", "", nil)
	for exchange, want := range map[string]string{
		"front": "map[both:false due:true far:true now:false]", "fallback": "map[both:true due:true far:true]", "back": "map[far:false]",
	} {
		to, err := Route(w.img, "/", &message.Message{Exchange: exchange}, nil)
		delays := map[string]bool{}
		for _, target := range to {
			delays[target.Topic.Name] = target.Delays
		}
		if got := fmt.Sprint(delays); got != want || err != nil {
			t.Errorf("from %s: %s, want %s; %v", exchange, got, want, err)
		}
	}
}

func TestRandomExchangeChoosesOneBinding(t *testing.T) {
	w := newWorld(t)
	w.exchange("any", meta.RandomExchange, nil)
	w.bind("any", "a", "", nil)
	w.bind("any", "b", "", nil)
	counts := map[string]int{}
	for range 200 {
		counts[w.route("any", "k", nil)]++
	}
	if len(counts) != 2 || counts["a"] == 0 || counts["b"] == 0 {
		t.Errorf("the messages went to %v", counts)
	}
}
