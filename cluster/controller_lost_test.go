package cluster

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/balsa-broker/balsa/cluster/admin"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/controller"
	"github.com/balsa-broker/balsa/cluster/datadir"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/testbed"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/internal/vfs"
)

var errCrash = errors.New("crash")

// recoverCrashing runs datadir.Recover, killed before each of its steps in turn, until one attempt ends. In between the broker does
// not start.
func recoverCrashing(t *testing.T, id int32, o datadir.RecoverOptions) *datadir.Recovery {
	t.Helper()
	o.Accept, o.Logger = true, testbed.Logger(t, id)
	for kill := 1; ; kill++ {
		steps := 0
		o.BeforeStep = func() error {
			if steps++; steps == kill {
				return errCrash
			}
			return nil
		}
		plan, err := datadir.Recover(o)
		if err == nil {
			if !plan.Done || kill < 4 {
				t.Fatalf("done after %d steps: %+v", steps, plan)
			}
			return plan
		}
		if !errors.Is(err, errCrash) {
			t.Fatalf("killed before step %d: %v", kill, err)
		}
		if now, err := datadir.Read(vfs.OS(), o.DataDir); err != nil {
			t.Fatal(err)
		} else if now.Format == datadir.FormatVersion {
			continue // nothing has been changed yet
		}
		_, err = tryStart(t, Options{NodeID: id, DataDir: o.DataDir})
		if !errors.Is(err, datadir.ErrFormat) || !strings.Contains(err.Error(), "interrupted") {
			t.Fatalf("started on half a recovery, killed before step %d: %v", kill, err)
		}
		other := o
		if other.Join = ""; o.Join == "" {
			other.Join = "x"
		}
		if _, err := datadir.Recover(other); !errors.Is(err, datadir.ErrRecovery) || !strings.Contains(err.Error(), "interrupted") {
			t.Fatalf("finished otherwise than it was begun: %v", err)
		}
	}
}

// Three of five brokers are lost permanently, including all controller voters but one. The cluster is recovered from
// one survivor, the other joins it with all its data, and new brokers replace the lost ones. When the lost brokers
// return together, they are a different cluster.
func TestControllerGoesOnWithoutItsMajority(t *testing.T) {
	testbed.Simulate(t, testControllerGoesOnWithoutItsMajority)
}

func testControllerGoesOnWithoutItsMajority(t *testing.T) {
	dirs := []string{t.TempDir(), t.TempDir(), t.TempDir(), t.TempDir(), t.TempDir()}
	nodes := startAll(t, dirs, 5)
	create(t, nodes[0], "spread", 2, 3)
	survives := placed(t, nodes[0], "survives", 4, 5, 1) // a majority of its replicas
	alone := placed(t, nodes[0], "alone", 5)             // not on the recovering broker
	falls := placed(t, nodes[0], "falls", 4, 1, 2)
	early := placed(t, nodes[0], "early", 4, 5, 3) // recovered before the other survivor joins
	want := make(map[*meta.Topic][]string)
	for _, topic := range []*meta.Topic{survives, alone, falls, early} {
		want[topic] = produce(t, nodes, topic, 0, 2)
	}
	sameFrames(t, []*Node{nodes[3], nodes[0], nodes[1]}, falls, 0)
	sameFrames(t, []*Node{nodes[3], nodes[4], nodes[2]}, early, 0)
	testkit.Until(t, "all know all topics", func() bool { return nodes[3].Image().TopicCount() == 5 && nodes[4].Image().TopicCount() == 5 })
	old := nodes[0].ClusterID()
	if _, err := datadir.Recover(datadir.RecoverOptions{DataDir: dirs[3]}); !errors.Is(err, datadir.ErrLocked) {
		t.Fatalf("while the broker runs: %v", err)
	}
	nodes[4].Kill() // the other survivor ends first, so that broker 4 has most
	testkit.Until(t, "broker 4 knows that broker 5 is gone", func() bool { return nodes[3].Image().Brokers[5].Fenced })
	for _, n := range nodes[:4] {
		n.Kill()
	}

	plan, err := datadir.Recover(datadir.RecoverOptions{DataDir: dirs[3]})
	if err != nil || plan.Done || plan.ClusterID != old || plan.LastIndex == 0 || plan.LastTerm == 0 || len(plan.Voters) != 3 || plan.Topics != 5 || plan.Brokers != 5 {
		t.Fatalf("%+v %v", plan, err)
	}
	if id, err := datadir.Read(vfs.OS(), dirs[3]); err != nil || id.Format != datadir.FormatVersion || id.ClusterID != old {
		t.Fatalf("the plan changed the disk: %+v %v", id, err)
	}
	done := recoverCrashing(t, 4, datadir.RecoverOptions{DataDir: dirs[3]})
	if term, index, ok := controller.RecoveredFrom(done.Next, old); !ok || term != plan.LastTerm || index != plan.LastIndex || done.ClusterID != old {
		t.Fatalf("%+v", done)
	}
	if _, err := datadir.Recover(datadir.RecoverOptions{DataDir: dirs[3], Accept: true}); !errors.Is(err, datadir.ErrRecovery) {
		t.Fatalf("recovered again: %v", err)
	}
	wrong := done.Next[:21] + "x"
	if _, err := datadir.Recover(datadir.RecoverOptions{DataDir: dirs[4], Join: wrong, Accept: true}); !errors.Is(err, datadir.ErrRecovery) {
		t.Fatalf("joins a cluster that does not follow from its own: %v", err)
	}

	four := testNode(t, 4, dirs[3], 0)
	testkit.Until(t, "the survivor is the controller", four.ctl.IsLeader)
	waitReady(t, four)
	if four.ClusterID() != done.Next || four.Image().ClusterID != done.Next || four.Image().TopicCount() != 5 {
		t.Fatalf("cluster %s, %d topics", four.ClusterID(), four.Image().TopicCount())
	}
	_, at := four.Addresses()
	testkit.Until(t, "an operator's word", func() bool {
		plan, err := four.Recovery.RecoverPartition(ctxFor(t), "early", 0, -1, true)
		return err == nil && plan.Chosen
	})

	// The other survivor as it is: it is kept out, and says what to do.
	five := testNode(t, 5, dirs[4], 0, at)
	testkit.Until(t, "it says how it is taken in", func() bool {
		err := five.Ready()
		return err != nil && strings.Contains(err.Error(), "--join "+done.Next)
	})
	five.Kill()
	recoverCrashing(t, 5, datadir.RecoverOptions{DataDir: dirs[4], Join: done.Next})
	five = testNode(t, 5, dirs[4], 0, at)
	waitReady(t, four, five)
	left := []*Node{four, five}
	check := func(nodes []*Node, topic *meta.Topic) {
		t.Helper()
		holds(t, nodes, topic, 0, want[topic])
	}
	check(left, survives)
	check(left, alone)

	// The lost ones come back with their disks: a majority of the old group, and a cluster of its own.
	var ghosts []*Node
	join := []string{at}
	for i := range 3 {
		g := testNode(t, int32(i+1), dirs[i], 0, join...)
		ghosts = append(ghosts, g)
		_, a := g.Addresses()
		join = append(join, a)
	}
	waitReady(t, ghosts...)
	create(t, ghosts[0], "ghostly", 1, 3)
	if ghosts[0].ClusterID() != old || four.Image().Topic("ghostly") != nil || four.Alive(1) || ghosts[0].Alive(4) {
		t.Fatal("the lost majority and the cluster that went on are not apart")
	}
	for _, g := range ghosts {
		g.Kill()
	}
	if _, err := datadir.Recover(datadir.RecoverOptions{DataDir: dirs[0], Join: done.Next, Accept: true}); !errors.Is(err, datadir.ErrRecovery) || !strings.Contains(err.Error(), "has run") {
		t.Fatalf("a disk on which the old cluster went on joins: %v", err)
	}

	// Partitions without a majority, by one word.
	var plans []*api.RecoveryPlan
	testkit.Until(t, "what is led is not to be recovered", func() bool {
		plans, err = four.Recovery.RecoverPartitions(ctxFor(t), "", false)
		return err == nil && !slices.ContainsFunc(plans, func(p *api.RecoveryPlan) bool { return p.Topic == "survives" || p.Topic == "alone" })
	})
	if !slices.ContainsFunc(plans, func(p *api.RecoveryPlan) bool { return p.Topic == "falls" && p.Choice == 4 && !p.Chosen }) {
		t.Fatalf("%+v", plans)
	}
	testkit.Until(t, "all are chosen", func() bool { // a busy broker's answer may come too late
		plans, err = four.Recovery.RecoverPartitions(ctxFor(t), "", true)
		return err == nil && !slices.ContainsFunc(plans, func(p *api.RecoveryPlan) bool { return !p.Chosen && p.Choice >= 0 })
	})
	check(left, falls)

	// New brokers under the old ids, with empty disks.
	nodes = []*Node{nil, nil, nil, four, five}
	for i := range 3 {
		nodes[i] = testNode(t, int32(i+1), t.TempDir(), 0, at)
	}
	waitReady(t, nodes...)
	for _, topic := range []*meta.Topic{survives, falls, early} {
		testkit.Until(t, topic.Name+" is whole", func() bool {
			_, p := leaderOf(t, nodes, topic, 0)
			return len(p.Status().Voters) == 3 && len(p.Followers().InSync()) == 3
		})
		check(nodes, topic)
	}
	testkit.Until(t, "three vote again", func() bool { return controllerVoters(four) == 3 })
	produce(t, nodes, falls, 0, 1)
}

// placed makes a topic of one partition on these brokers.
func placed(t *testing.T, n *Node, name string, on ...int32) *meta.Topic {
	t.Helper()
	return createTopic(t, n,
		admin.TopicSpec{Name: name, Partitions: -1, ReplicationFactor: -1, Assignment: map[int32][]int32{0: on}})
}
