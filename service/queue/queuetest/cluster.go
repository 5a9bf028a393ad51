// Package queuetest starts clusters of queue engines without front ends, for the tests of the engine's parts.
package queuetest

import (
	"context"
	"errors"
	"net"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/cluster"
	"github.com/balsa-broker/balsa/cluster/admin"
	"github.com/balsa-broker/balsa/cluster/clustertest"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/testbed"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/partition"
	"github.com/balsa-broker/balsa/protocol/fieldtable"
	"github.com/balsa-broker/balsa/service/queue"
	"github.com/balsa-broker/balsa/service/queue/leader"
)

// Broker is a cluster node with a queue engine, but without protocol listeners.
type Broker struct {
	*queue.Service
	ID   int32
	IP   string // in testbed.Simulate, each start has a new address
	dir  string
	Join []string
	now  func() time.Time // default: time.Now

	options  queue.Options
	features map[string]meta.FeatureRange // default: those of this version

	SetBack uint64 // simulates a clock that was set back by this many ms before the start
}

// Hangs is the timeout after which a test assumes that an operation hangs.
const Hangs = 90 * time.Second

func (b *Broker) Boot(t testing.TB, expect int) {
	t.Helper()
	b.options.Logger = testbed.Logger(t, b.ID)
	s := queue.New(b.options)
	s.Incarnation.Store(s.Incarnation.Load() - b.SetBack)
	host := testbed.NewHost(t)
	b.IP, _, _ = net.SplitHostPort(host.ClusterListen)
	n := clustertest.StartOn(t, host, cluster.Options{
		NodeID: b.ID, DataDir: b.dir, Join: b.Join, BootstrapExpect: expect,
		Listeners: []meta.Listener{{Name: "PLAINTEXT", Host: "127.0.0.1", Port: 9000 + b.ID}}, Now: b.now,
		Memory: s.Memory, Features: b.features,
		Machine: func(t *meta.Topic, p int32) partition.StateMachine { return s.Machine(t, p) },
	})
	s.Start(n)
	b.Service = s
	t.Cleanup(b.Kill)
}

// Kill ends the broker as a crash would.
func (b *Broker) Kill() {
	b.Stop()
	b.Node.Kill()
	b.Close()
}

// Upgrade restarts the only broker of a cluster from ClusterAt with this version, and then raises the feature level.
func (b *Broker) Upgrade(t testing.TB) {
	t.Helper()
	b.Join = nil
	b.RestartUpgraded(t, 1)
	b.RaiseLevel(t)
}

// RestartUpgraded restarts a broker from ClusterAt with this version. The cluster has the given size.
func (b *Broker) RestartUpgraded(t testing.TB, size int) {
	t.Helper()
	b.Kill()
	b.features = nil
	b.Boot(t, size)
	clustertest.WaitReady(t, b.Node)

	// An operator is slower than the maintenance of the queues.
	time.Sleep(10 * time.Second) //nolint:forbidigo // the time is simulated
}

// RaiseLevel raises the feature level to that of this version.
func (b *Broker) RaiseLevel(t testing.TB) {
	t.Helper()
	update := []meta.FeatureUpdate{{Name: meta.FeatureBalsa, Level: meta.BalsaLevel, Type: meta.Upgrade}}
	testkit.UntilOK(t, "the upgrade", func() error { return b.Node.Admin.UpdateFeatures(t.Context(), update, false) })
}

// Cluster starts a cluster and waits until its brokers are ready.
func Cluster(t testing.TB, size int, options ...queue.Options) []*Broker {
	return ClusterWith(t, size, nil, options...)
}

// ClusterWith starts a cluster whose last broker uses the given clock.
func ClusterWith(t testing.TB, size int, now func() time.Time, options ...queue.Options) []*Broker {
	t.Helper()
	return startCluster(t, size, func(b *Broker) {
		if len(options) > 0 {
			b.options = options[0]
		}
		if int(b.ID) == size {
			b.now = now
		}
	})
}

// ClusterAt starts a cluster at the given feature level.
func ClusterAt(t testing.TB, size int, level int16) []*Broker {
	t.Helper()
	return startCluster(t, size, func(b *Broker) {
		b.features = map[string]meta.FeatureRange{meta.FeatureBalsa: {Max: level}}
	})
}

func startCluster(t testing.TB, size int, configure func(*Broker)) []*Broker {
	t.Helper()
	var brokers []*Broker
	var nodes []*cluster.Node
	for i := range size {
		b := &Broker{ID: int32(i + 1), dir: t.TempDir(), Join: clustertest.Join(nodes...)}
		configure(b)
		b.Boot(t, size)
		brokers, nodes = append(brokers, b), append(nodes, b.Node)
	}
	for _, b := range brokers {
		b.Join = clustertest.Join(nodes...)
	}
	clustertest.WaitReady(t, nodes...)
	return brokers
}

// OneBroker starts a cluster of one broker at the given feature level.
func OneBroker(t testing.TB, level int16, options ...queue.Options) *queue.Service {
	t.Helper()
	o := append(options, queue.Options{})[0]
	o.Logger = testbed.Logger(t, 1)
	s := queue.New(o)
	n := clustertest.Start(t, cluster.Options{
		Memory:   s.Memory,
		Features: map[string]meta.FeatureRange{meta.FeatureBalsa: {Max: level}},
		Machine: func(t *meta.Topic, p int32) partition.StateMachine {
			if t.HasLedger() {
				return s.Machine(t, p)
			}
			return nil
		},
	})
	s.Start(n)
	t.Cleanup(func() {
		s.Stop()
		n.Kill()
		s.Close()
	})
	clustertest.WaitReady(t, n)
	return s
}

func Succeeds(t *testing.T, errs ...error) {
	t.Helper()
	testkit.Must(t, errors.Join(errs...))
}

func LeaderOf(t *testing.T, brokers []*Broker, key meta.PartitionKey) (leader *Broker) {
	t.Helper()
	testkit.Until(t, "the queue has a leader", func() bool {
		for _, b := range brokers {
			if l := b.LeadershipOf(key); l != nil && l.Active() {
				leader = b
				return true
			}
		}
		return false
	})
	return leader
}

func LeadershipNamed(t *testing.T, s *queue.Service, name string) (l *leader.Leadership) {
	t.Helper()
	testkit.Until(t, name+" is declared and led", func() bool {
		if topic := s.Node.Image().Queue("/", name); topic != nil {
			l = s.LeadershipOf(meta.PartitionKey{Topic: topic.ID})
		}
		return l != nil
	})
	return l
}

func KeyOf(s *queue.Service, name string) meta.PartitionKey {
	return meta.PartitionKey{Topic: s.Node.Image().Queue("/", name).ID}
}

// Configure changes a setting of a topic.
func Configure(t *testing.T, s *queue.Service, topic, name, value string) {
	t.Helper()
	err := s.Node.Admin.AlterConfigs(t.Context(), admin.ResourceTopic, topic, map[string]*string{name: &value}, false)
	if err != nil {
		t.Fatal(err)
	}
}

// SetForCluster changes a setting of all brokers, and waits until it applies.
func SetForCluster(t *testing.T, s *queue.Service, name, value string) {
	t.Helper()
	before := s.Node.Config()
	cmd := meta.SetBrokerConfigs{Node: -1, Set: map[string]*string{name: &value}}
	Succeeds(t, s.Node.Metadata.Change(t.Context(), cmd)...)
	testkit.Until(t, name+" applies", func() bool { return s.Node.Config() != before })
}

// NewQueue declares a queue with one replica on each broker.
func NewQueue(t testing.TB, b *Broker, name string) meta.PartitionKey {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), Hangs)
	defer cancel()
	if _, err := b.DeclareQueue(ctx, queue.Declare{VHost: "/", Name: name, Durable: true}); err != nil {
		t.Fatal(err)
	}
	return meta.PartitionKey{Topic: b.Node.Image().Queue("/", name).ID}
}

// LedQueue declares a queue on a single broker, waits until it has a leader, and returns its partition.
func LedQueue(t *testing.T, s *queue.Service, name string) meta.PartitionKey {
	t.Helper()
	DeclareWithDLQ(t, s, name, fieldtable.Table{})
	key := meta.PartitionKey{Topic: s.Node.Image().Queue("/", name).ID}
	LeaderOf(t, []*Broker{{Service: s}}, key)
	return key
}

func DeclareQueues(t testing.TB, s *queue.Service, names ...string) {
	t.Helper()
	for _, name := range names {
		if _, err := s.DeclareQueue(t.Context(), queue.Declare{VHost: "/", Name: name, Durable: true}); err != nil {
			t.Fatal(err)
		}
	}
}

func DeclareDurable(t *testing.T, s *queue.Service, name string, arguments fieldtable.Table) {
	t.Helper()
	if _, err := s.DeclareQueue(t.Context(), queue.Declare{VHost: "/", Name: name, Durable: true, Arguments: arguments}); err != nil {
		t.Fatal(err)
	}
}

// DeclareWithDLQ declares a queue whose dead-lettered messages go to the queue "dead".
func DeclareWithDLQ(t *testing.T, s *queue.Service, name string, arguments fieldtable.Table) {
	t.Helper()
	for _, d := range []queue.Declare{{Name: "dead"}, {Name: name, Arguments: arguments}} {
		d.VHost, d.Durable = "/", true
		if d.Name != "dead" && d.Arguments["x-dead-letter-exchange"] == nil {
			d.Arguments["x-dead-letter-exchange"], d.Arguments["x-dead-letter-routing-key"] = "", "dead"
		}
		if _, err := s.DeclareQueue(t.Context(), d); err != nil {
			t.Fatal(err)
		}
	}
}

var StreamType = fieldtable.Table{"x-queue-type": "stream"}

func BindAll(t *testing.T, s *queue.Service, exchange string, queues ...string) {
	t.Helper()
	for _, name := range queues {
		if err := s.Bind(t.Context(), queue.Binding{VHost: "/", Source: exchange, Target: name}, ""); err != nil {
			t.Fatal(err)
		}
	}
}
