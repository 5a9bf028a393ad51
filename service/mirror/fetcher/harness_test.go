package fetcher

import (
	"errors"
	"fmt"
	"log/slog"
	"reflect"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/locate"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/internal/vfs/crashfs"
	"github.com/balsa-broker/balsa/partition"
	"github.com/balsa-broker/balsa/protocol/record"
	"github.com/balsa-broker/balsa/segment"
)

const (
	topicName  = "orders"
	sourceName = "source-cluster"
	sourcePort = 9001
)

var localID = meta.TopicID{1}

// fakeNode leads the only replica of each partition of one topic.
type fakeNode struct {
	parts    []*partition.Partition
	topic    atomic.Pointer[config.Topic]
	diskFull atomic.Bool
}

func (*fakeNode) Self() int32 { return 1 }

func (*fakeNode) Leader(meta.TopicID, int32) (locate.Leader, bool) {
	return locate.Leader{Node: 1}, true
}

func (n *fakeNode) Partition(_ meta.TopicID, p int32) (*partition.Partition, bool) {
	return n.parts[p], true
}

func (n *fakeNode) configure(change func(*config.Topic)) {
	c := *n.topic.Load()
	change(&c)
	n.topic.Store(&c)
}

func newFakeNode(t *testing.T, partitions int32) *fakeNode {
	n := &fakeNode{}
	c, err := config.ResolveTopic(nil, config.Default())
	testkit.Must(t, err)
	n.topic.Store(&c)
	disk, syncer := crashfs.New(1), segment.NewSyncer(0)
	for i := range partitions {
		self := partition.Replica{Node: 1, ID: uint64(i + 1)}
		p, err := partition.Open(partition.Options{
			Topic: topicName, TopicID: localID, ID: i, Self: self, Bootstrap: []partition.Replica{self},
			Dir: fmt.Sprint("/data/", i), FS: disk, Sync: syncer, Votes: raft.NewInmemStore(),
			NewTransport: func(*partition.Group) (raft.Transport, error) {
				_, transport := raft.NewInmemTransport(raft.ServerAddress(self.String()))
				return transport, nil
			},
			Config: func() config.Topic { return *n.topic.Load() },
			DiskFull: func() error {
				if n.diskFull.Load() {
					return partition.ErrDiskFull
				}
				return nil
			},
			Logger: slog.New(slog.DiscardHandler),
		})
		testkit.Must(t, err)
		t.Cleanup(p.Discard)
		n.parts = append(n.parts, p)
	}
	eventually(t, "the local partitions have leaders", func() bool {
		return !slices.ContainsFunc(n.parts, func(p *partition.Partition) bool { return !p.LeadsSince(2) })
	})
	return n
}

// eventually waits for a condition in simulated time.
func eventually(t *testing.T, what string, condition func() bool) {
	t.Helper()
	for deadline := time.Now().Add(2 * time.Minute); !condition(); time.Sleep(20 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatalf("waited in vain until %s", what)
		}
	}
}

// setup is a Fetcher that copies one topic from kfake, in simulated time.
type setup struct {
	t       *testing.T
	network *kfake.VirtualNetwork
	source  *kfake.Cluster
	node    *fakeNode
	f       *Fetcher
	mirror  Mirror
	link    meta.TopicMirror

	mu      sync.Mutex
	fetches []*kmsg.FetchRequest // those that the source has received
}

// withSource runs a test against a source with two brokers. Nothing is copied until the test calls update.
func withSource(t *testing.T, partitions int32, opts []kfake.Opt, test func(*setup)) {
	synctest.Test(t, func(t *testing.T) {
		t.Cleanup(func() { time.Sleep(time.Second) }) // lets the source's delayed requests end
		x := &setup{t: t, network: &kfake.VirtualNetwork{}, node: newFakeNode(t, partitions)}
		x.startSource(partitions, opts...)
		x.link = meta.TopicMirror{Name: "old", Generation: 3}
		topics, err := kmsg.NewPtrMetadataRequest().RequestWith(t.Context(), x.client())
		testkit.Must(t, err)
		x.link.SourceID = topics.Topics[0].TopicID
		x.mirror = Mirror{
			Name: "old", ClusterID: sourceName, Connect: func() ([]kgo.Opt, error) { return x.clientOptions(), nil },
		}
		x.restart()
		t.Cleanup(func() {
			x.f.Close()
			if x.f.memory.Used() != 0 {
				t.Errorf("%d bytes of responses are still counted", x.f.memory.Used())
			}
		})
		test(x)
	})
}

func (x *setup) startSource(partitions int32, opts ...kfake.Opt) {
	own := []kfake.Opt{
		kfake.Ports(sourcePort, sourcePort+1), kfake.ListenFn(x.network.Listen), kfake.ClusterID(sourceName),
		kfake.SeedTopics(partitions, topicName),
		kfake.SleepOutOfOrder(), // Otherwise two goroutines of kfake can resume the same sleeping request.
	}
	var err error
	x.source, err = kfake.NewCluster(append(own, opts...)...)
	testkit.Must(x.t, err)
	x.t.Cleanup(x.source.Close)
	x.source.Fault(kfake.Fault{
		Keys: []kmsg.Key{kmsg.Fetch}, Observe: true, TopLevel: true, Count: -1,
		When: func(r kmsg.Request) bool {
			x.mu.Lock()
			defer x.mu.Unlock()
			if req := r.(*kmsg.FetchRequest); !slices.Contains(x.fetches, req) { // it is seen again after its wait
				x.fetches = append(x.fetches, req)
			}
			return false
		},
	})
}

// takeFetches returns the Fetch requests since the last call.
func (x *setup) takeFetches() []*kmsg.FetchRequest {
	x.mu.Lock()
	defer x.mu.Unlock()
	out := x.fetches
	x.fetches = nil
	return out
}

// restart replaces the Fetcher by one without mirrors, which knows only what the partitions' logs say.
func (x *setup) restart() {
	if x.f != nil {
		x.f.Close()
	}
	x.f = New(Options{Node: x.node, Logger: slog.New(slog.NewTextHandler(x.t.Output(), nil))})
}

// update passes x.mirror and x.link to the partitions and the Fetcher.
func (x *setup) update() {
	t := &meta.Topic{ID: localID, Name: topicName, Mirror: new(x.link)}
	t.Partitions = make([]meta.Partition, len(x.node.parts))
	x.node.configure(func(c *config.Topic) { c.Mirror = t.MirrorLink() })
	m := x.mirror
	m.Topics = []*meta.Topic{t}
	x.f.Update([]Mirror{m})
}

func (x *setup) clientOptions() []kgo.Opt {
	return []kgo.Opt{kgo.SeedBrokers(fmt.Sprint("127.0.0.1:", sourcePort)), kgo.Dialer(x.network.DialContext)}
}

func (x *setup) client(opts ...kgo.Opt) *kgo.Client {
	own := append(x.clientOptions(), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.DefaultProduceTopic(topicName),
		kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.ProducerLinger(0))
	cl, err := kgo.NewClient(append(own, opts...)...)
	testkit.Must(x.t, err)
	x.t.Cleanup(cl.Close)
	return cl
}

// send writes each value to a partition of the source in a batch of its own. The value is also the key.
func (x *setup) send(cl *kgo.Client, p int32, values ...string) {
	x.t.Helper()
	for _, v := range values {
		r := &kgo.Record{Partition: p, Key: []byte(v[:min(len(v), 10)]), Value: []byte(v)}
		testkit.Must(x.t, cl.ProduceSync(x.t.Context(), r).FirstErr())
	}
}

func (x *setup) produce(p int32, values ...string) {
	x.t.Helper()
	cl := x.client()
	defer cl.Close()
	x.send(cl, p, values...)
}

func (x *setup) status(p int32) Status {
	x.t.Helper()
	all := x.f.Status(x.mirror.Name)
	if len(all) != int(int32(len(x.node.parts))) {
		x.t.Fatalf("the status has %d partitions", len(all))
	}
	return all[p]
}

func (x *setup) caughtUp(p int32) time.Time {
	x.f.mu.Lock()
	defer x.f.mu.Unlock()
	return x.f.parts[meta.PartitionKey{Topic: localID, Partition: p}].caughtUp
}

func (x *setup) stable(p int) int64 { return x.node.parts[p].LastStableOffset() }

// await waits until a partition's status meets a condition, and returns that status.
func (x *setup) await(p int32, what string, condition func(Status) bool) (s Status) {
	x.t.Helper()
	defer func() {
		if !condition(s) {
			x.t.Logf("partition %d: %+v", p, s)
		}
	}()
	eventually(x.t, what, func() bool {
		s = x.status(p)
		return condition(s)
	})
	return s
}

func (x *setup) awaitStopped(p int32, reason string) Status {
	x.t.Helper()
	return x.await(p, "the partition stops with the reason "+reason, func(s Status) bool {
		return s.IsStopped() && !s.Current && strings.Contains(s.Stopped, reason)
	})
}

// awaitCopied waits until all partitions have caught up, and compares their batches with the source's.
func (x *setup) awaitCopied() {
	x.t.Helper()
	cl := x.client()
	defer cl.Close()
	for p := range int32(len(x.node.parts)) {
		x.awaitEnd(p)
		got, want := localBatches(x.t, x.node.parts[p]), x.sourceBatches(cl, p)
		if !reflect.DeepEqual(got, want) {
			x.t.Fatalf("partition %d has %d batches that differ from the source's %d", p, len(got), len(want))
		}
	}
}

func (x *setup) awaitEnd(p int32) Status {
	x.t.Helper()
	info, since := x.source.PartitionInfo(topicName, p), time.Now()
	return x.await(p, "the partition has caught up", func(s Status) bool {
		return !s.IsStopped() && s.Current && s.Error == "" && !x.caughtUp(p).Before(since) &&
			s.Start == info.LogStartOffset && s.End == info.HighWatermark && s.SourceEnd == s.End
	})
}

// sourceBatches returns the batches of a partition of the source, without their leader epochs.
func (x *setup) sourceBatches(cl *kgo.Client, p int32) []record.Batch {
	info := x.source.PartitionInfo(topicName, p)
	part := kmsg.NewFetchRequestTopicPartition()
	part.Partition, part.FetchOffset, part.PartitionMaxBytes = p, info.LogStartOffset, 90<<20
	req := kmsg.NewPtrFetchRequest()
	req.Topics = []kmsg.FetchRequestTopic{{
		Topic: topicName, TopicID: x.source.TopicInfo(topicName).TopicID,
		Partitions: []kmsg.FetchRequestTopicPartition{part},
	}}
	resp, err := req.RequestWith(x.t.Context(), cl.Broker(int(info.Leader)))
	testkit.Must(x.t, err)
	batches, err := splitBatches(resp.Topics[0].Partitions[0].RecordBatches)
	testkit.Must(x.t, err)
	for _, b := range batches {
		b.SetLeaderEpoch(0)
	}
	return batches
}

func localBatches(t *testing.T, p *partition.Partition) (out []record.Batch) {
	t.Helper()
	for at := p.LogStart(); ; {
		b, err := p.ReadBatch(at, p.HighWatermark(), nil)
		if errors.Is(err, partition.ErrOffsetOutOfRange) {
			return out
		}
		testkit.Must(t, err)
		b.SetLeaderEpoch(0)
		out, at = append(out, b), b.NextOffset()
	}
}

// moveLeader makes the source's other broker lead a partition, in a new leader epoch.
func (x *setup) moveLeader(p int32) {
	testkit.Must(x.t, x.source.MoveTopicPartition(topicName, p, 1-x.source.LeaderFor(topicName, p)))
}

// answerFetches makes the source answer each request for partition 0 with the given data, until stop is called.
func (x *setup) answerFetches(end int64, data []byte) (stop func()) {
	var stopped atomic.Bool
	x.source.ControlKey(kmsg.Fetch.Int16(), func(r kmsg.Request) (kmsg.Response, error, bool) {
		x.source.KeepControl()
		if stopped.Load() {
			return nil, nil, false
		}
		x.source.SleepControl(func() { time.Sleep(liveWait) })
		p := kmsg.NewFetchResponseTopicPartition()
		p.HighWatermark, p.LogStartOffset, p.RecordBatches = end, 0, data
		resp := r.ResponseKind().(*kmsg.FetchResponse)
		resp.Topics = []kmsg.FetchResponseTopic{{
			Topic: topicName, TopicID: x.link.SourceID, Partitions: []kmsg.FetchResponseTopicPartition{p},
		}}
		return resp, nil, true
	})
	return func() { stopped.Store(true) }
}

func batchAt(offset int64, values ...string) record.Batch {
	var b record.Builder
	for _, v := range values {
		b.Add(1000, []byte(v), []byte(v))
	}
	out := b.Build()
	out.SetBaseOffset(offset)
	out.SetLeaderEpoch(0)
	return out
}
