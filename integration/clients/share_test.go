package clients

import (
	"context"
	"errors"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/internal/testkit"
)

// The test sends what the Java client sends with share.acquire.mode=record_limit: it asks one broker at a time for one record.
// The idle broker is allowed to wait for longer than the test does, so the test ends only if that broker does not wait.
func TestShareFetchDoesNotWaitAtAnIdleBroker(t *testing.T) {
	if *onKfake {
		t.Skip("Kafka assigns few partitions to each member instead")
	}
	t.Parallel()
	const partitions, recordLimit = 3, 1
	ctx, name, cl := deadline(t, patience), topic(t, partitions), client(t)
	var described kadm.TopicDetail
	var idle int32 // a partition whose leader is not that of partition 0
	ask(t, func(ctx context.Context, a *kadm.Client) error {
		topics, err := a.ListTopics(ctx, name)
		described = topics[name]
		for idle = 1; idle < partitions; idle++ {
			if busy, other := described.Partitions[0].Leader, described.Partitions[idle].Leader; busy > 0 && other > 0 && busy != other {
				return err
			}
		}
		return errors.Join(err, errors.New("the topic does not have two leaders"))
	})
	ask(t, func(ctx context.Context, _ *kadm.Client) error {
		resp, err := (&kmsg.ShareGroupHeartbeatRequest{GroupID: name, MemberID: "m", SubscribedTopicNames: []string{name}}).RequestWith(ctx, cl)
		if err != nil {
			return err
		}
		return kerr.ErrorForCode(resp.ErrorCode)
	})

	epochs := map[int32]int32{}
	fetch := func(partition, waitMillis int32) (acquired int) {
		t.Helper()
		resp, err := (&kmsg.ShareFetchRequest{
			GroupID: &name, MemberID: new("m"), ShareSessionEpoch: epochs[partition], ShareAcquireMode: recordLimit,
			MaxWaitMillis: waitMillis, MaxBytes: 1 << 20, MaxRecords: 1,
			Topics: []kmsg.ShareFetchRequestTopic{{TopicID: described.ID, Partitions: []kmsg.ShareFetchRequestTopicPartition{{Partition: partition}}}},
		}).RequestWith(ctx, cl.Broker(int(described.Partitions[partition].Leader)))
		testkit.Must(t, err)
		testkit.Must(t, kerr.ErrorForCode(resp.ErrorCode))
		epochs[partition]++
		p := resp.Topics[0].Partitions[0]
		testkit.Must(t, kerr.ErrorForCode(p.ErrorCode))
		return len(p.AcquiredRecords)
	}
	fetch(0, 0) // the group starts at the end of the log
	producer := client(t, kgo.DefaultProduceTopic(name), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	for job := range 5 {
		producer.Produce(ctx, kgo.StringRecord("job"), nil)
		if fetch(idle, 300_000) != 0 || fetch(0, 300_000) != 1 {
			t.Fatalf("job %d is not delivered by the leader of its partition", job)
		}
	}
}
