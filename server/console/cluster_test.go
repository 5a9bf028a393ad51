package console_test

import (
	"fmt"
	"net/http"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/server/console"
)

// The console of one broker reads from and writes to leaders on other brokers, and shows the remaining data when one of
// them is down.
func TestOneConsoleReachesAllBrokers(t *testing.T) {
	t.Parallel()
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

// metadataSizes is a hook that records the size of the largest Metadata response.
type metadataSizes struct{ largest atomic.Int64 }

func (c *metadataSizes) OnBrokerRead(_ kgo.BrokerMetadata, key int16, bytes int, _, _ time.Duration, _ error) {
	if key == kmsg.Metadata.Int16() && int64(bytes) > c.largest.Load() {
		c.largest.Store(int64(bytes))
	}
}

// The status of a healthy cluster does not need the metadata of its partitions. Unhealthy partitions are still listed.
func TestStatusReadsPartitionsOnlyToListThem(t *testing.T) {
	t.Parallel()
	const partitions = 100
	first := start(t)
	second := start(t, "node.id", "2", "balsa.join", first.server.GossipAddress())
	first.createTopic("orders", partitions)
	read := func() (*operations.Status, int64, error) {
		var responses metadataSizes
		client, err := kgo.NewClient(append(first.kafka.Opts(), kgo.WithHooks(&responses))...)
		testkit.Must(t, err)
		defer client.Close()
		s, err := operations.ReadHealth(t.Context(), operations.NewClient(client))
		return s, responses.largest.Load(), err
	}
	testkit.UntilOK(t, "the partitions are counted", func() error {
		s, bytes, err := read()
		if err != nil || bytes > 10*partitions {
			return fmt.Errorf("read %d bytes of metadata: %w", bytes, err)
		}
		a, b := s.Brokers[0], s.Brokers[1]
		if s.Topics != 1 || s.Partitions != partitions || a.Leads+b.Leads != partitions || a.Replicas+b.Replicas != partitions {
			t.Fatalf("status = %+v", s)
		}
		return nil
	})

	second.stop()
	testkit.UntilOK(t, "the stopped broker's partitions are listed", func() error {
		s, _, err := read()
		if err == nil && (len(s.Leaderless) == 0 || len(s.Leaderless) != s.Brokers[1].Replicas) {
			err = fmt.Errorf("status = %+v", s)
		}
		return err
	})
}
