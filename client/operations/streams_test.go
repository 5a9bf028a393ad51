package operations

import (
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
)

func TestProblemOfAKafkaStreamsGroupIsInferredFromItsTopics(t *testing.T) {
	topology := []Subtopology{{ID: "0", Sources: []string{"left", "right"}, Changelogs: []string{"store"}}}
	for _, c := range []struct {
		partitions [3]int32 // of left, right and store; 0 if the topic is missing
		want       string
	}{
		{[3]int32{2, 0, 0}, "Source topics right are missing."},
		{[3]int32{2, 2, 0}, "Internal topics are missing: store."},
		{[3]int32{2, 3, 0}, "number of partitions: left=2, right=3."},
		{[3]int32{3, 3, 2}, "number of partitions: left=3, right=3, store=2."},
		{[3]int32{2, 2, 2}, "The application's log has the cause."},
	} {
		topics := kadm.TopicDetails{}
		for i, name := range []string{"left", "right", "store"} {
			detail := kadm.TopicDetail{Partitions: kadm.PartitionDetails{}}
			for p := range c.partitions[i] {
				detail.Partitions[p] = kadm.PartitionDetail{}
			}
			if c.partitions[i] == 0 {
				detail.Err = kerr.UnknownTopicOrPartition
			}
			topics[name] = detail
		}
		if got := likelyProblem(topology, topics); !strings.Contains(got, c.want) {
			t.Errorf("with the partition counts %v, the problem is %q, want %q", c.partitions, got, c.want)
		}
	}
}
