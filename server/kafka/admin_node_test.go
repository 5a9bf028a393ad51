package kafka

import (
	"context"
	"errors"
	"path/filepath"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/balsa-broker/balsa/cluster"
	"github.com/balsa-broker/balsa/cluster/clustertest"
	"github.com/balsa-broker/balsa/cluster/testbed"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// realBroker starts a complete single broker: the node, replicas on disk and the Kafka server.
func realBroker(t *testing.T) *kgo.Client {
	t.Helper()
	l, advertised := clustertest.Listen(t, "P")
	dir := filepath.Join(t.TempDir(), "data")
	b := testbed.Config(t, map[string]string{"log.dirs": dir})
	log := testbed.Logger(t, 1)
	node := clustertest.Start(t, cluster.Options{
		DataDir: dir, Config: b, Logger: log, Features: Features(),
		Listeners: advertised,
	})
	s, err := newServer(Options{Node: node.WithAdmin(), Config: node.Config, Logger: log})
	if err != nil {
		t.Fatal(err)
	}
	listen(t, s, l, "P")
	cl, err := kgo.NewClient(kgo.SeedBrokers(l.Addr().String()), kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.RecordDeliveryTimeout(time.Minute))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		cl.Close()
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		defer cancel()
		if err := errors.Join(s.Close(ctx), node.Close(ctx)); err != nil {
			t.Error(err)
		}
	})
	clustertest.WaitReady(t, node)
	return cl
}

// The administrative APIs act on real partitions: what is created can be written to at once, settings take effect, and
// what is deleted is gone from the disk.
func TestAdminOnRealBroker(t *testing.T) {
	t.Parallel()
	cl := realBroker(t)
	adm := adminOf(cl)
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	produce := func(partition int32, size int) error {
		return cl.ProduceSync(ctx, &kgo.Record{Topic: "t", Partition: partition, Value: make([]byte, size)}).FirstErr()
	}
	size := func() (n int64) {
		dirs, err := adm.DescribeAllLogDirs(ctx, nil)
		if err != nil {
			t.Fatal(err)
		}
		for _, d := range dirs[1] {
			for _, p := range d.Topics["t"] {
				n += p.Size
			}
		}
		return n
	}
	if _, err := adm.CreateTopic(ctx, 2, -1, nil, "t"); err != nil {
		t.Fatal(err)
	}
	for p := range int32(2) {
		if err := produce(p, 10_000); err != nil {
			t.Fatal(err)
		}
	}
	if n := size(); n < 20_000 {
		t.Error("the log directories hold", n)
	}
	if r, err := adm.CreateTopic(ctx, 1, 2, nil, "two"); !errors.Is(err, kerr.InvalidReplicationFactor) {
		t.Error(r, err)
	}
	if r, err := adm.UpdatePartitions(ctx, 3, "t"); err != nil || r.Error() != nil {
		t.Fatal(err, r.Error())
	}
	cl.ForceMetadataRefresh()
	testkit.UntilOK(t, "the expected state", func() error { return produce(2, 1) })

	if r, err := adm.AlterTopicConfigs(ctx, []kadm.AlterConfig{{Name: "max.message.bytes", Value: new("1000")}}, "t"); err != nil || r[0].Err != nil {
		t.Fatal(err, r)
	}
	testkit.UntilOK(t, "the expected state", func() error {
		if err := produce(0, 5000); !errors.Is(err, kerr.MessageTooLarge) {
			return errors.Join(errors.New("max.message.bytes has no effect"), err)
		}
		return nil
	})
	if r, err := adm.AlterTopicConfigs(ctx, []kadm.AlterConfig{{Op: kadm.DeleteConfig, Name: "max.message.bytes"}}, "t"); err != nil || r[0].Err != nil {
		t.Fatal(err, r)
	}
	testkit.UntilOK(t, "the expected state", func() error { return produce(0, 5000) })

	if r, err := adm.DeleteTopic(ctx, "t"); err != nil || r.Err != nil {
		t.Fatal(err, r.Err)
	}
	if n := size(); n != 0 {
		t.Error("a deleted topic still holds", n)
	}
}
