package locate

import (
	"slices"
	"testing"

	"github.com/balsa-broker/balsa/cluster/meta"
)

func TestQueryFindsTheTopicsWithoutLeaders(t *testing.T) {
	const rowBytes, leaderless = 17, 1
	var asked []*meta.Topic
	for id := range byte(4) {
		asked = append(asked, &meta.Topic{ID: meta.TopicID{id}, Partitions: make([]meta.Partition, 3)})
	}

	missing, err := queryLeaders(asked, func(question []byte) (answer []byte, _ error) {
		for row := range slices.Chunk(question, rowBytes) {
			led := row[rowBytes-1]
			if row[0] == leaderless {
				led--
			}
			answer = append(answer, led)
		}
		return answer, nil
	})
	if err != nil || len(missing) != 1 || missing[0] != asked[leaderless] {
		t.Errorf("the query returned %v and %v, want only the topic without a leader", missing, err)
	}
}
