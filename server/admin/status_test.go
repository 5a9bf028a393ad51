package admin

import (
	"encoding/json"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/locate"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/peers"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/partition"
)

// view is a cluster of three brokers, of which broker 3 is dead. It has one topic: partition 0 is healthy, 1 has lost a
// follower, and 2 has no leader.
type view struct{ img *meta.Image }

func (v view) Self() int32                                                { return 1 }
func (v view) Image() *meta.Image                                         { return v.img }
func (v view) Controller() int32                                          { return 1 }
func (v view) Alive(id int32) bool                                        { return id != 3 }
func (v view) Security(int32) api.Security                                { return api.Security{} }
func (v view) DiskFull(id int32) bool                                     { return id == 2 }
func (v view) Partition(meta.TopicID, int32) (*partition.Partition, bool) { return nil, false }
func (v view) Unwritten(meta.TopicID, int32) bool                         { return false }

func (v view) Fork() error { return nil }

func (v view) Voting() peers.Voting { return peers.Voting{Voters: []int32{1, 3}} }

func (v view) ReplicaError(_ meta.TopicID, p int32) error {
	if p == 2 {
		return errors.New("torn")
	}
	return nil
}

func (v view) Clock() (time.Duration, error) { return -time.Hour, errors.New("an hour off") }

func (v view) Damaged(node int32) []api.ReplicaFailure {
	if node != 2 {
		return nil
	}
	return []api.ReplicaFailure{{Topic: "t", Partition: 1, Replica: 3, Damaged: true, Reason: "a bit", Waits: "peers"}}
}

func (v view) Leadership(_ *meta.Topic, p *meta.Partition) (locate.Leader, []int32) {
	return locate.Leader{Node: []int32{1, 2, -1}[p.ID]}, [][]int32{{1, 2}, {2}, nil}[p.ID]
}

func newView(t *testing.T) view {
	t.Helper()
	img := meta.NewImage()
	apply := func(c meta.Command) {
		var err error
		if img, _, err = meta.Apply(img, img.Version+1, c); err != nil {
			t.Fatal(err)
		}
	}
	for id := range int32(3) {
		apply(meta.RegisterBroker{Broker: meta.Broker{ID: id + 1, Incarnation: 7, Listeners: []meta.Listener{{Name: "P", Host: "h", Port: 9092}}}})
	}
	apply(meta.CreateTopic{ID: meta.TopicID{1}, Name: "t", Partitions: [][]int32{{1, 2}, {2, 3}, {3, 1}}})
	return view{img}
}

// A broker that was restarted without a controller has no metadata, but still reports the voters and which of them are
// down.
func TestSummaryWithoutMetadata(t *testing.T) {
	s := Status(view{meta.NewImage()}, nil, StatusQuery{NoLocal: true})
	if len(s.Brokers) != 2 || !s.Brokers[0].Alive || !s.Brokers[0].Voter || s.Brokers[1].ID != 3 || s.Brokers[1].Alive || !s.Brokers[1].Voter {
		t.Errorf("%+v", s.Brokers)
	}
}

func TestStatus(t *testing.T) {
	two, err := config.NewBroker(map[string]string{"min.insync.replicas": "2"})
	if err != nil {
		t.Fatal(err)
	}
	s := Status(newView(t), MinISR(func() *config.Broker { return two }), StatusQuery{})
	if s.Partitions != 3 || s.Leaderless.Count != 1 || s.Leaderless.Named[0].Partition != 2 || s.UnderReplicated.Count != 2 || s.UnderMinISR.Count != 2 {
		t.Errorf("%+v", s)
	}
	if s.Brokers[2].Alive || !s.Brokers[0].Alive || s.Brokers[0].Leads != 1 || s.Brokers[1].Replicas != 2 || len(s.Local) != 2 || s.Local[0].State != "missing" || s.Local[1].State != "failed" || s.Local[1].Error != "torn" {
		t.Errorf("%+v", s)
	}
	if d := s.Brokers[1].Damaged; len(d) != 1 || d[0].Waits != "peers" || len(s.Brokers[0].Damaged) != 0 {
		t.Errorf("damaged: %+v", d)
	}
	if s.Clock.OffsetMillis != -3_600_000 || s.Clock.Suspended != "an hour off" {
		t.Errorf("clock: %+v", s.Clock)
	}
	b, err := json.Marshal(s)
	if err != nil || !strings.Contains(string(b), `"under_replicated":{"count":2,"partitions":[{"topic":"t","partition":1`) {
		t.Errorf("%s, %v", b, err)
	}
}

func TestCollector(t *testing.T) {
	reg := prometheus.NewPedanticRegistry()
	reg.MustRegister(Collector(newView(t), nil))
	families, err := reg.Gather()
	if err != nil {
		t.Fatal(err)
	}
	got := map[string]float64{}
	for _, f := range families {
		for _, m := range f.GetMetric() {
			name := f.GetName()
			for _, l := range m.GetLabel() {
				name += "/" + l.GetValue()
			}
			got[name] = m.GetGauge().GetValue()
		}
	}
	for name, want := range map[string]float64{
		"balsa_cluster_partitions": 3, "balsa_cluster_leaderless_partitions": 1, "balsa_cluster_under_replicated_partitions": 2,
		"balsa_cluster_under_min_isr_partitions": 1, "balsa_cluster_has_controller": 1, "balsa_cluster_brokers": 3, "balsa_cluster_offline_partitions": 1, "balsa_cluster_reassigning_partitions": 0,
	} {
		if v, ok := got[name]; !ok || v != want {
			t.Errorf("%s is %v, want %v", name, v, want)
		}
	}
}

// A scrape runs every few seconds, so it must not allocate per partition.
func TestScrapeAllocatesNothingPerPartition(t *testing.T) {
	v := newView(t)
	topic := v.img.Topic("t")
	for i := range topic.Partitions {
		p := &topic.Partitions[i]
		if n := testing.AllocsPerRun(100, func() { healthOf(v, topic, p) }); n > 2 { // the allocations of the view itself
			t.Errorf("partition %d: %v allocations", i, n)
		}
	}
	def := config.Default()
	minISR := MinISR(func() *config.Broker { return def })
	minISR(topic)
	if n := testing.AllocsPerRun(100, func() { minISR(topic) }); n > 0 {
		t.Errorf("min.insync.replicas: %v allocations", n)
	}
}

func TestSettings(t *testing.T) {
	b, err := config.NewBroker(map[string]string{"num.partitions": "3"})
	if err != nil {
		t.Fatal(err)
	}
	for _, s := range Settings(b) {
		switch {
		case s.Name == "num.partitions" && (*s.Value != "3" || s.Source != "static" || !s.ReadOnly), s.Name == "broker.rack" && s.Value != nil:
			t.Errorf("%+v", s)
		}
	}
}

func TestLocalReplicasComeInPages(t *testing.T) {
	wide := &meta.Topic{ID: meta.TopicID{2}, Name: "a"}
	for id := range int32(maxLocal + 1) {
		wide.Partitions = append(wide.Partitions,
			meta.Partition{ID: id, Replicas: []meta.Replica{{Node: 1, ID: 100 + uint64(id)}}})
	}
	v := view{newView(t).img.WithTopics(wide)}
	for _, c := range []struct {
		query        StatusQuery
		listed, more int
	}{
		{StatusQuery{}, maxLocal, 3},
		{StatusQuery{Offset: maxLocal}, 3, 0},
		{StatusQuery{Topic: "t"}, 2, 0},
		{StatusQuery{Topic: "b"}, 0, 0},
	} {
		c.query.NoPartitions = true
		if s := Status(v, nil, c.query); len(s.Local) != c.listed || s.MoreLocal != c.more {
			t.Errorf("%+v: %d replicas and %d more", c.query, len(s.Local), s.MoreLocal)
		}
	}
}
