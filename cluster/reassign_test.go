package cluster

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/balsa-broker/balsa/cluster/admin"
	"github.com/balsa-broker/balsa/cluster/controller"
	"github.com/balsa-broker/balsa/cluster/datadir"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/moves"
	"github.com/balsa-broker/balsa/cluster/testbed"
	"github.com/balsa-broker/balsa/cluster/timing"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/iolock"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/internal/vfs"
	"github.com/balsa-broker/balsa/internal/work"
	"github.com/balsa-broker/balsa/partition"
	"github.com/balsa-broker/balsa/protocol/record"
)

func replicaNodes(n *Node, topic *meta.Topic, part int32) []int32 {
	_, mp, _ := n.Image().Lookup(topic.ID, part)
	var nodes []int32
	for _, r := range mp.Replicas {
		nodes = append(nodes, r.Node)
	}
	return nodes
}

func reassign(t *testing.T, n *Node, r admin.Reassignment, factorMayChange bool) {
	t.Helper()
	accepted(t, func() error { return n.Admin.Reassign(ctxFor(t), factorMayChange, r)[0] })
}

// takeSteps lets each group that a broker leads take one step.
func takeSteps(t *testing.T, n *Node) {
	pool := work.NewPool(moves.ParallelSteps, timing.ChangeTimeout)
	n.reassigner.StartSteps(t.Context(), pool, n.replicas.Open())
	pool.Wait()
}

// reassigned waits until the partition is on exactly these brokers, every replica votes, and no move is in progress.
func reassigned(t *testing.T, nodes []*Node, topic *meta.Topic, part int32, want ...int32) {
	t.Helper()
	testkit.UntilOK(t, fmt.Sprint("the partition is on the brokers ", want), func() error {
		if !slices.ContainsFunc(nodes, func(n *Node) bool { return !seesReassigned(n, topic, part, want) }) {
			return nil
		}
		return errors.New(describeReplicas(nodes, topic, part))
	})
}

func seesReassigned(n *Node, topic *meta.Topic, part int32, want []int32) bool {
	_, mp, ok := n.Image().Lookup(topic.ID, part)
	if !ok || mp.Reassign != nil || len(mp.Removing) > 0 || !slices.Equal(replicaNodes(n, topic, part), want) {
		return false
	}
	p, has := n.Partition(topic.ID, part)
	return has == slices.Contains(want, n.self) && (!has || p.Err() == nil && len(p.Status().Voters) == len(want))
}

// describeReplicas returns what each broker knows about a partition, for the message of a failed test.
func describeReplicas(nodes []*Node, topic *meta.Topic, part int32) string {
	var b strings.Builder
	key := meta.PartitionKey{Topic: topic.ID, Partition: part}
	for _, n := range nodes {
		_, mp, _ := n.Image().Lookup(topic.ID, part)
		entry, _ := n.leaders.Get(key)
		fmt.Fprintf(&b, "\nbroker %d (ready: %v)\n\tmetadata %+v\n\tleader table %+v", n.self, n.Ready(), mp, entry)
		if r, ok := n.replicas.Find(key); ok {
			fmt.Fprintf(&b, "\n\treplica %+v", n.replicas.StateOf(r))
			if p := r.Partition(); p != nil {
				fmt.Fprintf(&b, "\n\tstatus %+v", p.Status())
			}
		}
	}
	return b.String()
}

// Five brokers; a partition moves, replica by replica, to others while records are written, its leader among those that go.
// Its records are all there afterwards, on each replica, and nothing is left on the brokers that it left.
func TestReassign(t *testing.T) { testbed.Simulate(t, testReassign) }

func testReassign(t *testing.T) {
	dirs := []string{t.TempDir(), t.TempDir(), t.TempDir(), t.TempDir(), t.TempDir()}
	nodes := startAll(t, dirs, 3)
	testkit.Until(t, "all are registered", func() bool { return len(nodes[0].Image().Brokers) == 5 })
	topic := placed(t, nodes[0], "t", 1, 2, 3)
	want := produce(t, nodes, topic, 0, 20)

	testkit.Until(t, "all know the topic", func() bool { return led(topic, nodes...) })
	refusedAs := func(code *kerr.Error, r admin.Reassignment, mayChange bool) {
		t.Helper()
		var e *meta.Error
		if err := nodes[3].Admin.Reassign(ctxFor(t), mayChange, r)[0]; !errors.As(err, &e) || e.Code != code.Code {
			t.Errorf("%+v: %v, want %v", r, err, code)
		}
	}
	refusedAs(kerr.NoReassignmentInProgress, admin.Reassignment{Topic: "t"}, true)
	refusedAs(kerr.UnknownTopicOrPartition, admin.Reassignment{Topic: "u", Nodes: []int32{1}}, true)
	refusedAs(kerr.UnknownTopicOrPartition, admin.Reassignment{Topic: "t", Partition: 1, Nodes: []int32{1}}, true)
	refusedAs(kerr.InvalidReplicaAssignment, admin.Reassignment{Topic: "t", Nodes: []int32{}}, true)
	refusedAs(kerr.InvalidReplicaAssignment, admin.Reassignment{Topic: "t", Nodes: []int32{1, 1, 2}}, true)
	refusedAs(kerr.InvalidReplicaAssignment, admin.Reassignment{Topic: "t", Nodes: []int32{1, 2, 9}}, true)
	refusedAs(kerr.InvalidReplicationFactor, admin.Reassignment{Topic: "t", Nodes: []int32{1, 2}}, false)

	setConfigs(t, nodes[0], "t", config.LeaderThrottledReplicas, "*")
	rates(t, nodes, 0, 0) // pause the move until it has been checked
	reassign(t, nodes[3], admin.Reassignment{Topic: "t", Nodes: []int32{4, 5, 2}}, false)
	_, mp, _ := nodes[3].Image().Lookup(topic.ID, 0)
	if mp.Reassign == nil || !slices.Equal(mp.AddingNodes(), []int32{4, 5}) || !slices.Equal(mp.RemovingNodes(), []int32{1, 3}) {
		t.Fatalf("%+v", mp)
	}
	rates(t, nodes, 1<<40, 1<<40)
	want = append(want, produce(t, nodes, topic, 0, 20)...)
	reassigned(t, nodes, topic, 0, 4, 5, 2)
	now := []*Node{nodes[3], nodes[4], nodes[1]}
	sameFrames(t, now, topic, 0)
	holds(t, now, topic, 0, want)

	// The preferred replica takes the leadership over when it is asked to.
	testkit.Until(t, "the preferred replica leads", func() bool {
		l, ok := nodes[0].Leader(topic.ID, 0)
		if !ok {
			return false
		}
		err := nodes[l.Node-1].balancer.ElectPreferred(ctxFor(t), topic, 0)
		var e *meta.Error
		return errors.As(err, &e) && e.Code == kerr.ElectionNotNeeded.Code && l.Node == 4
	})

	// Fewer replicas, and more again.
	reassign(t, nodes[0], admin.Reassignment{Topic: "t", Nodes: []int32{5}}, true)
	reassigned(t, nodes, topic, 0, 5)
	want = append(want, produce(t, nodes, topic, 0, 3)...)
	reassign(t, nodes[0], admin.Reassignment{Topic: "t", Nodes: []int32{1, 5, 3}}, true)
	reassigned(t, nodes, topic, 0, 1, 5, 3)
	sameFrames(t, []*Node{nodes[0], nodes[2], nodes[4]}, topic, 0)
	holds(t, nodes, topic, 0, want)
}

// The targets of a move die during it. The partition stays on its current brokers and keeps accepting records, and the
// reassignment can be cancelled.
func TestReassignToTheDead(t *testing.T) { testbed.Simulate(t, testReassignToTheDead) }

func testReassignToTheDead(t *testing.T) {
	dirs := []string{t.TempDir(), t.TempDir(), t.TempDir(), t.TempDir(), t.TempDir()}
	nodes := startAll(t, dirs, 3)
	testkit.Until(t, "all are registered", func() bool { return len(nodes[0].Image().Brokers) == 5 })
	topic := placed(t, nodes[0], "t", 1, 2, 3)
	want := produce(t, nodes, topic, 0, 3)
	setConfigs(t, nodes[0], "t", config.LeaderThrottledReplicas, "*")
	rates(t, nodes, 0, 0) // nothing has got there when they die
	reassign(t, nodes[0], admin.Reassignment{Topic: "t", Nodes: []int32{1, 4, 5}}, false)
	nodes[3].Kill()
	nodes[4].Kill()
	living := nodes[:3]
	testkit.Until(t, "they are known to be dead", func() bool { return !nodes[0].Alive(4) && !nodes[0].Alive(5) })
	want = append(want, produce(t, living, topic, 0, 3)...)
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
	defer cancel()
	<-ctx.Done() // time enough to take a replica out that should stay
	_, p := leaderOf(t, living, topic, 0)
	for _, r := range []int32{2, 3} {
		if !slices.ContainsFunc(p.Status().Voters, func(v partition.Replica) bool { return v.Node == r }) {
			t.Fatalf("broker %d was taken out of a partition that cannot do without it: %v", r, p.Status().Voters)
		}
	}
	reassign(t, nodes[0], admin.Reassignment{Topic: "t"}, false)
	reassigned(t, living, topic, 0, 1, 2, 3)
	want = append(want, produce(t, living, topic, 0, 3)...)
	holds(t, living, topic, 0, want)
}

// A replica moves from broker 3 to 4 while broker 2 is away. Then broker 1 dies and 2 comes back: 2 and 4 are a majority, though the
// log of 2 knows nothing of 4.
func TestElectionAfterAMoveInAbsence(t *testing.T) {
	testbed.Simulate(t, testElectionAfterAMoveInAbsence)
}

func testElectionAfterAMoveInAbsence(t *testing.T) {
	dirs := []string{t.TempDir(), t.TempDir(), t.TempDir(), t.TempDir()}
	nodes := startAll(t, dirs, 3)
	topic := placed(t, nodes[0], "t", 1, 2, 3)
	want := produce(t, nodes, topic, 0, 3)
	nodes[1].Kill()
	living := []*Node{nodes[0], nodes[2], nodes[3]}
	reassign(t, nodes[0], admin.Reassignment{Topic: "t", Nodes: []int32{1, 2, 4}}, false)
	reassigned(t, living, topic, 0, 1, 2, 4)
	want = append(want, produce(t, living, topic, 0, 3)...)
	nodes[0].Kill()
	_, g := nodes[2].Addresses()
	living = []*Node{testNode(t, 2, dirs[1], 3, g), nodes[2], nodes[3]}
	holds(t, living, topic, 0, want)
}

// A partition moves away from a broker, which deletes its replica. The broker restarts in isolation, with stored
// metadata from before the move. It must not recreate the replica, which would lead an empty log and vote without its
// earlier promises.
func TestMovedReplicaStaysGone(t *testing.T) { testbed.Simulate(t, testMovedReplicaStaysGone) }

func testMovedReplicaStaysGone(t *testing.T) {
	start := func(id int32, dir string, join ...string) *Node {
		return timedNode(t, id, dir, 2, timing.Settings{Controller: controller.Timing{SnapshotInterval: 20 * time.Millisecond, SnapshotThreshold: 100}}, join...)
	}
	dirs := []string{t.TempDir(), t.TempDir()}
	one := start(1, dirs[0])
	_, g := one.Addresses()
	two := start(2, dirs[1], g)
	nodes := []*Node{one, two}
	waitReady(t, nodes...)
	topic := placed(t, one, "t", 1)
	snapshotted(t, one)
	reassign(t, one, admin.Reassignment{Topic: "t", Nodes: []int32{2}}, false)
	reassigned(t, nodes, topic, 0, 2)
	testkit.Until(t, "its folder is gone", func() bool {
		e, err := os.ReadDir(filepath.Join(dirs[0], datadir.TopicsDir))
		return err == nil && len(e) == 0
	})
	one.Kill()
	two.Kill()
	one = start(1, dirs[0])
	testkit.Until(t, "the metadata of the disk is followed", one.replicas.Reconciled.Load)
	if got := replicaNodes(one, topic, 0); !slices.Equal(got, []int32{1}) {
		t.Fatalf("the metadata is not from before the move: %v", got)
	}
	for range 20 {
		if p, ok := one.Partition(topic.ID, 0); ok {
			t.Fatalf("a replica that was deleted is back: %+v", p.Status())
		}
		time.Sleep(20 * time.Millisecond)
	}
}

// A broker dies between two steps of a reassignment: while its replica is a learner, has caught up, or votes. The
// partition does not come to depend on that replica, although the leader has just seen it in sync.
func TestReassignStepsAfterADeath(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name     string
		from, to []int32
		voters   int
	}{
		{"learns", []int32{1}, []int32{1, 2, 3}, 1}, // the other new one would make two, of which neither may fail
		{"has caught up", []int32{1}, []int32{1, 3}, 1},
		{"votes", []int32{1, 2}, []int32{1, 3}, 3},
	} {
		testbed.SimulateCase(t, c.name, func(t *testing.T) {
			var nodes []*Node
			var join []string
			for id := range int32(3) {
				n := timedNode(t, id+1, t.TempDir(), 3, timing.Settings{MemberPause: time.Hour}, join...) // the test takes the steps
				_, g := n.Addresses()
				nodes, join = append(nodes, n), append(join, g)
			}
			waitReady(t, nodes...)
			one := nodes[0]
			topic := placed(t, one, "t", c.from...)
			produce(t, nodes, topic, 0, 3)
			testkit.Until(t, "the first broker leads", func() bool {
				l, ok := one.Leader(topic.ID, 0)
				if ok && l.Node == 2 {
					nodes[1].balancer.Rebalance(ctxFor(t), 1, func(int32) bool { return true })
				}
				return ok && l.Node == 1
			})
			r, _ := one.replicas.Find(meta.PartitionKey{Topic: topic.ID, Partition: 0})
			p := r.Partition()
			reassign(t, one, admin.Reassignment{Topic: "t", Nodes: c.to}, true)
			testkit.Until(t, "it dies", func() bool {
				_, mp, _ := one.Image().Lookup(topic.ID, 0)
				added, s := replicaOn(mp, 3), p.Status()
				learns := slices.Contains(s.Learners, added)
				switch c.name {
				case "learns":
					if learns {
						return true
					}
				case "has caught up":
					if learns { // without a further step, or it would vote
						return moves.CaughtUp(r, p, added)
					}
				case "votes":
					if slices.Contains(s.InSync, added) && len(mp.AddingNodes()) == 0 {
						return true
					}
				}
				takeSteps(t, one)
				return false
			})
			nodes[2].Kill()
			if c.name == "learns" {
				testkit.Until(t, "the other one has caught up", func() bool {
					_, mp, _ := one.Image().Lookup(topic.ID, 0)
					return moves.CaughtUp(r, p, replicaOn(mp, 2))
				})
			}
			for range 3 {
				takeSteps(t, one)
			}
			if s := p.Status(); len(s.Voters) != c.voters { // that it serves is seen below: a lease may have ended
				t.Fatalf("%+v", s)
			}
			produce(t, nodes[:2], topic, 0, 3)
		})
	}
}

// The only new replica of a partition is lost before it votes. It is rebuilt from the replica that it replaces.
func TestReassignOfOneAndALostReplica(t *testing.T) {
	testbed.Simulate(t, testReassignOfOneAndALostReplica)
}

func testReassignOfOneAndALostReplica(t *testing.T) {
	one := timedNode(t, 1, t.TempDir(), 2, timing.Settings{MemberPause: time.Hour}) // the test takes the steps
	_, g := one.Addresses()
	dir := t.TempDir()
	two := timedNode(t, 2, dir, 2, timing.Settings{}, g)
	nodes := []*Node{one, two}
	waitReady(t, nodes...)
	topic := placed(t, one, "t", 1)
	want := produce(t, nodes, topic, 0, 3)
	reassign(t, one, admin.Reassignment{Topic: "t", Nodes: []int32{2}}, false)
	testkit.Until(t, "the new replica has the log", func() bool {
		p, ok := two.Partition(topic.ID, 0)
		if ok && p.HighWatermark() == 3 {
			return true
		}
		if _, q := leaderOf(t, nodes, topic, 0); len(q.Status().Learners) == 0 {
			takeSteps(t, one)
		}
		return false
	})
	_, mp, _ := one.Image().Lookup(topic.ID, 0)
	two.Kill()
	for _, f := range replicaFiles(t, dir, mp.Replicas[0].ID, "") {
		if err := os.RemoveAll(f); err != nil {
			t.Fatal(err)
		}
	}
	nodes[1] = timedNode(t, 2, dir, 2, timing.Settings{}, g)
	testkit.Until(t, "it has moved", func() bool {
		takeSteps(t, one)
		_, mp, _ := one.Image().Lookup(topic.ID, 0)
		return mp.Reassign == nil
	})
	holds(t, nodes, topic, 0, want)
}

// A broker starts with its disk unmounted, and then again with the disk. Partitions whose only log is there resume with
// all their data.
func TestDiskComesBack(t *testing.T) { awakeAndAsleep(t, testDiskComesBack) }

func testDiskComesBack(t *testing.T, state sleepState) {
	nodes, dirs := testCluster(t)
	topic := placed(t, nodes[0], "t", 3)
	want := produce(t, nodes, topic, 0, 5)
	state.enter(t, nodes, topic)
	_, g := nodes[0].Addresses()
	for _, dir := range []string{t.TempDir(), dirs[2]} {
		nodes[2].Kill()
		testkit.Until(t, "fenced", func() bool { return !nodes[0].Image().Unfenced(3) })
		nodes[2] = testNode(t, 3, dir, 0, g)
		waitReady(t, nodes...)
	}
	testkit.Until(t, "it is led", func() bool { return led(topic, nodes...) })
	holds(t, nodes, topic, 0, want)
	testkit.Until(t, "nothing is left of the other disk", func() bool {
		_, mp, _ := nodes[0].Image().Lookup(topic.ID, 0)
		return len(mp.Removing) == 0
	})
}

// The only log of a partition is lost with its disk or its broker, and an operator restarts the partition empty. While
// a broker that is down may have the log, the operator must name the broker that has none.
func TestOnlyLogIsLost(t *testing.T) { awakeAndAsleep(t, testOnlyLogIsLost) }

func testOnlyLogIsLost(t *testing.T, state sleepState) {
	nodes, _ := testCluster(t)
	disk, down := placed(t, nodes[0], "disk", 3), placed(t, nodes[0], "down", 2)
	produce(t, nodes, disk, 0, 5)
	produce(t, nodes, down, 0, 5)
	state.enter(t, nodes, disk, down)
	_, g := nodes[0].Addresses()
	nodes[2].Kill()
	testkit.Until(t, "fenced", func() bool { return !nodes[0].Image().Unfenced(3) })
	nodes[2] = testNode(t, 3, t.TempDir(), 0, g)
	waitReady(t, nodes...)
	testkit.Until(t, "nobody leads what was only there", func() bool { _, led := nodes[0].Leader(disk.ID, 0); return !led })
	testkit.Until(t, "three vote", func() bool { return controllerVoters(nodes[0]) == 3 })
	nodes[1].Kill()
	left := []*Node{nodes[0], nodes[2]}
	testkit.Until(t, "broker 2 is missed", func() bool { return !nodes[0].Alive(2) })
	reassign(t, nodes[0], admin.Reassignment{Topic: "down", Nodes: []int32{3}}, true)
	recovered := func(topic *meta.Topic, node int32) {
		t.Helper()
		testkit.Until(t, "an operator's word", func() bool {
			plan, err := nodes[0].Recovery.RecoverPartition(ctxFor(t), topic.Name, 0, node, false)
			return err == nil && plan.Refused == "" && plan.Choice == 3 && !plan.Chosen && plan.Loss.AtMost == "all records" && plan.Loss.Unheard == 1
		})
		testkit.Until(t, "it is taken", func() bool { // a busy broker's answer may come too late
			plan, err := nodes[0].Recovery.RecoverPartition(ctxFor(t), topic.Name, 0, node, true)
			return err == nil && plan.Chosen
		})
		want := produce(t, left, topic, 0, 3)
		holds(t, left, topic, 0, want)
	}
	recovered(disk, -1)
	testkit.Until(t, "broker 3 has a replica", func() (ok bool) {
		if state == whileAsleep { // a new replica stays closed while its group sleeps
			_, ok = nodes[2].replicas.Find(meta.PartitionKey{Topic: down.ID})
		} else {
			_, ok = nodes[2].Partition(down.ID, 0)
		}
		return ok
	})
	testkit.Until(t, "a broker has to be named", func() bool {
		plans, err := nodes[0].Recovery.RecoverPartitions(ctxFor(t), "down", true)
		if err != nil || len(plans) != 1 || plans[0].Chosen {
			t.Fatalf("%+v, %v", plans, err)
		}
		return strings.Contains(plans[0].Refused, "broker 2")
	})
	recovered(down, 3)
	testkit.Until(t, "it has moved", func() bool {
		_, mp, _ := nodes[0].Image().Lookup(down.ID, 0)
		return mp.Reassign == nil && len(mp.Removing) == 0
	})
}

// hungFS holds every sync of a partition's files while its gate is shut: the disk hangs while the process keeps running.
type hungFS struct {
	vfs.FS
	gate *iolock.Mutex
}

type hungFile struct {
	vfs.File
	gate *iolock.Mutex
}

func (f hungFS) OpenFile(name string, flag int, perm os.FileMode) (vfs.File, error) {
	file, err := f.FS.OpenFile(name, flag, perm)
	if err != nil {
		return nil, err
	}
	return hungFile{file, f.gate}, nil
}

func (f hungFile) Sync() error {
	f.gate.Lock()
	defer f.gate.Unlock()
	return f.File.Sync()
}

// hungCluster is a cluster of three, the first with some time settings of its own. The disk of broker 2 hangs while gate is held.
func hungCluster(t *testing.T, timing timing.Settings) (nodes []*Node, gate *iolock.Mutex) {
	t.Helper()
	gate = new(iolock.Mutex)
	one := timedNode(t, 1, t.TempDir(), 1, timing)
	waitReady(t, one)
	_, at := one.Addresses()
	two := startNode(t, Options{
		NodeID: 2, DataDir: t.TempDir(), Join: []string{at},
		FS: hungFS{vfs.OS(), gate},
	})
	nodes = []*Node{one, two, testNode(t, 3, t.TempDir(), 0, at)}
	waitReady(t, nodes...)
	return nodes, gate
}

// A leader whose disk hangs answers every ping, and can store nothing: another one takes over.
func TestHungLeaderIsReplaced(t *testing.T) { testbed.Simulate(t, testHungLeaderIsReplaced) }

func testHungLeaderIsReplaced(t *testing.T) {
	nodes, gate := hungCluster(t, timing.Settings{})
	one := nodes[0]
	topic := placed(t, one, "t", 2, 1, 3)
	testkit.Until(t, "broker 2 leads", func() bool { // at once, unless it was late
		for _, n := range nodes {
			n.balancer.Rebalance(ctxFor(t), 1, func(int32) bool { return true })
		}
		l, _ := one.Leader(topic.ID, 0)
		return l.Node == 2
	})
	p, _ := nodes[1].Partition(topic.ID, 0)
	gate.Lock()
	defer gate.Unlock()
	b := record.Builder{}
	b.Add(1000, nil, []byte("x"))
	p.Append(b.Build(), -1, time.Minute)
	testkit.Until(t, "another broker leads", func() bool { l, ok := one.Leader(topic.ID, 0); return ok && l.Node != 2 })
	testkit.Until(t, "it sends its readers there", func() bool {
		_, err := p.Read(partition.ReadRequest{Offset: p.HighWatermark(), CurrentEpoch: -1, LastFetchedEpoch: -1, MaxBytes: 100})
		return errors.Is(err, partition.ErrNotLeader)
	})
}

// A broker's disk hangs, and a partition that needs it for a majority is to move: that change is not answered. Another partition of the
// same leader moves all the same.
func TestOneHungChangeHoldsNobodyUp(t *testing.T) {
	testbed.Simulate(t, testOneHungChangeHoldsNobodyUp)
}

func testOneHungChangeHoldsNobodyUp(t *testing.T) {
	nodes, gate := hungCluster(t, timing.Settings{})
	one := nodes[0]
	stuck, moves := placed(t, one, "hangs", 1, 2), placed(t, one, "moves", 1)
	testkit.Until(t, "broker 1 leads both", func() bool {
		l, _ := one.Leader(stuck.ID, 0)
		m, _ := one.Leader(moves.ID, 0)
		return l.Node == 1 && m.Node == 1
	})
	produceOne(t, nodes, stuck, 0, "wakes it")
	gate.Lock()
	defer gate.Unlock()
	reassign(t, one, admin.Reassignment{Topic: "hangs", Nodes: []int32{1, 3}}, true)
	_, r := leaderOf(t, nodes, stuck, 0)
	testkit.Until(t, "the change has begun", func() bool { return len(r.Status().Learners) > 0 })
	reassign(t, one, admin.Reassignment{Topic: "moves", Nodes: []int32{3}}, true)
	reassigned(t, []*Node{nodes[0], nodes[2]}, moves, 0, 3)
}

// A partition cannot commit what retention logs, since the disk of its other replica hangs. Another one's old records go all the same.
func TestOneHungRetentionHoldsNobodyUp(t *testing.T) {
	testbed.Simulate(t, testOneHungRetentionHoldsNobodyUp)
}

func testOneHungRetentionHoldsNobodyUp(t *testing.T) {
	nodes, gate := hungCluster(t, timing.Settings{Retention: 50 * time.Millisecond})
	one := nodes[0]
	kept := func(name string, on ...int32) *meta.Topic { // from the first moment on
		return createTopic(t, one, admin.TopicSpec{
			Name: name, Partitions: -1, ReplicationFactor: -1, Assignment: map[int32][]int32{0: on}, Configs: map[string]string{"retention.ms": "-1"},
		})
	}
	stuck, other := kept("hangs", 1, 2), kept("goes-on", 1)
	testkit.Until(t, "broker 1 leads both", func() bool {
		l, _ := one.Leader(stuck.ID, 0)
		m, _ := one.Leader(other.ID, 0)
		return l.Node == 1 && m.Node == 1
	})
	produceOne(t, nodes, stuck, 0, "x")
	produceOne(t, nodes, other, 0, "x")
	_, p := leaderOf(t, nodes, stuck, 0)
	_, q := leaderOf(t, nodes, other, 0)
	testkit.Until(t, "nothing is under way", func() bool { return p.Summary().Uncommitted == 0 })
	gate.Lock()
	defer gate.Unlock()
	setConfigs(t, one, "hangs", "retention.ms", "1")
	testkit.Until(t, "retention has logged its command", func() bool { return p.Summary().Uncommitted > 0 })
	since := time.Now()
	setConfigs(t, one, "goes-on", "retention.ms", "1")
	testkit.Until(t, "the other one's records go", func() bool { return q.LogStart() == 1 })
	if d := time.Since(since); d > 20*time.Second { // the command is given up after a minute
		t.Errorf("it took %v", d)
	}
}
