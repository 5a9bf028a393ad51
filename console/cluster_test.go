package console_test

import (
	"net/http"
	"testing"

	"github.com/balsa-broker/balsa/console"
)

// The console of one broker reads from and writes to leaders on other brokers, and shows the remaining data when one of
// them is down.
func TestOneConsoleReachesAllBrokers(t *testing.T) {
	first := start(t)
	second := start(t, "node.id", "2", "balsa.join", first.server.GossipAddress())
	first.createTopic("orders", 2)
	for _, partition := range []string{"0", "1"} {
		first.expect("produce", first.try("produce", "topic", "orders", "partition", partition), http.StatusOK, "written to partition "+partition)
	}
	var topic console.Topic
	first.get("topic?topic=orders", &topic)
	if got := first.pages("topic=orders"); len(got) != 2 || topic.Records != 2 || topic.Partitions[0].Leader == topic.Partitions[1].Leader {
		t.Fatalf("%v of %+v", got, topic)
	}
	second.stop()
	var left console.Messages
	if first.get("messages?topic=orders", &left); len(left.Messages) != 1 || len(left.Problems) != 1 {
		t.Errorf("%+v", left)
	}
}
