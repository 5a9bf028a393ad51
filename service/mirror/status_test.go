package mirror_test

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// The source lists a topic, but serves neither its offsets nor its records. No round fails for a topic in its first
// copy, so the mirror has no error.
func TestTopicThatWasNeverReadHasNoProgress(t *testing.T) {
	t.Parallel()
	src, b := startFake(t, nil, kfake.SeedTopics(1, "orders", "silent")), startBroker(t)
	src.produce("orders", "a")
	src.produce("silent", "a")
	src.Fault(kfake.Fault{
		Keys: []kmsg.Key{kmsg.ListOffsets, kmsg.Fetch}, Topic: "silent", Err: kerr.LeaderNotAvailable, Count: -1,
	})
	testkit.Must(t, b.tryCreate(src.address))
	m := b.await("a copy of the other topic", func(m *api.Mirror) bool {
		return m.TopicCount == 2 && m.FirstCopy == 1 && m.Unheard == 0 && m.Error == ""
	})

	if got := operations.MirrorProgress(m); got != "the progress is unknown" || m.LeftMillis != -1 {
		t.Errorf("the status says %q with %d ms left, want both to be unknown", got, m.LeftMillis)
	}
	want := map[string]string{"orders": "0", "silent": "-"}
	for _, topic := range m.Topics {
		if got := operations.MirrorTopicLag(m, topic); got != want[topic.Name] {
			t.Errorf("the lag of %s is shown as %q, want %q", topic.Name, got, want[topic.Name])
		}
	}
}
