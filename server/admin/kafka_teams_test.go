package admin

import (
	"iter"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/service/coordinator/group"
)

func TestAMemberScrapesOnlyItsOwnTopicsAndGroups(t *testing.T) {
	img := newView(t).Image()
	img.Features = meta.Features{Epoch: 1, Levels: map[string]int16{meta.FeatureBalsa: meta.TeamsLevel}}
	groups := []group.Committed{{Group: "secret"}}
	for i, team := range []string{"shop", "secret"} {
		topic := meta.Qualify(team, "orders")
		for _, command := range []meta.Command{
			meta.SetVHost{Name: team, Exists: true},
			meta.CreateTopic{ID: meta.TopicID{2, byte(i)}, Name: topic, Partitions: [][]int32{{1}}},
		} {
			var err error
			img, _, err = meta.Apply(img, img.Version+1, command)
			testkit.Must(t, err)
		}
		offsets := map[group.Partition]int64{{Topic: topic}: int64(12 + i), {Topic: "t"}: 1}
		groups = append(groups, group.Committed{Group: meta.Qualify(team, "billing"), Offsets: offsets})
	}
	s := New(Options{Guard: teamGuard(t), Kafka: func() (KafkaNode, Committed, bool) {
		return kafkaView{view{img}, 1, 1}, func(wanted func(string) bool) iter.Seq[group.Committed] {
			unwanted := func(g group.Committed) bool { return !wanted(g.Group) }
			return slices.Values(slices.DeleteFunc(slices.Clone(groups), unwanted))
		}, true
	}})

	for _, query := range []string{"", "?topic=orders&group=billing"} {
		body := askAs(s, "@shop@lead", http.MethodGet, "/metrics/kafka"+query).Body.String()
		for text, want := range map[string]int{
			`kafka_topic_partitions{topic="orders"} 1`: 1, "kafka_consumergroup_lag_sum{": 1,
			`kafka_consumergroup_lag_sum{consumergroup="billing",topic="orders"} 8`: 1,
			"@": 0, "secret": 0, `topic="t"`: 0,
		} {
			if got := strings.Count(body, text); got != want {
				t.Errorf("the scrape with %q has %s %d times, want %d:\n%s", query, text, got, want, body)
			}
		}
	}
	if w := askAs(s, "@shop@app", http.MethodGet, "/metrics/kafka"); w.Code != http.StatusForbidden {
		t.Errorf("a member without permissions got the status %d, want 403", w.Code)
	}
}
