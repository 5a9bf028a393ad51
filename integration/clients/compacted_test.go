package clients

import (
	"context"
	"flag"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/segmentio/kafka-go"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/internal/testkit"
)

var compactedBy = flag.String("compacted-by", "", "an older balsa binary that writes and compacts the log which kafka-go reads")

// Compaction keeps five empty batches of the first producer. kafka-go panics if it receives two of them in a row.
func TestSegmentioReadsACompactedTopic(t *testing.T) {
	t.Parallel()
	ctx := deadline(t, patience)
	c := harness.StartForTest(t, harness.Options{Nodes: 1, Set: []string{"log.cleaner.backoff.ms=100"}}, func(c *harness.Cluster) {
		c.Nodes[0].Binary = *compactedBy
	})
	broker := c.Nodes[0]
	const name = "compacted"
	testkit.Must(t, c.CreateTopic(ctx, name, 1, 1, map[string]*string{
		"cleanup.policy": new("compact"), "max.compaction.lag.ms": new("100"),
	}))
	for _, keys := range []string{"kkkkkkkk", "kj"} {
		producer, err := c.Client(kgo.DefaultProduceTopic(name))
		testkit.Must(t, err)
		for _, key := range keys {
			testkit.Must(t, producer.ProduceSync(ctx, kgo.KeyStringRecord(string(key), "value")).FirstErr())
		}
		producer.Close()
	}
	eventually(t, "the topic is compacted", func() (bool, string) {
		left, err := c.ReadAll(ctx, name, 1)
		return err == nil && len(left[0]) == 2, fmt.Sprint(len(left[0]), " records, ", err)
	})
	if *compactedBy == "" {
		readCompacted(ctx, t, c, name)
	}

	// After a restart the broker only knows what is on its disk.
	testkit.Must(t, broker.Stop())
	broker.Binary = ""
	testkit.Must(t, c.Start(ctx))
	readCompacted(ctx, t, c, name)
}

func readCompacted(ctx context.Context, t *testing.T, c *harness.Cluster, name string) {
	t.Helper()
	reader := kafka.NewReader(kafka.ReaderConfig{Brokers: c.Bootstrap(), Topic: name, MaxWait: time.Second})
	defer reader.Close()
	var got []string
	for range 2 {
		m, err := reader.ReadMessage(ctx)
		testkit.Must(t, err)
		got = append(got, fmt.Sprintf("%s at %d", m.Key, m.Offset))
	}
	if want := []string{"k at 8", "j at 9"}; !slices.Equal(got, want) {
		t.Errorf("kafka-go read %q, want %q", got, want)
	}
}
