package mirror_test

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/internal/testkit"
)

func TestFailoverInFirstCopySkipsNoCopiedRecord(t *testing.T) {
	for title, outputLost := range map[string]bool{"other topics are complete": false, "output may be lost": true} {
		t.Run(title, func(t *testing.T) {
			t.Parallel()
			src, b := startFake(t, nil, kfake.SeedTopics(2, "input", "output")), startBroker(t)
			src.produce("input", "a", "b")
			src.produce("output", "A")
			testkit.Must(t, src.kafka.ProduceSync(t.Context(), &kgo.Record{Topic: "input", Partition: 1}).FirstErr())
			src.commit("app", "input", 1)
			src.commit("ahead", "input", 5)
			src.Fault(kfake.Fault{
				Keys: []kmsg.Key{kmsg.Fetch}, Topic: "input", Partitions: []int32{1}, Err: kerr.KafkaStorageError, Count: -1,
			})
			firstCopy, want := 2, [2]int64{1, 2}
			if outputLost {
				src.stall("output")
				firstCopy, want = 4, [2]int64{0, 0}
			}
			testkit.Must(t, b.tryCreate(src.address))
			b.await("one partition", func(m *api.Mirror) bool {
				return m.TopicCount == 2 && m.FirstCopy == firstCopy && m.Unheard == 0 && m.Topics[0].Details[0].End == 2
			})
			b.awaitRound()
			b.do(api.MirrorFailover, api.MirrorChange{DryRun: true})
			testkit.Must(t, equal(b.committed("app", "input"), -1))
			testkit.Must(t, equal(severity(b.do(api.MirrorFailover, all).LeftOut, "offsets:app"), api.SeverityNote))
			testkit.Must(t, equal([2]int64{b.committed("app", "input"), b.committed("ahead", "input")}, want))
		})
	}
}
