package kafka

import (
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestEachCreatedTopicIsDescribedWithItsOwnSettings(t *testing.T) {
	_, s, _ := startSolo(t, nil)
	const name = "retention.ms"
	answers := create(t, s,
		newTopic("a", 1, 1, name, "5000"), newTopic("b", 1, 1, name, "5000"), newTopic("c", 1, 1),
		newTopic("d", 1, 1, name, "7000"))
	for i, want := range []string{"5000", "5000", "604800000", "7000"} {
		configs := answers[i].Configs
		at := slices.IndexFunc(configs, func(c kmsg.CreateTopicsResponseTopicConfig) bool { return c.Name == name })
		if at < 0 || text(configs[at].Value) != want {
			t.Errorf("topic %s: error %d, want %s=%s", answers[i].Topic, answers[i].ErrorCode, name, want)
		}
	}
}
