package clients

import (
	"fmt"
	"os/exec"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// The copy of a compacted topic has gaps. Each group starts inside a gap, and must read exactly the records after it.
// Package mirrors has the same test for Java and librdkafka.
func TestClientsReadAcrossTheGapsOfAMirror(t *testing.T) {
	t.Parallel()
	ctx := deadline(t, 5*time.Minute)
	const name, start = "compacted", 2
	settings := []string{
		"log.cleaner.backoff.ms=100", "offsets.topic.num.partitions=1", "group.initial.rebalance.delay.ms=0",
	}
	source := harness.StartForTest(t, harness.Options{Nodes: 1, Set: settings})
	testkit.Must(t, source.CreateTopic(ctx, name, 1, 1, map[string]*string{
		"cleanup.policy": new("compact"), "max.compaction.lag.ms": new("100"),
	}))
	for _, keys := range []string{"kkkkkkkkakkkkkkkk", "kkkbkkk", "kj"} {
		producer, err := source.Client(kgo.DefaultProduceTopic(name))
		testkit.Must(t, err)
		for _, key := range keys {
			testkit.Must(t, producer.ProduceSync(ctx, kgo.KeyStringRecord(string(key), "value")).FirstErr())
		}
		producer.Close()
	}
	want := []int64{8, 20, 24, 25}
	eventually(t, "the topic is compacted", func() (bool, string) {
		left, err := source.ReadAll(ctx, name, 1)
		return err == nil && len(left[0]) == len(want), fmt.Sprint(len(left[0]), " records, ", err)
	})
	client, err := source.Client()
	testkit.Must(t, err)
	defer client.Close()
	readers := []string{"franz-go", "sarama", "segmentio"}
	for _, library := range readers {
		testkit.UntilOK(t, "commit", func() error {
			offsets := kadm.OffsetsList{{Topic: name, At: start, LeaderEpoch: -1}}.Offsets()
			return kadm.NewClient(client).CommitAllOffsets(ctx, library, offsets)
		})
	}
	target := harness.StartForTest(t, harness.Options{Nodes: 1, Set: settings})
	out, err := exec.CommandContext(ctx, target.Binary(), "mirror", "create", "source", "--wait", "--yes",
		"--from", source.Nodes[0].KafkaAddr, "--brokers", target.Nodes[0].KafkaAddr,
		"-c", "mirror.metadata.refresh.interval.ms=200").CombinedOutput()
	if err != nil {
		t.Fatalf("balsa mirror create: %v\n%s", err, out)
	}

	for _, library := range readers {
		t.Run(library, func(t *testing.T) {
			l := &ledger{}
			member := l.join(t, library, memberOptions{
				Library: library, Brokers: target.Bootstrap(), Group: library, Topic: name, Protocol: "range",
			})
			eventually(t, "it reads all records", func() (bool, string) {
				return l.processed() >= len(want), fmt.Sprint(l.processed(), " records")
			})
			member.leave(t)
			var got []int64
			for _, e := range l.events {
				if e.Kind == "record" {
					got = append(got, e.Offset)
				}
			}
			// A rebalance may repeat records that were not committed yet.
			slices.Sort(got)
			if got = slices.Compact(got); !slices.Equal(got, want) {
				t.Errorf("it read the offsets %v, want %v", got, want)
			}
		})
	}
}
