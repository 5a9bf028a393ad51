//go:build integration

package mirrors

import (
	"fmt"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/internal/testkit"
)

func TestPauseWhileBalsaCompacts(t *testing.T) {
	t.Parallel()
	o := harness.Options{Nodes: 1, Set: []string{"log.cleaner.backoff.ms=200", "balsa.amqp.listen="}}
	source, target := attach(t, harness.StartForTest(t, o)), attach(t, harness.StartForTest(t, o))
	pauseDuringCompaction(t, source, target, "--from", Brokers(source.Cluster))
}

// pauseDuringCompaction lets the source change the last copied batch of each partition in another way. The mirror
// compares these batches when it resumes, and must continue.
func pauseDuringCompaction(t *testing.T, source, target *site, flags ...string) {
	const topic = "paused"
	const removed, emptied, shortened, tombstone, deleted, partitions = 0, 1, 2, 3, 4, 5
	source.createTopic(t, topic, partitions,
		"cleanup.policy=compact,delete", "segment.ms=200", "min.cleanable.dirty.ratio=0")
	send := func(client *kgo.Client, partition int32, value []byte, keys ...string) {
		for _, key := range keys {
			r := &kgo.Record{Topic: topic, Partition: partition, Key: []byte(key), Value: value}
			client.Produce(deadline(t), r, nil)
		}
		testkit.Must(t, client.Flush(deadline(t)))
	}
	plain, old := source.newClient(t, kgo.ManualFlushing(), kgo.DisableIdempotentWrite()), []byte("old")
	for p := range int32(partitions) {
		send(plain, p, old, "replaced")
	}
	send(plain, removed, old, "replaced")
	send(source.newClient(t), emptied, old, "replaced") // The last batch of an idempotent producer stays.
	send(plain, shortened, old, "kept", "replaced")
	send(plain, tombstone, nil, "kept") // Kafka adds a delete horizon.
	// The copy is not compacted, so its checksums are compared.
	target.mirror(t, "old", append(flags, "--topics", topic, "-c", "mirror.topic.properties.exclude=cleanup.policy")...)
	target.run(t, "mirror", "pause", "old")

	source.deleteRecords(t, topic, deleted, 1)
	isReplaced := func(r Record) bool { return r.Key == "replaced" && r.Value == string(old) }
	until(t, "the source compacts", func() bool {
		for p := range int32(partitions) {
			send(plain, p, []byte("new"), "replaced")
		}
		logs := source.read(t, topic, false)
		return !slices.ContainsFunc(logs, func(l Log) bool { return slices.ContainsFunc(l.Records, isReplaced) })
	})
	target.run(t, "mirror", "resume", "old")
	target.run(t, "mirror", "status", "old", "--wait", "--check")
	eventually(t, "the copy continues", func() error {
		want, got := source.bounds(t, topic), target.bounds(t, topic)
		if !slices.EqualFunc(got, want, func(a, b Log) bool { return a.End == b.End }) {
			return fmt.Errorf("it has the offsets %v, want %v", got, want)
		}
		return nil
	})
}
