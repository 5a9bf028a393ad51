package locate

import (
	"slices"
	"testing"

	"github.com/balsa-broker/balsa/cluster/meta"
)

// Older brokers answer for the first topic only.
func TestQueryFindsTheTopicsWithoutLeaders(t *testing.T) {
	const rowBytes, leaderless = 17, 1
	var asked []*meta.Topic
	for id := range byte(4) {
		asked = append(asked, &meta.Topic{ID: meta.TopicID{id}, Partitions: make([]meta.Partition, 3)})
	}

	for name, rows := range map[string]int{"all at once": len(asked), "one at a time": 1} {
		calls := 0
		missing, err := queryLeaders(asked, func(question []byte) (answer []byte, _ error) {
			calls++
			for row := range slices.Chunk(question[:min(len(question), rowBytes*rows)], rowBytes) {
				led := row[rowBytes-1]
				if row[0] == leaderless {
					led--
				}
				answer = append(answer, led)
			}
			return answer, nil
		})
		if err != nil || len(missing) != 1 || missing[0] != asked[leaderless] || calls != len(asked)/rows {
			t.Errorf("%s: the query returned %v and %v after %d calls, want one topic after %d calls",
				name, missing, err, calls, len(asked)/rows)
		}
	}
}
