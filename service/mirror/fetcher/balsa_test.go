package fetcher

import (
	"context"
	"log/slog"
	"reflect"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/balsa-broker/balsa/cluster"
	"github.com/balsa-broker/balsa/cluster/admin"
	"github.com/balsa-broker/balsa/cluster/clustertest"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/testbed"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/partition"
	"github.com/balsa-broker/balsa/server/kafka"
	"github.com/balsa-broker/balsa/server/listener"
	"github.com/balsa-broker/balsa/service/auth"
	"github.com/balsa-broker/balsa/service/gateway"
	"github.com/balsa-broker/balsa/service/gateway/gatewaytest"
)

// startBalsa starts a cluster of one broker whose partitions sleep after 100 ms, and creates the topic there. It
// returns the address for Kafka clients.
func startBalsa(t *testing.T, partitions int32) (*cluster.Node, *meta.Topic, string) {
	log := testbed.Logger(t, 1)
	socket, advertised := clustertest.Listen(t, "P")
	dir := t.TempDir()
	c := testbed.Config(t, map[string]string{"log.dirs": dir, "balsa.replica.sleep.ms": "100"})
	node := clustertest.Start(t, cluster.Options{
		DataDir: dir,
		Config:  c, Logger: log, Features: kafka.Features(),
		Listeners: advertised,
	})
	clients := listener.New(listener.Options{Config: node.Config, Image: node.Image, Guard: auth.Open(), Logger: log})
	gate := gatewaytest.New(gateway.Options{
		Image: node.Image, Config: node.Config, Batches: gateway.BatchOptions{Replica: node.Partition},
		Cluster: node.WithAdmin(),
	})
	s, err := kafka.New(kafka.Options{
		Node: node.WithAdmin(), Config: node.Config, Logger: log, Listener: clients, Gateway: gate,
	})
	testkit.Must(t, err)
	port := clients.Listen(socket, "P", s.Protocol())
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), testkit.Timeout)
		defer cancel()
		port.Close()
		node.Kill()
		testkit.Must(t, s.Close(ctx))
	})
	clustertest.WaitReady(t, node)
	spec := admin.TopicSpec{Name: topicName, Partitions: partitions, ReplicationFactor: 1}
	made, errs := node.Admin.CreateTopics(t.Context(), []admin.TopicSpec{spec}, false)
	testkit.Must(t, errs[0])
	return node, made[0], socket.Addr().String()
}

// Each wake raises the leader epoch on its side. Only the partitions that get records are woken.
func TestSleepingPartitionsOnBothSides(t *testing.T) {
	const partitions, written = 50, 3
	source, theirs, address := startBalsa(t, partitions)
	target, ours, _ := startBalsa(t, partitions)
	replica := func(n *cluster.Node, topic *meta.Topic, p int32) *partition.Partition {
		local, ok := n.Partition(topic.ID, p)
		if !ok {
			t.Fatalf("partition %d has no replica", p)
		}
		return local
	}
	mirrors := []Mirror{{
		Name: "old", ClusterID: source.ClusterID(),
		Connect: func() ([]kgo.Opt, error) { return []kgo.Opt{kgo.SeedBrokers(address)}, nil },
		Topics: []*meta.Topic{{
			ID: ours.ID, Name: topicName, Partitions: ours.Partitions,
			Mirror: &meta.TopicMirror{Name: "old", SourceID: theirs.ID, Generation: 1},
		}},
	}}
	var f *Fetcher
	restart := func() {
		if f != nil {
			f.Close()
		}
		f = New(Options{Node: target, Logger: slog.New(slog.NewTextHandler(t.Output(), nil))})
		f.Update(mirrors)
	}
	restart()
	defer func() { f.Close() }()
	copiedAndAsleep := func() bool {
		all := f.Status("old")
		return len(all) == partitions && source.Status().Awake+target.Status().Awake == 0 &&
			!slices.ContainsFunc(all, func(s Status) bool {
				from := replica(source, theirs, s.Partition)
				return !s.Current || s.End != from.HighWatermark() || s.Start != from.LogStart()
			})
	}
	for round := range 4 {
		for p := range int32(written) {
			testkit.UntilOK(t, "the source stores a batch", func() error {
				return replica(source, theirs, p).Append(batchAt(0, "a", "b"), 1, testkit.Timeout).Result().Err
			})
		}
		if round == 2 {
			testkit.UntilOK(t, "the source deletes a record", func() error {
				_, err := replica(source, theirs, 0).DeleteRecords(t.Context(), 1)
				return err
			})
			restart()
		}
		testkit.Until(t, "everything is copied and sleeps", copiedAndAsleep)
	}
	for p := range int32(partitions) {
		local := replica(target, ours, p)
		switch {
		case p >= written && !(local.Sleep().Unwritten() && replica(source, theirs, p).Sleep().Unwritten()):
			t.Errorf("partition %d was woken without records", p)
		case p < written && !reflect.DeepEqual(localBatches(t, local), localBatches(t, replica(source, theirs, p))):
			t.Errorf("partition %d differs from the source's", p)
		}
	}
}
