package cluster

import (
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/cluster/admin"
	"github.com/balsa-broker/balsa/cluster/datadir"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/replica"
	"github.com/balsa-broker/balsa/cluster/sleep"
	"github.com/balsa-broker/balsa/cluster/testbed"
	"github.com/balsa-broker/balsa/cluster/timing"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/memory"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/partition"
	"github.com/balsa-broker/balsa/protocol/record"
)

// sleepyCluster is a cluster whose partitions sleep after 100 ms.
type sleepyCluster struct {
	t      *testing.T
	nodes  []*Node
	dirs   []string
	modify func(*Options)
}

func newSleepyCluster(t *testing.T, brokers int, modify func(*Options)) *sleepyCluster {
	t.Helper()
	c := &sleepyCluster{t: t, nodes: make([]*Node, brokers), modify: modify}
	for range brokers {
		c.dirs = append(c.dirs, t.TempDir())
	}
	c.startAll()
	return c
}

func (c *sleepyCluster) startAll() {
	c.t.Helper()
	for i := range c.nodes {
		c.start(i)
	}
	waitReady(c.t, c.nodes...)
}

func (c *sleepyCluster) start(i int) *Node {
	c.t.Helper()
	cfg := testbed.Config(c.t, map[string]string{
		"balsa.replica.sleep.ms": "100", "balsa.scrub.bytes.per.second": "1000000000",
	})
	o := Options{
		Config: cfg, NodeID: int32(i + 1), DataDir: c.dirs[i], BootstrapExpect: len(c.nodes),
		Timing: timing.Settings{Retention: 200 * time.Millisecond},
	}
	for _, n := range c.live() {
		o.Join = append(o.Join, n.gossip.Addr)
	}
	if c.modify != nil {
		c.modify(&o)
	}
	c.nodes[i] = startNode(c.t, o)
	return c.nodes[i]
}

func (c *sleepyCluster) kill(i int) {
	c.nodes[i].Kill()
	c.nodes[i] = nil
}

func (c *sleepyCluster) live() []*Node {
	return slices.DeleteFunc(slices.Clone(c.nodes), func(n *Node) bool { return n == nil })
}

func (c *sleepyCluster) untilAsleep(topic *meta.Topic) {
	c.t.Helper()
	untilAsleep(c.t, c.live(), topic)
}

// untilLedBy waits until all live brokers name a broker as the leader of partition 0, and until that broker serves.
func (c *sleepyCluster) untilLedBy(topic *meta.Topic, node int32) *partition.Partition {
	c.t.Helper()
	var p *partition.Partition
	testkit.Until(c.t, fmt.Sprintf("broker %d leads", node), func() (ok bool) {
		for _, n := range c.live() {
			if l, _ := n.Leader(topic.ID, 0); l.Node != node {
				return false
			}
		}
		if p, ok = c.nodes[node-1].Partition(topic.ID, 0); ok {
			_, ok = p.Leading()
		}
		return ok
	})
	return p
}

func (c *sleepyCluster) wakes() (sum uint64) {
	for _, n := range c.live() {
		sum += n.Wakes()
	}
	return sum
}

// written creates a topic on brokers 1, 2 and 3, appends a record, and waits until the topic sleeps.
func (c *sleepyCluster) written(name string) *meta.Topic {
	c.t.Helper()
	topic := placed(c.t, c.nodes[0], name, 1, 2, 3)
	produceOne(c.t, c.live(), topic, 0, "first")
	c.untilAsleep(topic)
	return topic
}

func (c *sleepyCluster) replicaDirs(i int) []string {
	c.t.Helper()
	dirs, err := filepath.Glob(filepath.Join(c.dirs[i], datadir.TopicsDir, "*"))
	testkit.Must(c.t, err)
	return dirs
}

// New partitions have leaders but no directories. Reading and verifying them wakes nothing.
func TestNewPartitionsSleep(t *testing.T) { testbed.Simulate(t, testNewPartitionsSleep) }

func testNewPartitionsSleep(t *testing.T) {
	c := newSleepyCluster(t, 3, nil)
	topic := create(t, c.nodes[0], "new", 300, 3)
	c.untilAsleep(topic)
	n := c.nodes[0]
	var own []*partition.Partition
	testkit.Until(t, "the first broker leads its share", func() bool {
		own = nil
		for i := range topic.Partitions {
			if p, ok := n.Partition(topic.ID, int32(i)); ok && p.Summary().Leading {
				own = append(own, p)
			}
		}
		return len(own) == 100 && errors.Join(partition.VerifyLeaders(ctxFor(t), own)...) == nil
	})
	for i := range c.nodes {
		if dirs := c.replicaDirs(i); len(dirs) > 0 || c.nodes[i].Sleeping() != 300 {
			t.Errorf("broker %d has %d directories and %d sleeping replicas", i+1, len(dirs), c.nodes[i].Sleeping())
		}
	}
	if wakes := c.wakes(); wakes != 0 {
		t.Errorf("%d replicas were woken", wakes)
	}
	produceOne(t, c.nodes, topic, 7, "first")
	c.untilAsleep(topic)
	holds(t, c.nodes, topic, 7, []string{"first"})
	if dirs := c.replicaDirs(0); len(dirs) != 1 {
		t.Errorf("after one write there are the directories %v", dirs)
	}
	testkit.Must(t, n.Admin.DeleteTopics(ctxFor(t), []meta.TopicID{topic.ID})[0])
	testkit.Until(t, "the replicas are deleted", func() bool {
		return n.Status().Replicas == 0 && n.Sleeping() == 0 && len(c.replicaDirs(0)) == 0
	})
}

// A failover, a restart, a drain, and a restart of all brokers move the leader of a sleeping partition without waking
// it.
func TestSleepingLeaderMovesWithoutElections(t *testing.T) {
	testbed.Simulate(t, testSleepingLeaderMovesWithoutElections)
}

func testSleepingLeaderMovesWithoutElections(t *testing.T) {
	c := newSleepyCluster(t, 3, nil)
	topic := c.written("t")
	epoch, _ := c.untilLedBy(topic, 1).Leading()
	ledBy := func(node int32) {
		t.Helper()
		p := c.untilLedBy(topic, node)
		testkit.Until(t, "verified", func() bool { return p.VerifyLeader(ctxFor(t)) == nil })
		if now, _ := p.Leading(); now != epoch || !p.Sleep().Asleep() || p.HighWatermark() != 1 {
			t.Fatalf("broker %d leads as %+v, after a sleep in epoch %d", node, p.Status(), epoch)
		}
	}
	c.kill(0)
	ledBy(2)
	c.start(0)
	ledBy(1)
	waitReady(t, c.nodes...)
	testkit.Must(t, c.nodes[1].Admin.Drain(ctxFor(t), 1, true))
	ledBy(2)
	testkit.Must(t, c.nodes[1].Admin.Drain(ctxFor(t), 1, false))
	ledBy(1)
	for i := range c.nodes {
		c.kill(i)
	}
	c.startAll()
	ledBy(1)
	produceOne(t, c.nodes, topic, 0, "second")
	holds(t, c.nodes, topic, 0, []string{"first", "second"})
}

// Rule L2: a voter confirms a term only if it is in no later one.
func TestRuleL2VotersCompareTheirTerms(t *testing.T) {
	testbed.Simulate(t, testRuleL2VotersCompareTheirTerms)
}

func testRuleL2VotersCompareTheirTerms(t *testing.T) {
	c := newSleepyCluster(t, 3, nil)
	topic := c.written("t")
	n := c.nodes[0]
	r, _ := n.replicas.Find(meta.PartitionKey{Topic: topic.ID})
	old := c.untilLedBy(topic, 1).Sleep().Point()
	produceOne(t, c.nodes, topic, 0, "second")
	c.untilAsleep(topic)
	confirmed := n.sleep.ConfirmTerm(r, old)
	n.sleep.SendQuestions()
	if err := <-confirmed; err == nil {
		t.Error("a majority confirmed a term that it has left")
	}

	question := binary.AppendUvarint(binary.AppendUvarint(nil, r.Self.ID), old.Term)
	question = binary.AppendUvarint(binary.AppendUvarint(question, n.Image().NextReplicaID+100), old.Term)
	want := []byte{sleep.TermLater, sleep.TermUnknown}
	if got, err := n.sleep.AnswerTerms(question); err != nil || !slices.Equal(got, want) {
		t.Errorf("a replica in a later term and one that is not here answered %v (%v), want %v", got, err, want)
	}
}

// Rule L4: a replica without a directory is unwritten only if it cannot have voted. Otherwise it is lost, and is
// replaced although nobody uses the partition (rule L6).
func TestRuleL4LostDirectoryIsNotUnwritten(t *testing.T) {
	testbed.Simulate(t, testRuleL4LostDirectoryIsNotUnwritten)
}

func testRuleL4LostDirectoryIsNotUnwritten(t *testing.T) {
	c := newSleepyCluster(t, 3, nil)
	topic := c.written("t")
	for i, loseVotes := range []bool{false, true} {
		lost, _ := c.nodes[2].Image().TopicByID(topic.ID).Partitions[0].OnNode(int32(i + 1))
		c.kill(i)
		testkit.Must(t, os.RemoveAll(c.replicaDirs(i)[0]))
		if loseVotes {
			testkit.Must(t, os.Remove(filepath.Join(c.dirs[i], datadir.VotesFile)))
		}
		n := c.start(i)
		waitReady(t, c.nodes...)
		if n.Status().FoundDamage == 0 {
			t.Fatalf("votes lost %v: replica %s was taken for a new one", loseVotes, lost)
		}
		testkit.Until(t, "the replica is replaced", func() bool {
			_, _, listed := n.Image().TopicByID(topic.ID).Partitions[0].Find(lost.ID)
			return !listed
		})
		whole(t, c.nodes, topic)
		c.untilAsleep(topic)
	}
	holds(t, c.nodes, topic, 0, []string{"first"})
}

// Rule L5: retention deletes the records of a sleeping partition after its leader's broker has died.
func TestRuleL5RetentionAfterAFailover(t *testing.T) {
	testbed.Simulate(t, testRuleL5RetentionAfterAFailover)
}

func testRuleL5RetentionAfterAFailover(t *testing.T) {
	c := newSleepyCluster(t, 3, nil)
	topic := c.written("t")
	c.kill(0)
	c.untilLedBy(topic, 2)
	setConfigs(t, c.nodes[1], "t", "retention.ms", "1000")
	for _, n := range c.live() {
		testkit.Until(t, "the record is deleted", func() bool {
			p, ok := n.Partition(topic.ID, 0)
			return ok && p.LogStart() == 1
		})
	}
	c.untilAsleep(topic)
}

// Rule L6: a replica that missed writes catches up, and a damaged one is found and replaced, without any client.
func TestRuleL6SleepingReplicasAreRepaired(t *testing.T) {
	testbed.Simulate(t, testRuleL6SleepingReplicasAreRepaired)
}

func testRuleL6SleepingReplicasAreRepaired(t *testing.T) {
	c := newSleepyCluster(t, 3, nil)
	topic := c.written("t")
	c.kill(2)
	produceOne(t, c.live(), topic, 0, "second")
	c.untilAsleep(topic)
	n := c.start(2)
	testkit.Until(t, "the replica has caught up", func() bool {
		p, ok := n.Partition(topic.ID, 0)
		return ok && p.HighWatermark() == 2 && len(c.nodes[0].InSync(topic.ID, 0)) == 3
	})
	c.untilAsleep(topic)

	damaged, _ := topic.Partitions[0].OnNode(3)
	flipBit(t, replicaFiles(t, c.dirs[2], damaged.ID, ".log")[0], 20, 0)
	testkit.Must(t, n.scrubber.Pass(ctxFor(t)))
	if p, ok := n.Partition(topic.ID, 0); ok && p.Err() == nil && n.Status().FoundDamage == 0 {
		t.Fatal("the scrubber skipped a sleeping replica")
	}
	testkit.Until(t, "the replica is rebuilt", func() bool { return n.Status().Rebuilt == 1 })
	c.untilAsleep(topic)
	sameFrames(t, c.nodes, topic, 0)
}

// A replaced disk gets all its replicas at once. They stay closed while their groups sleep, even without a stand-in,
// unless a recovery asks for them.
func TestNewReplicasWaitForSleepingGroups(t *testing.T) {
	testbed.Simulate(t, testNewReplicasWaitForSleepingGroups)
}

func testNewReplicasWaitForSleepingGroups(t *testing.T) {
	c := newSleepyCluster(t, 3, nil)
	n := c.nodes[0]
	topic := placed(t, n, "t", 1, 2)
	produceOne(t, c.nodes, topic, 0, "first")
	c.untilAsleep(topic)
	c.kill(1)
	c.dirs[1] = t.TempDir()
	replaced := c.start(1)
	var joining *replica.Local
	testkit.Until(t, "the new disk has a replica, and knows that its group sleeps", func() (ok bool) {
		entry, _ := replaced.leaders.Get(meta.PartitionKey{Topic: topic.ID})
		joining, ok = replaced.replicas.Find(meta.PartitionKey{Topic: topic.ID})
		return ok && entry != nil && replaced.locator.Compared() && !replaced.Asleep(topic.ID, 0)
	})
	replaced.sleep.Settle(joining)
	if rest := replaced.replicas.StateOf(joining).Rest; rest != replica.RestJoining {
		t.Fatalf("the new replica was opened, although its group cannot wake: rest = %d", rest)
	}

	testkit.Until(t, "the partition is recovered from its surviving replica", func() bool {
		plans, err := n.Recovery.RecoverPartitions(ctxFor(t), "t", true)
		return err == nil && len(plans) == 1 && plans[0].Refused == ""
	})
	produceOne(t, c.live(), topic, 0, "second")
}

// Turning the setting off wakes every partition, and new partitions then start at once.
func TestSleepCanBeTurnedOff(t *testing.T) { testbed.Simulate(t, testSleepCanBeTurnedOff) }

func testSleepCanBeTurnedOff(t *testing.T) {
	c := newSleepyCluster(t, 3, nil)
	c.written("written")
	unwritten := create(t, c.nodes[0], "unwritten", 3, 3)
	turnSleepOff(t, c.nodes)
	create(t, c.nodes[0], "later", 1, 3)
	for _, n := range c.nodes {
		testkit.Until(t, "all replicas are awake", func() bool {
			return n.Status().Awake == 5 && led(unwritten, n) && !n.Asleep(unwritten.ID, 0)
		})
	}
}

// Sleeping and unwritten partitions are reassigned, and sleep again on their new brokers.
func TestSleepingPartitionsAreReassigned(t *testing.T) {
	testbed.Simulate(t, testSleepingPartitionsAreReassigned)
}

func testSleepingPartitionsAreReassigned(t *testing.T) {
	c := newSleepyCluster(t, 3, nil)
	written, unwritten := placed(t, c.nodes[0], "written", 1, 2), placed(t, c.nodes[0], "unwritten", 1, 2)
	produceOne(t, c.nodes, written, 0, "first")
	c.untilAsleep(written)
	for _, topic := range []*meta.Topic{written, unwritten} {
		reassign(t, c.nodes[0], admin.Reassignment{Topic: topic.Name, Nodes: []int32{3, 2}}, false)
	}
	for _, topic := range []*meta.Topic{written, unwritten} {
		reassigned(t, c.nodes, topic, 0, 3, 2)
		c.untilAsleep(topic)
		c.untilLedBy(topic, 3)
	}
	holds(t, c.nodes, written, 0, []string{"first"})
}

// A burst of writes is served in turn. Above the limit on awake replicas, idle ones sleep long before their time.
func TestBurstOfWakes(t *testing.T) {
	for limit, set := range map[string]func(*Options){
		"cores":  func(o *Options) { o.MaxAwake = 20 },
		"memory": func(o *Options) { o.Memory = memory.NewBudget(15 << 20) },
	} {
		t.Run(limit, func(t *testing.T) { testbed.Simulate(t, func(t *testing.T) { testBurstOfWakes(t, set) }) })
	}
}

func testBurstOfWakes(t *testing.T, limit func(*Options)) {
	c := newSleepyCluster(t, 1, func(o *Options) {
		o.Config = config.Default()
		limit(o)
	})
	n := c.nodes[0]
	setSleepTime(t, n, 24*time.Hour)
	topic := create(t, n, "t", 150, 1)
	var pending []*partition.Pending
	for i := range topic.Partitions {
		_, p := leaderOf(t, c.nodes, topic, int32(i))
		var b record.Builder
		b.Add(time.Now().UnixMilli(), nil, []byte("x"))
		pending = append(pending, p.Append(b.Build(), -1, testkit.Timeout))
	}
	for i, w := range pending {
		// On a stalled machine a stand-in gives up after a leader lease.
		if err := w.Result().Err; err != nil && !lostLead(err) {
			t.Fatalf("partition %d: %v", i, err)
		}
	}
	testkit.Until(t, "the idle replicas sleep", func() bool { return n.Status().Awake < 20 })
}

// Slightly above the limit on awake replicas, partitions that are written every few seconds stay awake.
func TestRegularlyWrittenPartitionsStayAwake(t *testing.T) {
	testbed.Simulate(t, func(t *testing.T) {
		c := newSleepyCluster(t, 1, func(o *Options) { o.Config, o.MaxAwake = config.Default(), 4 })
		setSleepTime(t, c.nodes[0], 24*time.Hour)
		topic := create(t, c.nodes[0], "t", 6, 1)
		for range 5 {
			for i := range topic.Partitions {
				produceOne(t, c.nodes, topic, int32(i), "x")
			}
			time.Sleep(5 * time.Second)
			if n := c.nodes[0].Status().Awake; n != 6 {
				t.Fatalf("%d replicas are awake", n)
			}
		}
	})
}

// wake returns when every partition of a topic has an elected leader.
func wake(t *testing.T, nodes []*Node, topic *meta.Topic) {
	t.Helper()
	for i := range topic.Partitions {
		testkit.Until(t, "the partition is awake", func() bool {
			_, p := leaderOf(t, nodes, topic, int32(i))
			return p.Sleep().Wake(ctxFor(t)) == nil
		})
	}
}

func turnSleepOff(t *testing.T, nodes []*Node) {
	t.Helper()
	setSleepTime(t, nodes[0], 0)
	for _, n := range nodes {
		testkit.Until(t, "the setting is in effect", func() bool { return n.sleep.IdleTime() == 0 })
	}
}

func setSleepTime(t *testing.T, n *Node, d time.Duration) {
	t.Helper()
	setting := map[string]*string{"balsa.replica.sleep.ms": new(fmt.Sprint(d.Milliseconds()))}
	testkit.Must(t, n.Admin.AlterConfigs(ctxFor(t), admin.ResourceBroker, "", setting, false))
}
