package cluster

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"slices"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/cluster/admin"
	"github.com/balsa-broker/balsa/cluster/datadir"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/testbed"
	"github.com/balsa-broker/balsa/cluster/timing"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/internal/testkit/loopback"
)

// testCluster forms a cluster of three.
func testCluster(t *testing.T) ([]*Node, []string) {
	t.Helper()
	dirs := []string{t.TempDir(), t.TempDir(), t.TempDir()}
	return startAll(t, dirs, 3), dirs
}

func startAll(t *testing.T, dirs []string, expect int) []*Node {
	t.Helper()
	nodes := make([]*Node, len(dirs))
	var join []string
	for i, dir := range dirs {
		nodes[i] = testNode(t, int32(i+1), dir, expect, join...)
		_, g := nodes[i].Addresses()
		join = append(join, g)
	}
	waitReady(t, nodes...)
	return nodes
}

func controllerVoters(n *Node) (voters int) {
	for _, m := range n.ctl.Members() {
		if m.Voter {
			voters++
		}
	}
	return voters
}

func waitReady(t *testing.T, nodes ...*Node) {
	t.Helper()
	defer func() {
		if t.Failed() {
			for _, n := range nodes {
				t.Logf("%+v: %v", n.Status(), n.Ready())
			}
		}
	}()
	for _, n := range nodes {
		testkit.Until(t, fmt.Sprintf("broker %d ready", n.self), func() bool { return n.Ready() == nil })
	}
	for _, n := range nodes {
		for _, o := range nodes {
			testkit.Until(t, "all know all", func() bool { return n.Image().Unfenced(o.self) && n.Broker(o.self).Works() })
		}
	}
}

func ctxFor(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(context.Background(), testkit.Timeout)
	t.Cleanup(cancel)
	return ctx
}

func create(t *testing.T, n *Node, name string, partitions int32, factor int16) *meta.Topic {
	t.Helper()
	return createTopic(t, n, admin.TopicSpec{Name: name, Partitions: partitions, ReplicationFactor: factor})
}

func createTopic(t *testing.T, n *Node, spec admin.TopicSpec) (topic *meta.Topic) {
	t.Helper()
	accepted(t, func() error {
		topics, errs := n.Admin.CreateTopics(ctxFor(t), []admin.TopicSpec{spec}, false)
		topic = topics[0]
		return errs[0]
	})
	return topic
}

// accepted retries a request that brokers reject while a required broker is briefly silent, as on a busy machine.
func accepted(t *testing.T, request func() error) {
	t.Helper()
	testkit.Until(t, "accepted", func() bool {
		err := request()
		if errors.Is(err, meta.ErrInvalidFactor) || errors.Is(err, meta.ErrInvalidAssignment) {
			return false
		}
		if err != nil {
			t.Fatal(err)
		}
		return true
	})
}

// led reports whether each of the nodes knows a live leader for every partition of a topic.
func led(topic *meta.Topic, nodes ...*Node) bool {
	for _, n := range nodes {
		for _, p := range topic.Partitions {
			if _, ok := n.Leader(topic.ID, p.ID); !ok || n.Image().TopicByID(topic.ID) == nil {
				return false
			}
		}
	}
	return true
}

func TestSingleBroker(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	n := testNode(t, 1, dir, 1)
	waitReady(t, n)
	if n.Controller() != 1 || n.ClusterID() == "" {
		t.Fatalf("controller %d, cluster %q", n.Controller(), n.ClusterID())
	}
	topic := create(t, n, "one", 3, -1)
	if len(topic.Partitions) != 3 || len(topic.Partitions[0].Replicas) != 1 {
		t.Fatalf("%+v", topic)
	}
	if _, errs := n.Admin.CreateTopics(ctxFor(t),
		[]admin.TopicSpec{{
			Name:       "one",
			Partitions: 1, ReplicationFactor: 1,
		}}, false); !errors.Is(errs[0], meta.ErrTopicExists) {
		t.Fatal(errs)
	}
	if _, err := tryStart(t, Options{NodeID: 1, DataDir: dir}); !errors.Is(err, datadir.ErrLocked) {
		t.Fatalf("second broker on the folder: %v", err)
	}
	first, count, err := n.Admin.ProducerIDs(ctxFor(t))
	if err != nil || count <= 0 {
		t.Fatal(first, count, err)
	}
	id := n.ClusterID()
	if err := n.Close(ctxFor(t)); err != nil {
		t.Fatal(err)
	}
	n = testNode(t, 1, dir, 1)
	waitReady(t, n)
	testkit.Until(t, "led again", func() bool { return led(topic, n) })
	if n.ClusterID() != id {
		t.Fatalf("cluster %q became %q", id, n.ClusterID())
	}
	if errs := n.Admin.DeleteTopics(ctxFor(t), []meta.TopicID{topic.ID}); errs[0] != nil {
		t.Fatal(errs)
	}
	testkit.Until(t, "the folders go", func() bool {
		e, err := os.ReadDir(dir + "/" + datadir.TopicsDir)
		return err == nil && len(e) == 0
	})
}

func TestThreeBrokersFailOver(t *testing.T) { testbed.Simulate(t, testThreeBrokersFailOver) }

func testThreeBrokersFailOver(t *testing.T) {
	nodes, _ := testCluster(t)
	topic := create(t, nodes[1], "orders", 12, 3)
	for i := 0; !led(topic, nodes...); i++ { // a broker that does not answer for two seconds is not waited for
		if i == 5 {
			t.Fatal("not all brokers know all leaders though CreateTopics returned")
		}
		topic = create(t, nodes[1], fmt.Sprint("orders", i), 12, 3)
	}
	leads := make(map[int32]int)
	for p := range topic.Partitions {
		l, _ := nodes[0].Leader(topic.ID, int32(p))
		leads[l.Node]++
	}
	t.Logf("leaders: %v", leads)
	for _, n := range nodes {
		testkit.Until(t, "in sync", func() bool { return len(n.InSync(topic.ID, 0)) == 3 })
	}
	start := time.Now()
	nodes[2].Kill()
	testkit.Until(t, "the dead broker's partitions are led", func() bool {
		return !nodes[0].Alive(3) && !nodes[1].Alive(3) && led(topic, nodes[:2]...)
	})
	for p := range topic.Partitions { // the stand-ins are chosen a moment after a broker counts as down
		testkit.Until(t, fmt.Sprint("another broker leads partition ", p), func() bool {
			l, ok := nodes[0].Leader(topic.ID, int32(p))
			return ok && l.Node != 3
		})
	}
	t.Logf("all led again after %v", time.Since(start))
	testkit.Until(t, "the dead broker is fenced", func() bool { return !nodes[0].Image().Unfenced(3) })
	testkit.Until(t, "a controller", func() bool { return nodes[0].Controller() != 3 && nodes[0].Controller() > 0 })
}

func TestAllAddressesNew(t *testing.T) {
	t.Parallel()
	nodes, dirs := testCluster(t)
	topic := create(t, nodes[0], "orders", 4, 3)
	id := nodes[0].ClusterID()
	for _, n := range nodes {
		n.Kill()
	}
	nodes = startAll(t, dirs, 0)
	testkit.Until(t, "led again", func() bool { return led(topic, nodes...) })
	if nodes[0].ClusterID() != id {
		t.Fatal("another cluster")
	}
}

func TestBrokerJoinsLater(t *testing.T) { testbed.Simulate(t, testBrokerJoinsLater) }

func testBrokerJoinsLater(t *testing.T) {
	nodes, _ := testCluster(t)
	_, g := nodes[0].Addresses()
	four := testNode(t, 4, t.TempDir(), 0, g)
	waitReady(t, four)
	testkit.Until(t, "all unfenced as seen by the first", func() bool { return nodes[0].Image().Unfenced(4) && nodes[0].Alive(4) })
	topic := create(t, nodes[0], "wide", 8, 3)
	testkit.Until(t, "a replica on the broker that joined", func() bool {
		return slices.ContainsFunc(topic.Partitions, func(p meta.Partition) bool { _, ok := four.Partition(topic.ID, p.ID); return ok })
	})
}

func TestForeignBrokersAreRefused(t *testing.T) {
	testbed.Simulate(t, testForeignBrokersAreRefused)
}

func testForeignBrokersAreRefused(t *testing.T) {
	a := testNode(t, 1, t.TempDir(), 1)
	waitReady(t, a)
	_, g := a.Addresses()
	b := testNode(t, 2, t.TempDir(), 1)
	waitReady(t, b)
	dir := b.opt.DataDir
	b.Kill()
	b = testNode(t, 2, dir, 0, g) // of another cluster
	testkit.Until(t, "refused", func() bool {
		return errors.Is(b.peers.Gossip().RefusedLately(), datadir.ErrWrongCluster)
	})
	if a.Alive(2) {
		t.Fatal("a broker of another cluster is alive here")
	}
	twin := testNode(t, 1, t.TempDir(), 0, g)
	testkit.Until(t, "second node 1 is refused", func() bool { return twin.peers.Gossip().RefusedLately() != nil })
	if twin.Ready() == nil {
		t.Fatal("ready")
	}
}

// A broker that comes back with an empty disk is another disk: its replicas are rebuilt under new ids from the others.
func TestWipedBrokerIsRebuilt(t *testing.T) { testbed.Simulate(t, testWipedBrokerIsRebuilt) }

func testWipedBrokerIsRebuilt(t *testing.T) {
	nodes, _ := testCluster(t)
	topic := create(t, nodes[0], "orders", 3, 3)
	nodes[2].Kill()
	testkit.Until(t, "fenced", func() bool { return !nodes[0].Image().Unfenced(3) })
	_, g := nodes[0].Addresses()
	wiped := testNode(t, 3, t.TempDir(), 0, g)
	waitReady(t, wiped)
	testkit.Until(t, "every replica votes again", func() bool {
		for p := range topic.Partitions {
			l, ok := nodes[0].Leader(topic.ID, int32(p))
			if !ok {
				return false
			}
			pt, ok := nodes[l.Node-1].Partition(topic.ID, int32(p))
			if l.Node == 3 {
				pt, ok = wiped.Partition(topic.ID, int32(p))
			}
			if !ok || len(pt.Status().Voters) != 3 {
				return false
			}
			if _, mp, ok := nodes[0].Image().Lookup(topic.ID, int32(p)); !ok || len(mp.Removing) > 0 {
				return false
			}
			if _, ok := wiped.Partition(topic.ID, int32(p)); !ok {
				return false
			}
		}
		return true
	})
}

func TestGracefulCloseHandsOver(t *testing.T) { testbed.Simulate(t, testGracefulCloseHandsOver) }

func testGracefulCloseHandsOver(t *testing.T) {
	nodes, _ := testCluster(t)
	topic := create(t, nodes[0], "orders", 6, 3)
	if err := nodes[0].Close(ctxFor(t)); err != nil {
		t.Fatal(err)
	}
	testkit.Until(t, "led by the others", func() bool { return led(topic, nodes[1:]...) })
}

func TestManyPartitions(t *testing.T) { testbed.Simulate(t, testManyPartitions) }

func testManyPartitions(t *testing.T) {
	if testing.Short() {
		t.Skip("hundreds of partitions")
	}
	nodes, _ := testCluster(t)
	start := time.Now()
	topic := create(t, nodes[0], "many", manyPartitions(), 3)
	t.Logf("%d partitions with three replicas led after %v", len(topic.Partitions), time.Since(start))
	start = time.Now()
	nodes[0].Kill()
	testkit.Until(t, "led", func() bool { return led(topic, nodes[1:]...) })
	t.Logf("all led again after %v", time.Since(start))
}

func manyPartitions() int32 {
	if n, err := strconv.Atoi(os.Getenv("BALSA_TEST_PARTITIONS")); err == nil {
		return int32(n)
	}
	return 200 // the thousand of the promise is measured by `make benchmarks-all`
}

// A broker that would found a cluster of one joins the one that it is pointed at (safety rule 3).
func TestJoiningComesBeforeFounding(t *testing.T) {
	t.Parallel()
	first := timedNode(t, 1, t.TempDir(), 1, timing.Settings{})
	waitReady(t, first)
	_, gossip := first.Addresses()
	second := timedNode(t, 2, t.TempDir(), 1, timing.Settings{}, "127.0.0.1:1", gossip)
	testkit.Until(t, "both are in one cluster", func() bool {
		if id := second.ClusterID(); id != "" && id != first.ClusterID() {
			t.Fatalf("broker 2 founded cluster %s beside %s", id, first.ClusterID())
		}
		return first.Image().Brokers[2] != nil
	})
}

// The one that it is pointed at cannot be reached yet, as at the start of a machine whose network comes up later: it is waited for.
func TestJoiningWaitsForAnAnswer(t *testing.T) {
	t.Parallel()
	way, err := net.Listen("tcp", loopback.Any(t)) // to the first broker's gossip, once there is one
	if err != nil {
		t.Fatal(err)
	}
	defer way.Close()
	var gossip atomic.Pointer[string]
	var refused atomic.Int32
	go func() {
		for {
			in, err := way.Accept()
			if err != nil {
				return
			}
			var out net.Conn
			if to := gossip.Load(); to != nil {
				out, err = net.Dial("tcp", *to)
			}
			if out == nil || err != nil {
				refused.Add(1)
				_ = in.Close()
				continue
			}
			for _, c := range [][2]net.Conn{{in, out}, {out, in}} {
				go func() {
					_, _ = io.Copy(c[0], c[1])
					_ = c[0].Close()
				}()
			}
		}
	}()
	second := timedNode(t, 2, t.TempDir(), 1, timing.Settings{}, way.Addr().String())
	testkit.Until(t, "it has tried again", func() bool { return refused.Load() > 1 })
	if second.ctl.HasState() {
		t.Fatalf("broker 2 founded cluster %q before anybody answered", second.ClusterID())
	}
	first := timedNode(t, 1, t.TempDir(), 1, timing.Settings{})
	waitReady(t, first)
	_, addr := first.Addresses()
	gossip.Store(&addr)
	testkit.Until(t, "both are in one cluster", func() bool { return first.Image().Brokers[2] != nil && second.ClusterID() == first.ClusterID() })
}
