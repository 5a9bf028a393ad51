package kafka

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster"
	"github.com/balsa-broker/balsa/cluster/clustertest"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/testbed"
	"github.com/balsa-broker/balsa/cluster/timing"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/protocol"
)

// realBrokers starts one complete broker per rack in this process, and a client. Leaders do not change if the machine
// stalls.
func realBrokers(t *testing.T, racks []string, settings map[string]string) ([]*cluster.Node, *kgo.Client) {
	t.Helper()
	var nodes []*cluster.Node
	var seeds []string
	for i, rack := range racks {
		log := testbed.Logger(t, int32(i+1))
		l, advertised := clustertest.Listen(t, "P")
		set := map[string]string{"log.dirs": filepath.Join(t.TempDir(), "data")}
		maps.Copy(set, settings)
		c := testbed.Config(t, set)
		node := clustertest.Start(t, cluster.Options{
			NodeID: int32(i + 1), DataDir: set["log.dirs"], Join: clustertest.Join(nodes...),
			BootstrapExpect: len(racks), Config: c, Logger: log, Features: Features(), Rack: rack,
			Listeners: advertised,
			Timing: timing.Settings{
				Heartbeat: time.Minute, Election: time.Minute, Lease: time.Minute, Silence: time.Minute, ConnSilence: time.Minute, FenceAfter: time.Minute,
			},
		})
		seeds, nodes = append(seeds, l.Addr().String()), append(nodes, node)
		s, err := newServer(Options{Node: node.WithAdmin(), Config: node.Config, Logger: log})
		if err != nil {
			t.Fatal(err)
		}
		listen(t, s, l, "P")
		t.Cleanup(func() {
			ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
			defer cancel()
			node.Kill()
			if err := s.Close(ctx); err != nil {
				t.Error(err)
			}
		})
	}
	cl, err := kgo.NewClient(kgo.SeedBrokers(seeds...), kgo.RecordDeliveryTimeout(time.Minute), kgo.ProducerBatchCompression(kgo.NoCompression()))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(cl.Close)
	clustertest.WaitReady(t, nodes...)
	return nodes, cl
}

// The responses of a leader and a follower to clients with and without a rack.
func TestFetchFromFollower(t *testing.T) {
	t.Parallel()
	nodes, cl := realBrokers(t, []string{"a", "b", "c"}, map[string]string{"replica.selector.class": config.RackAwareSelector})
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	adm := adminOf(cl)
	if _, err := adm.CreateTopic(ctx, 1, 3, nil, "t"); err != nil {
		t.Fatal(err)
	}
	for i := range 10 {
		if err := cl.ProduceSync(ctx, &kgo.Record{Topic: "t", Value: fmt.Append(nil, i)}).FirstErr(); err != nil {
			t.Fatal(err)
		}
	}
	topics, err := adm.ListTopics(ctx, "t")
	if err != nil {
		t.Fatal(err)
	}
	td := topics["t"]
	// The client has cached the epoch from before the partition woke.
	leader, epoch := td.Partitions[0].Leader, int32(0)
	testkit.Until(t, "all brokers know the elected leader", func() bool {
		epoch = 0
		for _, n := range nodes {
			l, _ := n.Leader(meta.TopicID(td.ID), 0)
			if l.Node != leader || n.Asleep(meta.TopicID(td.ID), 0) || (epoch != 0 && l.Epoch != epoch) {
				return false
			}
			epoch = l.Epoch
		}
		return true
	})
	follower := leader%3 + 1
	racks := map[int32]string{1: "a", 2: "b", 3: "c"}
	client := cl
	var session, sessionEpoch int32 = 0, -1
	fetch := func(node int32, rack string, offset int64, epoch int32) kmsg.FetchResponseTopicPartition {
		t.Helper()
		req := kmsg.NewPtrFetchRequest()
		req.MaxWaitMillis, req.MinBytes, req.MaxBytes, req.Rack = 100, 1, 1<<20, rack
		req.SessionID, req.SessionEpoch = session, sessionEpoch
		rt := kmsg.NewFetchRequestTopic()
		rt.Topic, rt.TopicID = "t", td.ID
		rp := kmsg.NewFetchRequestTopicPartition()
		rp.FetchOffset, rp.CurrentLeaderEpoch, rp.PartitionMaxBytes = offset, epoch, 1<<20
		rt.Partitions = append(rt.Partitions, rp)
		req.Topics = append(req.Topics, rt)
		r, err := client.Broker(int(node)).Request(ctx, req)
		if err != nil {
			t.Fatal(err)
		}
		resp := r.(*kmsg.FetchResponse)
		session = resp.SessionID
		if len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1 {
			t.Fatalf("%+v", resp)
		}
		return resp.Topics[0].Partitions[0]
	}
	is := func(what string, p kmsg.FetchResponseTopicPartition, code int16, prefer int32, records bool) {
		t.Helper()
		if p.ErrorCode != code || p.PreferredReadReplica != prefer || len(p.RecordBatches) > 0 != records {
			t.Errorf("%s: error %d, preferred replica %d, %d bytes of records, high watermark %d", what, p.ErrorCode, p.PreferredReadReplica, len(p.RecordBatches), p.HighWatermark)
		}
	}
	// The follower learns of the last commit within the commit timeout. Shortly afterwards, the leader learns that both
	// followers have caught up.
	testkit.UntilOK(t, "the expected state", func() error {
		if p, ok := nodes[follower-1].Partition(meta.TopicID(td.ID), 0); !ok || p.HighWatermark() != 10 {
			return errors.New("the follower does not know all to be committed")
		}
		if !slices.Contains(nodes[follower-1].InSync(meta.TopicID(td.ID), 0), follower) { // updated once a second
			return errors.New("the follower has not heard that it is in sync")
		}
		p, ok := nodes[leader-1].Partition(meta.TopicID(td.ID), 0)
		if !ok {
			return errors.New("the leader has no replica")
		}
		if _, readers := p.ReadReplicas(10, epoch); len(readers) != 2 || len(nodes[leader-1].Status().Alive) != 3 {
			return fmt.Errorf("the leader knows of %d followers with everything, and of brokers %v", len(readers), nodes[leader-1].Status().Alive)
		}
		return nil
	})
	is("a leader, no rack", fetch(leader, "", 0, epoch), 0, -1, true)
	is("a leader, its own rack", fetch(leader, racks[leader], 0, epoch), 0, -1, true)
	is("a leader, a rack without brokers", fetch(leader, "x", 0, epoch), 0, -1, true)
	p := fetch(leader, racks[follower], 3, epoch)
	is("a leader, the follower's rack", p, 0, follower, false)
	if p.HighWatermark != 10 || p.LastStableOffset != 10 {
		t.Errorf("%+v", p)
	}
	is("a leader, a client that is back at once", fetch(leader, racks[follower], 3, epoch), 0, -1, true)
	is("a leader, out of range", fetch(leader, racks[follower], 11, epoch), protocol.OffsetOutOfRange, -1, false)

	p = fetch(follower, racks[follower], 3, epoch)
	is("a follower", p, 0, -1, true)
	if p.HighWatermark != 10 || p.LastStableOffset != 10 || p.LogStartOffset != 0 {
		t.Errorf("%+v", p)
	}
	is("a follower, at the end", fetch(follower, racks[follower], 10, epoch), 0, -1, false)
	is("a follower, behind the end", fetch(follower, racks[follower], 12, epoch), protocol.OffsetNotAvailable, -1, false)
	is("a follower, the epoch before the wake", fetch(follower, racks[follower], 3, epoch-1), 0, -1, true)
	is("a follower, an old epoch", fetch(follower, racks[follower], 3, 0), protocol.FencedLeaderEpoch, -1, false)
	is("a follower, a new epoch", fetch(follower, racks[follower], 3, epoch+1), protocol.UnknownLeaderEpoch, -1, false)
	is("a follower, no rack", fetch(follower, "", 3, epoch), protocol.NotLeaderOrFollower, -1, false)
	is("a follower, a client that does not know epochs", fetch(follower, racks[follower], 3, -1), 0, -1, true)
	if _, err := adm.DeleteRecords(ctx, kadm.OffsetsList{{Topic: "t", Partition: 0, At: 5}}.Offsets()); err != nil {
		t.Fatal(err)
	}
	testkit.UntilOK(t, "the expected state", func() error {
		if p, ok := nodes[follower-1].Partition(meta.TopicID(td.ID), 0); !ok || p.LogStart() != 5 {
			return errors.New("the follower has not applied the log start")
		}
		return nil
	})
	is("a follower, below the start", fetch(follower, racks[follower], 4, epoch), protocol.OffsetOutOfRange, -1, false)
	is("a follower, at the start", fetch(follower, racks[follower], 5, epoch), 0, -1, true)

	// In a session, the preferred replica is returned even if nothing else has changed.
	other := (leader+1)%3 + 1
	if client, err = kgo.NewClient(cl.Opts()...); err != nil { // not yet redirected by the leader
		t.Fatal(err)
	}
	defer client.Close()
	session, sessionEpoch = 0, 0
	is("a session, its own rack", fetch(leader, racks[leader], 10, epoch), 0, -1, false)
	sessionEpoch = 1
	is("a session, the other's rack", fetch(leader, racks[other], 10, epoch), 0, other, false)
}
