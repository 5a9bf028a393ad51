package cluster

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/cluster/locate"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/testbed"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/partition"
)

// deletionMargin is how far above its known epochs the last epoch of a deleted topic lies.
const deletionMargin = 10

// epochClient follows partition 0 of the topic "t" as the strictest Kafka client does.
type epochClient struct {
	*sleepyCluster
	seen map[locate.Leader]bool
}

func newEpochClient(t *testing.T, brokers int) *epochClient {
	return &epochClient{newSleepyCluster(t, brokers, nil), map[locate.Leader]bool{}}
}

// ask returns the leader that one broker tells clients.
func (c *epochClient) ask(n *Node) (locate.Leader, bool) {
	topic := n.Image().Topic("t")
	if topic == nil {
		return locate.Leader{Node: -1, Epoch: -1}, false
	}
	l, _ := n.Leader(topic.ID, 0)
	l, current := n.ClientLeader(topic, &topic.Partitions[0], l)
	c.seen[l] = true
	return l, current && l.Node >= 0
}

// agreed waits until all brokers have named the same leader for a while. That leader must accept its epoch, and the
// epoch must be above those of all other leaders so far.
func (c *epochClient) agreed() (l locate.Leader) {
	c.t.Helper()
	since := time.Now()
	testkit.Until(c.t, "all brokers name the same leader", func() bool {
		for _, n := range c.live() {
			if named, ok := c.ask(n); !ok || named != l || c.nodes[named.Node-1] == nil {
				l, since = named, time.Now()
			}
		}
		return time.Since(since) > time.Second
	})
	for earlier := range c.seen {
		if earlier != l && earlier.Epoch >= l.Epoch {
			c.t.Fatalf("the leader is %+v, but a client has seen %+v", l, earlier)
		}
	}
	p := c.untilLedBy(c.nodes[l.Node-1].Image().Topic("t"), l.Node)
	if _, err := p.CheckEpoch(l.Epoch); err != nil {
		c.t.Fatalf("the leader %+v refuses its epoch: %v", l, err)
	}
	return l
}

func (c *epochClient) recreate(on ...int32) *meta.Topic {
	c.t.Helper()
	n := c.live()[0]
	testkit.Must(c.t, n.Admin.DeleteTopics(ctxFor(c.t), []meta.TopicID{n.Image().Topic("t").ID})[0])
	return placed(c.t, n, "t", on...)
}

// Each change of the stand-in raises the epoch without a wake, also when the first leader returns.
func TestRuleE1EveryStandInHasItsOwnEpoch(t *testing.T) {
	t.Parallel()
	for records := range int64(2) {
		testbed.SimulateCase(t, fmt.Sprint(records, " records"), func(t *testing.T) {
			c := newEpochClient(t, 3)
			topic := placed(t, c.nodes[0], "t", 1, 2, 3)
			if records > 0 {
				produceOne(t, c.nodes, topic, 0, "first")
			}
			c.untilAsleep(topic)
			first, wakes := c.agreed(), c.nodes[1].Wakes()
			c.kill(0)
			second := c.agreed()
			waitReady(t, c.start(0))
			third := c.agreed()
			if first.Node != 1 || second.Node != 2 || third.Node != 1 || c.nodes[1].Wakes() != wakes {
				t.Fatalf("the leaders %v, %v, %v took %d wakes", first, second, third, c.nodes[1].Wakes()-wakes)
			}
			p := c.untilLedBy(topic, 1)
			if _, err := p.CheckEpoch(third.Epoch + 1); !errors.Is(err, partition.ErrUnknownEpoch) {
				t.Errorf("a future epoch: %v", err)
			}
			for epoch := first.Epoch; epoch <= third.Epoch; epoch++ {
				if _, end, err := p.EpochEnd(ctxFor(t), epoch); err != nil || end != records {
					t.Errorf("epoch %d ends at %d: %v", epoch, end, err)
				}
			}
			for i := range c.nodes {
				c.kill(i)
			}
			c.startAll()
			c.agreed()
		})
	}
}

// The wake of an appointed stand-in takes one election, and its records have the epoch that clients know.
func TestRuleE2WakeReachesTheAppointedEpoch(t *testing.T) {
	testbed.Simulate(t, func(t *testing.T) {
		c := newEpochClient(t, 3)
		topic := c.written("t")
		old := c.agreed()
		c.kill(0)
		c.agreed()
		waitReady(t, c.start(0))
		appointed := c.agreed()
		produceOne(t, c.nodes, topic, 0, "second")
		p := c.untilLedBy(topic, 1)
		if got := p.EpochAt(1); got != appointed.Epoch || c.agreed() != appointed {
			t.Errorf("the record has epoch %d after the appointment %+v", got, appointed)
		}
		if epoch, end, err := p.EpochEnd(ctxFor(t), old.Epoch+1); err != nil || epoch != old.Epoch || end != 1 {
			t.Errorf("the epoch without records ends at %d, as epoch %d: %v", end, epoch, err)
		}
	})
}

// An appointment may be committed just after an election. The leader must then get a higher epoch.
func TestRuleE2LateAppointmentIsOvertaken(t *testing.T) {
	awakeAndAsleep(t, func(t *testing.T, state sleepState) {
		c := newEpochClient(t, 3)
		setSleepTime(t, c.nodes[0], time.Hour)
		topic := placed(t, c.nodes[0], "t", 1, 2, 3)
		produceOne(t, c.nodes, topic, 0, "first")
		state.enter(t, c.nodes, topic)
		for _, ahead := range []int32{0, 5} {
			l := c.agreed()
			late := meta.Appointment{Node: l.Node%3 + 1, Epoch: l.Epoch + ahead}
			testkit.Must(t,
				c.nodes[0].Lease.ChangeEverywhere(ctxFor(t), meta.Appoint{Partitions: []meta.PartitionAppointment{
					{Topic: topic.ID, Appointment: late},
				}}))
			c.seen[locate.Leader(late)] = true
		}
		c.agreed()
		produceOne(t, c.nodes, topic, 0, "second")
	})
}

func TestRuleE3RecreatedTopicHasHigherEpochs(t *testing.T) {
	t.Parallel()
	for _, sleep := range []time.Duration{0, 100 * time.Millisecond} {
		testbed.SimulateCase(t, fmt.Sprint("sleep ", sleep), func(t *testing.T) {
			c := newEpochClient(t, 3)
			topic := c.written("t")
			for range deletionMargin {
				produceOne(t, c.nodes, topic, 0, "wake")
				c.untilAsleep(topic)
			}
			old := c.agreed()
			setSleepTime(t, c.nodes[0], sleep)
			topic = c.recreate(2, 3, 1)
			c.agreed()
			produceOne(t, c.nodes, topic, 0, "new")
			// A consumer of the old topic learns that its position is gone.
			p := c.untilLedBy(topic, c.agreed().Node)
			if _, end, err := p.EpochEnd(ctxFor(t), old.Epoch); err != nil || end != 0 {
				t.Errorf("the old topic's epoch ends at %d: %v", end, err)
			}
		})
	}
}

// A follower accepts an epoch from before several wakes, but none from before a failover.
func TestRuleE4OnlyWakesFenceNobody(t *testing.T) {
	testbed.Simulate(t, func(t *testing.T) {
		c := newEpochClient(t, 3)
		topic := c.written("t")
		first := c.agreed()
		accepts := func() bool {
			follower, _ := c.nodes[2].Partition(topic.ID, 0)
			return follower.Sleep().OnlyWokenSince(first.Epoch, c.agreed().Epoch)
		}
		for i, sleep := range []time.Duration{time.Millisecond, time.Millisecond, time.Hour} {
			setSleepTime(t, c.nodes[0], 100*sleep)
			if produceOne(t, c.nodes, topic, 0, "wake"); !accepts() {
				t.Fatalf("the follower fences a reader after %d wakes", i+1)
			}
		}
		if c.kill(0); accepts() {
			t.Error("the follower accepts an epoch from before a failover")
		}
		if whileAsleep.enter(t, c.live(), topic); accepts() {
			t.Error("the sleeping follower accepts an epoch from before a failover")
		}
	})
}

// If appointments cannot be committed, clients are still sent to the stand-in. The epoch rises later.
func TestStandInIsNamedWithoutAController(t *testing.T) {
	testbed.Simulate(t, func(t *testing.T) {
		c := newEpochClient(t, 5)
		var voters, others []int32
		testkit.Until(t, "the controller has three voters", func() bool {
			voters, others = nil, nil
			for _, m := range c.nodes[0].ctl.Members() {
				if m.Voter {
					voters = append(voters, m.Node)
				} else {
					others = append(others, m.Node)
				}
			}
			return len(voters) == 3 && len(others) == 2
		})
		topic := placed(t, c.nodes[0], "t", voters[0], others[0], others[1])
		c.untilAsleep(topic)
		c.agreed()
		c.kill(int(voters[1] - 1))
		c.kill(int(voters[0] - 1))
		testkit.Until(t, "the stand-in is named", func() bool {
			l, ok := c.ask(c.nodes[others[1]-1])
			return ok && l.Node == others[0]
		})
		waitReady(t, c.start(int(voters[0]-1)))
		c.agreed()
	})
}

// Restarts, writes and new topics overlap with the appointments that they cause.
func TestEpochsRiseUnderRandomChanges(t *testing.T) {
	t.Parallel()
	for i := range uint64(3) {
		testbed.SimulateCase(t, fmt.Sprint(i), func(t *testing.T) {
			c, random := newEpochClient(t, 3), rand.New(rand.NewPCG(uint64(envInt("BALSA_SEED", 1)), i))
			topic, down := placed(t, c.nodes[0], "t", 1, 2, 3), -1
			for range 40 {
				switch step := random.IntN(8); {
				case step < 3 && down < 0:
					down = random.IntN(3)
					c.kill(down)
				case step < 3:
					waitReady(t, c.start(down))
					down = -1
				case step < 5:
					produceOne(t, c.live(), topic, 0, "record")
				case step == 5 && down < 0:
					first := random.Int32N(3)
					topic = c.recreate(first+1, (first+1)%3+1, (first+2)%3+1)
				default:
					c.agreed()
				}
				time.Sleep(time.Duration(random.IntN(20)) * time.Millisecond)
				for _, n := range c.live() {
					c.ask(n)
				}
			}
			c.agreed()
		})
	}
}

// A restored partition has no initial replicas, and no leader while it is being downloaded.
func TestLastEpochOfARestoredTopic(t *testing.T) {
	testbed.Simulate(t, func(t *testing.T) {
		n := newSleepyCluster(t, 1, nil).nodes[0]
		restored := &meta.Topic{Name: "t", ID: meta.TopicID{1}, Partitions: make([]meta.Partition, 1)}
		if got := n.locator.LastEpoch(n.Image().WithTopics(restored), restored.ID); got != 1+deletionMargin {
			t.Errorf("the last epoch is %d", got)
		}
	})
}
