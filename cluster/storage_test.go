package cluster

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/cluster/datadir"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/replica"
	"github.com/balsa-broker/balsa/cluster/testbed"
	"github.com/balsa-broker/balsa/cluster/timing"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// A damaged file of votes: the broker comes up, and each of its replicas is rebuilt under another id.
func TestDamagedVotesAreRebuilt(t *testing.T) { awakeAndAsleep(t, testDamagedVotesAreRebuilt) }

func testDamagedVotesAreRebuilt(t *testing.T, state sleepState) {
	nodes, dirs := testCluster(t)
	topic := create(t, nodes[0], "orders", 4, 3)
	want := produce(t, nodes, topic, 0, 2)
	sameFrames(t, nodes, topic, 0)
	state.enter(t, nodes, topic)
	if err := nodes[1].Close(ctxFor(t)); err != nil {
		t.Fatal(err)
	}
	flipBit(t, filepath.Join(dirs[1], datadir.VotesFile), 20, 1)
	restart(t, nodes, 1)
	testkit.Until(t, "rebuilt", func() bool { return nodes[1].Status().Rebuilt == 4 })
	whole(t, nodes, topic)
	for p := range topic.Partitions {
		_, mp, _ := nodes[1].Image().Lookup(topic.ID, int32(p))
		if now := replicaOn(mp, 2); now == replicaOn(&topic.Partitions[p], 2) {
			t.Fatalf("partition %d: replica %v is still the one without votes", p, now)
		}
	}
	holds(t, nodes, topic, 0, want)
}

// stopped returns the directory of a closed single broker with a topic "one", and the contents of its partition 0.
func stopped(t *testing.T, partitions int32, state sleepState) (dir string, topic *meta.Topic, want []string) {
	t.Helper()
	dir = t.TempDir()
	n := testNode(t, 1, dir, 1)
	waitReady(t, n)
	topic = create(t, n, "one", partitions, 1)
	want = produce(t, []*Node{n}, topic, 0, 2)
	state.enter(t, []*Node{n}, topic)
	if err := n.Close(ctxFor(t)); err != nil {
		t.Fatal(err)
	}
	return dir, topic, want
}

// A single broker can lose its votes file, because its replicas have no other voter.
func TestDamagedVotesOfASingleBroker(t *testing.T) {
	awakeAndAsleep(t, testDamagedVotesOfASingleBroker)
}

func testDamagedVotesOfASingleBroker(t *testing.T, state sleepState) {
	dir, topic, want := stopped(t, 2, state)
	flipBit(t, filepath.Join(dir, datadir.VotesFile), 20, 1)
	n := testNode(t, 1, dir, 1)
	waitReady(t, n)
	holds(t, []*Node{n}, topic, 0, want)
	// The metadata of a single broker is nowhere else: it does not start without it, and says why.
	if err := n.Close(ctxFor(t)); err != nil {
		t.Fatal(err)
	}
	flipBit(t, filepath.Join(dir, datadir.ControllerDir, "raft.db"), 20, 1)
	before, err := os.ReadFile(filepath.Join(dir, datadir.ControllerDir, "raft.db"))
	if err != nil {
		t.Fatal(err)
	}
	_, err = tryStart(t, Options{NodeID: 1, DataDir: dir, BootstrapExpect: 1})
	if err == nil || !strings.Contains(err.Error(), "No other broker") {
		t.Fatalf("started: %v", err)
	}
	if after, err := os.ReadFile(filepath.Join(dir, datadir.ControllerDir, "raft.db")); err != nil || !slices.Equal(before, after) {
		t.Fatalf("the only metadata was touched (%v)", err)
	}
}

// The journals of all brokers are damaged, as after a power loss on disks that ignore syncs. Partitions not written
// since a clean shutdown are served as usual. The others can be recovered from their logs, automatically if they have
// one replica.
func TestDamagedJournalsOfAllBrokers(t *testing.T) {
	awakeAndAsleep(t, testDamagedJournalsOfAllBrokers)
}

func testDamagedJournalsOfAllBrokers(t *testing.T, state sleepState) {
	nodes, dirs := testCluster(t)
	idle, written, single := create(t, nodes[0], "idle", 1, 3), create(t, nodes[0], "written", 1, 3), create(t, nodes[0], "single", 1, 1)
	want := make(map[*meta.Topic][]string)
	for _, topic := range []*meta.Topic{idle, written, single} {
		want[topic] = produce(t, nodes, topic, 0, 2)
	}
	for _, topic := range []*meta.Topic{idle, written} {
		sameFrames(t, nodes, topic, 0)
	}
	state.enter(t, nodes, idle, written, single)
	for _, n := range nodes {
		if err := n.Close(ctxFor(t)); err != nil {
			t.Fatal(err)
		}
	}
	for _, dir := range dirs {
		if err := errors.Join(os.MkdirAll(filepath.Join(dir, datadir.JournalDir), 0o755),
			os.WriteFile(filepath.Join(dir, datadir.JournalDir, "journal-left"), []byte("damaged"), 0o644)); err != nil {
			t.Fatal(err)
		}
		for _, name := range []string{"written-0-*", "single-0-*"} { // no clean mark
			files, err := filepath.Glob(filepath.Join(dir, datadir.TopicsDir, name, "state"))
			if err != nil {
				t.Fatal(err)
			}
			for _, f := range files {
				if err := os.Remove(f); err != nil {
					t.Fatal(err)
				}
			}
		}
	}
	var join []string
	for i, dir := range dirs {
		nodes[i] = testNode(t, int32(i+1), dir, 0, join...)
		_, g := nodes[i].Addresses()
		join = append(join, g)
	}
	check := func(topic *meta.Topic) {
		t.Helper()
		holds(t, nodes, topic, 0, want[topic])
	}
	check(idle)
	check(single)
	if state == whileAsleep { // a log that ends at its sleep point is known to be complete
		check(written)
		return
	}
	testkit.Until(t, "an operator's word", func() bool {
		plan, err := nodes[0].Recovery.RecoverPartition(ctxFor(t), "written", 0, -1, true)
		return err == nil && plan.Chosen
	})
	check(written)
}

// A damaged log of the controller's member: the broker comes back as another member, and its replicas stay as they are.
func TestDamagedControllerMemberComesBack(t *testing.T) {
	awakeAndAsleep(t, testDamagedControllerMemberComesBack)
}

func testDamagedControllerMemberComesBack(t *testing.T, state sleepState) {
	nodes, dirs := testCluster(t)
	topic := create(t, nodes[0], "orders", 3, 3)
	state.enter(t, nodes, topic)
	i := int(controllerOf(t, nodes)) - 1 // the leader itself
	if err := nodes[i].Close(ctxFor(t)); err != nil {
		t.Fatal(err)
	}
	flipBit(t, filepath.Join(dirs[i], datadir.ControllerDir, "raft.db"), 20, 1)
	restart(t, nodes, i)
	n := nodes[i]
	if n.identity.Generation != 1 {
		t.Fatalf("generation %d", n.identity.Generation)
	}
	testkit.Until(t, "the new member votes, the old one is gone", func() bool {
		now := nodes[(i+1)%3].ctl.Members()
		votes := 0
		for _, m := range now {
			if m.Voter {
				votes++
			}
			if m.Node == n.self && m.Member != n.identity.Member() {
				return false
			}
		}
		return len(now) == 3 && votes == 3
	})
	whole(t, nodes, topic)
	if _, mp, _ := n.Image().Lookup(topic.ID, 0); !slices.Equal(mp.Replicas, topic.Partitions[0].Replicas) {
		t.Fatalf("replicas %v were %v", mp.Replicas, topic.Partitions[0].Replicas)
	}
	if errs := n.Admin.DeleteTopics(ctxFor(t), []meta.TopicID{topic.ID}); errs[0] != nil {
		t.Fatal(errs[0])
	}
}

// Somebody puts balsa.meta back from before the log was damaged: the broker does not come back as the member that it was last, which
// has voted.
func TestOldIdentityIsPutBack(t *testing.T) { testbed.Simulate(t, testOldIdentityIsPutBack) }

func testOldIdentityIsPutBack(t *testing.T) {
	nodes, dirs := testCluster(t)
	const i = 2
	files := []string{filepath.Join(dirs[i], datadir.MetaFile), filepath.Join(dirs[i], datadir.MetaCopy)}
	var old [][]byte
	for _, f := range files {
		b, err := os.ReadFile(f)
		if err != nil {
			t.Fatal(err)
		}
		old = append(old, b)
	}
	nodes[i].Kill()
	flipBit(t, filepath.Join(dirs[i], datadir.ControllerDir, "raft.db"), 20, 1)
	restart(t, nodes, i)
	testkit.Until(t, "three vote", func() bool { return controllerVoters(nodes[i]) == 3 })
	nodes[i].Kill()
	for k, f := range files {
		if err := os.WriteFile(f, old[k], 0o644); err != nil {
			t.Fatal(err)
		}
	}
	restart(t, nodes, i)
	if g := nodes[i].identity.Generation; g != 2 {
		t.Fatalf("generation %d", g)
	}
	testkit.Until(t, "three vote again", func() bool { return controllerVoters(nodes[0]) == 3 })
}

// The controller commits the end of a recovery but responds late. The replica continues, and no new choice is made.
func TestRecoveryEndsThoughTheAnswerIsLate(t *testing.T) {
	testbed.Simulate(t, testRecoveryEndsThoughTheAnswerIsLate)
}

func testRecoveryEndsThoughTheAnswerIsLate(t *testing.T) {
	dir, topic, want := stopped(t, 1, whileAwake) // a sleeping replica needs no recovery
	state := filepath.Join(dir, datadir.TopicsDir, replica.DirName("one", 0, topic.Partitions[0].Replicas[0].ID), "state")
	if err := errors.Join(os.Remove(state), os.MkdirAll(filepath.Join(dir, datadir.JournalDir), 0o755),
		os.WriteFile(filepath.Join(dir, datadir.JournalDir, "journal-left"), []byte("damaged"), 0o644)); err != nil {
		t.Fatal(err)
	}
	var started atomic.Pointer[Node]
	var once sync.Once
	n := startNode(t, Options{
		NodeID: 1, DataDir: dir, BootstrapExpect: 1,
		ControllerStore: func() {
			n := started.Load()
			if n == nil {
				return
			}
			if _, p, ok := n.Image().Lookup(topic.ID, 0); ok && p.Recovery != nil { // what is stored now is its end
				once.Do(func() { time.Sleep(timing.ChangeTimeout + time.Second) })
			}
		},
	})
	started.Store(n)
	holds(t, []*Node{n}, topic, 0, want)
	if _, p, _ := n.Image().Lookup(topic.ID, 0); p.Losses != 1 {
		t.Fatalf("%d losses, want 1", p.Losses)
	}
}
