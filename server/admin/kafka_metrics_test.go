package admin

import (
	"context"
	"fmt"
	"iter"
	"net/http/httptest"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/balsa-broker/balsa/cluster/locate"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/service/coordinator/group"
)

// kafkaView is view with offsets: the leader of partition 1 does not answer.
type kafkaView struct {
	view
	self, controller int32
}

func (v kafkaView) Self() int32       { return v.self }
func (v kafkaView) Controller() int32 { return v.controller }

func (v kafkaView) Offsets(_ context.Context, parts []meta.PartitionKey) map[meta.PartitionKey]locate.Offsets {
	out := map[meta.PartitionKey]locate.Offsets{}
	for _, p := range parts {
		if p.Partition != 1 {
			out[p] = locate.Offsets{Start: 5, HighWatermark: 20}
		}
	}
	return out
}

func scrapeKafka(t *testing.T, v kafkaView, groups []group.Committed, query string) (int, []string) {
	t.Helper()
	s := open(Options{Kafka: func() (KafkaNode, Committed, bool) {
		return v, func(wanted func(string) bool) iter.Seq[group.Committed] {
			unwanted := func(g group.Committed) bool { return !wanted(g.Group) }
			return slices.Values(slices.DeleteFunc(slices.Clone(groups), unwanted))
		}, true
	}})
	w := httptest.NewRecorder()
	s.Handler().ServeHTTP(w, httptest.NewRequest("GET", "/metrics/kafka"+query, nil))
	var lines []string
	for line := range strings.Lines(w.Body.String()) {
		if !strings.HasPrefix(line, "#") {
			lines = append(lines, strings.TrimSpace(line))
		}
	}
	return w.Code, lines
}

// Every series is reported by exactly one broker, whichever broker is the controller.
func TestKafkaMetricsComeFromOneBroker(t *testing.T) {
	v := newView(t)
	seen := map[string]int32{}
	for id := range int32(3) {
		_, lines := scrapeKafka(t, kafkaView{v, id + 1, 2}, nil, "")
		for _, l := range lines {
			name := l[:strings.LastIndexByte(l, ' ')]
			if other, twice := seen[name]; twice {
				t.Errorf("%s: from %d and %d", name, other, id+1)
			}
			seen[name] = id + 1
		}
	}
	for name, from := range map[string]int32{
		`kafka_brokers`: 2, `kafka_topic_partitions{topic="t"}`: 2, `kafka_topic_partition_leader{partition="0",topic="t"}`: 1,
		`kafka_topic_partition_leader{partition="1",topic="t"}`: 2, `kafka_topic_partition_leader{partition="2",topic="t"}`: 2,
		`kafka_topic_partition_replicas{partition="2",topic="t"}`: 2,
	} {
		if seen[name] != from {
			t.Errorf("%s is from %d, not from %d", name, seen[name], from)
		}
	}
}

func TestKafkaMetricsOfGroups(t *testing.T) {
	groups := []group.Committed{
		{Group: "billing", Members: 2, Offsets: map[group.Partition]int64{{Topic: "t", ID: 0}: 12, {Topic: "t", ID: 1}: 7, {Topic: "t", ID: 2}: 30, {Topic: "gone", ID: 0}: 1, {Topic: "t", ID: 9}: 1}},
		{Group: "behind", Offsets: map[group.Partition]int64{{Topic: "t", ID: 0}: 2}},
		{Group: "empty"},
		{Group: "b\xe9", Members: 1},
	}
	v := kafkaView{newView(t), 1, 1}
	_, lines := scrapeKafka(t, v, groups, "?group=b.*&topic=t")
	for _, want := range []string{
		`kafka_consumergroup_members{consumergroup="billing"} 2`,
		`kafka_consumergroup_members{consumergroup="\"b\\xe9\""} 1`, // Latin-1
		`kafka_consumergroup_current_offset{consumergroup="billing",partition="1",topic="t"} 7`,
		`kafka_consumergroup_lag{consumergroup="billing",partition="0",topic="t"} 8`,
		`kafka_consumergroup_lag{consumergroup="billing",partition="2",topic="t"} 0`, // the leader is behind what was committed
		`kafka_consumergroup_lag{consumergroup="behind",partition="0",topic="t"} 15`, // its next records were deleted by retention
		`kafka_consumergroup_lag_sum{consumergroup="billing",topic="t"} 8`,
		`kafka_consumergroup_current_offset_sum{consumergroup="billing",topic="t"} 49`,
		`kafka_brokers 2`, `kafka_broker_info{address="h:9092",id="2"} 1`,
		`kafka_topic_partition_under_replicated_partition{partition="0",topic="t"} 0`,
		`kafka_topic_partition_leader{partition="2",topic="t"} -1`,
	} {
		if !slices.Contains(lines, want) {
			t.Errorf("%s is missing in\n%s", want, strings.Join(lines, "\n"))
		}
	}
	bad := regexp.MustCompile(`consumergroup_lag\{.*partition="1"|gone|"empty"|partition="9"`)
	for _, l := range lines {
		if bad.MatchString(l) {
			t.Errorf("not expected: %s", l)
		}
	}
	if _, lines := scrapeKafka(t, v, groups, "?group=none&topic=x"); slices.ContainsFunc(lines, func(l string) bool { return strings.Contains(l, "{topic") || strings.Contains(l, "group") }) {
		t.Errorf("%q", lines)
	}
}

// Invalid filters are rejected, and so is a scrape with too many series.
func TestKafkaMetricsLimits(t *testing.T) {
	v := kafkaView{newView(t), 1, 1}
	for query, want := range map[string]int{"?topic=(": 400, "?group=" + strings.Repeat("x", 2000): 400, "?topic=t": 200} {
		if code, lines := scrapeKafka(t, v, nil, query); code != want {
			t.Errorf("%.20s: %d %q", query, code, lines)
		}
	}
	var many []group.Committed
	for i := range maxKafkaSeries {
		many = append(many, group.Committed{Group: fmt.Sprint("g", i)})
	}
	if code, lines := scrapeKafka(t, v, many, ""); code != 503 || !strings.Contains(fmt.Sprint(lines), "narrow them") {
		t.Errorf("%d: %.100q", code, lines)
	}
	if code, _ := scrapeKafka(t, v, many, "?group=g1"); code != 200 {
		t.Errorf("filtered: %d", code)
	}
	s := open(Options{Kafka: func() (KafkaNode, Committed, bool) { return nil, nil, false }})
	w := httptest.NewRecorder()
	s.Handler().ServeHTTP(w, httptest.NewRequest("GET", "/metrics/kafka", nil))
	if w.Code != 503 {
		t.Errorf("while starting: %d", w.Code)
	}
}
