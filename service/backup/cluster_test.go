package backup

import (
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/cluster"
	"github.com/balsa-broker/balsa/cluster/admin"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/clustertest"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/testbed"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/partition"
	"github.com/balsa-broker/balsa/protocol/record"
	"github.com/balsa-broker/balsa/segment/remote"
	"github.com/balsa-broker/balsa/service/coordinator"
	"github.com/balsa-broker/balsa/service/coordinator/group"
	"github.com/balsa-broker/balsa/service/coordinator/txn"
	"github.com/balsa-broker/balsa/service/queue"
	"github.com/balsa-broker/balsa/service/queue/share"
)

// testCluster is a cluster without protocol servers. Its transaction coordinators therefore never write a marker.
// Broker 1 is its only controller voter.
type testCluster struct {
	t        *testing.T
	store    remote.Store
	settings *config.Broker
	brokers  []*testBroker
	// beforeStep is called on every broker before it takes a step of a backup.
	beforeStep atomic.Pointer[func(step string)]
	diskFull   atomic.Bool // leaves no room for restores
}

type testBroker struct {
	*Service // nil while the broker is down
	node     *cluster.Node
	store    *remote.Client
	id       int32
	dir      string
	queues   *queue.Service
	shares   *share.Service
	groups   *group.Coordinator
	txn      *txn.Coordinator
}

// startCluster starts brokers. The settings are pairs of a name and a value.
func startCluster(t *testing.T, store remote.Store, size int, settings ...string) *testCluster {
	t.Helper()
	static := map[string]string{
		"balsa.backup.interval.ms": "-1", "balsa.controller.voters": "1", "offsets.topic.num.partitions": "2",
		"transaction.state.log.num.partitions": "2", "balsa.journal.bytes": "1048576",
	}
	for pair := range slices.Chunk(settings, 2) {
		static[pair[0]] = pair[1]
	}
	c := &testCluster{t: t, store: store}
	c.settings = testbed.Config(t, static)
	for i := range size {
		b := &testBroker{id: int32(i + 1), dir: t.TempDir()}
		c.brokers = append(c.brokers, b)
		c.boot(b)
	}
	c.awaitBrokers()
	testkit.Must(t, c.first().store.CreateMarker(t.Context()))
	return c
}

func (c *testCluster) first() *testBroker { return c.brokers[0] }
func (c *testCluster) image() *meta.Image { return c.first().node.Image() }

func (c *testCluster) boot(b *testBroker) {
	t := c.t
	t.Helper()
	log := testbed.Logger(t, b.id)
	settings := func() *config.Broker { return c.settings }
	b.queues = queue.New(queue.Options{Logger: log})
	b.txn = txn.New(txn.Options{Config: settings, Logger: log})
	b.groups = group.New(group.Options{Config: settings, Logger: log})
	b.shares = share.New(share.Options{Logger: log, Queues: b.queues})
	queues, internal := b.queues, coordinator.Machines(b.groups, b.txn.Tenant())
	var started atomic.Pointer[cluster.Node]
	o := cluster.Options{
		NodeID: b.id, DataDir: b.dir, BootstrapExpect: 1,
		Config: c.settings, Logger: log, Shares: b.shares.Machine,
		Remote: remote.NewClient(c.store, remote.Options{ClusterID: func() string {
			if n := started.Load(); n != nil {
				return n.Image().ClusterID
			}
			return ""
		}}),
		Machine: func(t *meta.Topic, p int32) partition.StateMachine {
			if t.HasLedger() {
				return queues.Machine(t, p)
			}
			return internal(t, p)
		},
	}
	for _, other := range c.brokers {
		if other.Service != nil {
			_, gossip := other.node.Addresses()
			o.Join, o.BootstrapExpect = append(o.Join, gossip), 0
		}
	}
	node := clustertest.Start(t, o)
	started.Store(node)
	b.node, b.store = node, o.Remote
	b.groups.Attach(node.WithAdmin())
	b.txn.Tenant().Attach(node.WithAdmin())
	b.txn.Start(node.WithAdmin())
	b.queues.Start(node)
	b.shares.Start(node, grantAll(b.id))
	b.Service = Start(node, Options{
		Transactions: b.txn, Version: "test", Logger: log, patience: 30, pageWeight: 2,
		Groups: b.groups, Queues: b.queues.Leaders,
		room: func() int64 {
			if c.diskFull.Load() {
				return 0
			}
			return node.RoomForRestore()
		},
		beforeStep: func(step string) {
			if f := c.beforeStep.Load(); f != nil {
				(*f)(step)
			}
		},
	})
	t.Cleanup(b.kill)
}

func (b *testBroker) kill() {
	if b.Service == nil {
		return
	}
	b.Close()
	b.txn.Close()
	b.queues.Stop()
	b.node.Kill()
	b.shares.Close()
	b.queues.Close()
	b.Service = nil
}

func (c *testCluster) kill() {
	for _, b := range c.brokers {
		b.kill()
	}
}

func (c *testCluster) running() []*testBroker {
	return slices.DeleteFunc(slices.Clone(c.brokers), func(b *testBroker) bool { return b.Service == nil })
}

func (c *testCluster) awaitBrokers() {
	c.t.Helper()
	for _, b := range c.running() {
		testkit.UntilOK(c.t, "the broker is ready", b.node.Ready)
		testkit.Until(c.t, "the broker knows the features and all brokers", func() bool {
			return b.env.unavailable() == nil && !slices.ContainsFunc(c.running(), func(o *testBroker) bool {
				return !b.node.Image().Unfenced(o.id) || !b.node.Alive(o.id)
			})
		})
	}
}

// createTopic creates a topic with a replica on every broker. The settings are pairs of a name and a value.
func (c *testCluster) createTopic(name string, partitions int32, settings ...string) {
	c.t.Helper()
	spec := admin.TopicSpec{
		Name: name, Partitions: partitions, ReplicationFactor: int16(len(c.brokers)), Configs: map[string]string{},
	}
	for pair := range slices.Chunk(settings, 2) {
		spec.Configs[pair[0]] = pair[1]
	}
	_, errs := c.first().node.Admin.CreateTopics(c.t.Context(), []admin.TopicSpec{spec}, false)
	testkit.Must(c.t, errs[0])
}

func (c *testCluster) deleteTopic(name string) {
	c.t.Helper()
	c.change(meta.DeleteTopic{ID: c.image().Topic(name).ID})
}

func (c *testCluster) change(commands ...meta.Command) {
	c.t.Helper()
	for _, command := range commands {
		testkit.Must(c.t, c.first().node.Metadata.Change(c.t.Context(), command)[0])
	}
}

// leader waits for the leader of a partition.
func (c *testCluster) leader(topic string, id int32) (broker *testBroker, replica *partition.Partition) {
	c.t.Helper()
	testkit.Until(c.t, topic+" has a leader", func() bool {
		t := c.image().Topic(topic)
		if t == nil {
			return false
		}
		for _, b := range c.running() {
			if p, ok := b.node.Partition(t.ID, id); ok {
				if _, leads := p.Leading(); leads {
					broker, replica = b, p
					return true
				}
			}
		}
		return false
	})
	return broker, replica
}

func (c *testCluster) replica(topic string, id int32) *partition.Partition {
	c.t.Helper()
	_, p := c.leader(topic, id)
	return p
}

// produce appends a batch for each value. A batch is idempotent, so that it can be sent again after an election.
func (c *testCluster) produce(topic string, id int32, values ...string) {
	c.t.Helper()
	for _, value := range values {
		c.produceKeyed(topic, id, nil, []byte(value))
	}
}

var nextProducer atomic.Int64

func (c *testCluster) produceKeyed(topic string, id int32, key, value []byte) {
	c.t.Helper()
	b := record.Builder{HasProducer: true, ProducerID: 1<<30 + nextProducer.Add(1)}
	b.Add(time.Now().UnixMilli(), key, value)
	batch := b.Build()
	testkit.UntilOK(c.t, "the batch is stored", func() error {
		return c.replica(topic, id).Append(slices.Clone(batch), -1, testkit.Timeout).Result().Err
	})
}

// each calls f with the records that a read_committed consumer receives.
func (c *testCluster) each(topic string, id int32, f func(*record.Record)) {
	c.t.Helper()
	p := c.replica(topic, id)
	it := partition.BatchIterator{Log: p, End: p.LastStableOffset(), ReadCommitted: true}
	for offset := p.LogStart(); ; {
		b, err := it.Seek(c.t.Context(), offset)
		testkit.Must(c.t, err)
		if b == nil {
			return
		}
		if !b.Control && !b.Aborted {
			testkit.Must(c.t, record.ForEach(b.Data, record.Limits{}, func(r *record.Record) bool {
				f(r)
				return true
			}))
		}
		offset = b.Last + 1
	}
}

func (c *testCluster) wantValues(topic string, id int32, want ...string) {
	c.t.Helper()
	var got []string
	c.each(topic, id, func(r *record.Record) { got = append(got, string(r.Value)) })
	if !slices.Equal(got, want) {
		c.t.Fatalf("%s-%d has %d records %.40q, want %d records %.40q", topic, id, len(got), got, len(want), want)
	}
}

func (c *testCluster) status() *api.BackupStatus {
	c.t.Helper()
	var status *api.BackupStatus
	testkit.UntilOK(c.t, "the status is available", func() (err error) {
		running := c.running()
		status, err = running[len(running)-1].Status(c.t.Context())
		return err
	})
	return status
}

// await waits for the end of a job.
func (c *testCluster) await(job *api.BackupJob, err error) *api.BackupJob {
	c.t.Helper()
	testkit.Must(c.t, err)
	testkit.UntilOK(c.t, "the job ends", func() error {
		if job = c.status().Job(job.ID); !job.Ended() {
			return fmt.Errorf("%+v", job)
		}
		return nil
	})
	return job
}

// backUp makes a complete backup.
func (c *testCluster) backUp() *api.Backup {
	c.t.Helper()
	job := c.await(c.first().Create(c.t.Context()))
	if job.State != api.JobDone || !job.Backup.Complete() {
		c.t.Fatalf("the backup is not complete: %+v %+v", job, job.Backup)
	}
	return job.Backup
}

func (c *testCluster) verify(id string) *api.BackupJob {
	c.t.Helper()
	return c.await(c.first().Verify(c.t.Context(), id))
}

// restore runs a restore to its end, and returns the response that started it.
func (c *testCluster) restore(r api.RestoreRequest) *api.Restore {
	c.t.Helper()
	started, err := c.first().Restore(c.t.Context(), r)
	testkit.Must(c.t, err)
	c.awaitRestore()
	return started
}

func (c *testCluster) awaitRestore() {
	c.t.Helper()
	testkit.UntilOK(c.t, "the restore ends", func() error {
		if r := c.status().Restore; r.State != api.JobDone {
			return fmt.Errorf("%+v", r)
		}
		return nil
	})
}

// table returns the entries of a backup by "topic-partition".
func (c *testCluster) table(b *api.Backup) map[string]*entry {
	c.t.Helper()
	ctx, s := c.t.Context(), c.first()
	m, err := s.env.catalog.open(ctx, b.Cluster, b.ID)
	testkit.Must(c.t, err)
	img, imageErr := m.readImage(ctx, c.store)
	t, err := m.readTable(ctx, c.store)
	testkit.Must(c.t, errors.Join(imageErr, err))
	named := map[string]*entry{}
	for key, e := range t {
		named[fmt.Sprintf("%s-%d", img.TopicByID(key.Topic).Name, key.Partition)] = e
	}
	return named
}

// backUpWith makes a backup, and calls f on the test's goroutine before the step of its first attempt. The cluster must
// have one broker.
func (c *testCluster) backUpWith(step string, f func()) *api.BackupJob {
	c.t.Helper()
	reached, done := make(chan struct{}), make(chan struct{})
	var first atomic.Bool
	c.beforeStep.Store(new(func(s string) {
		if s == step && !first.Swap(true) {
			close(reached)
			<-done
		}
	}))
	defer c.beforeStep.Store(nil)
	job, err := c.first().Create(c.t.Context())
	testkit.Must(c.t, err)
	<-reached
	func() {
		defer close(done)
		f()
	}()
	return c.await(job, nil)
}
