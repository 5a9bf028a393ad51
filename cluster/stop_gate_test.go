package cluster

import (
	"context"
	"io"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/testbed"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// futileWait is how long a broker waits at its gate although waiting seems useless.
const futileWait = 30 * time.Second

// gatedCluster has three brokers and a topic with three replicas. Its methods take broker IDs.
type gatedCluster struct {
	*testing.T
	dnsCache time.Duration
	nodes    [4]*Node
	dirs     [4]string
	topic    *meta.Topic
	log      testkit.Buffer // of all brokers
}

func newGatedCluster(t *testing.T, dnsCache time.Duration) *gatedCluster {
	c := &gatedCluster{T: t, dnsCache: dnsCache}
	for id := int32(1); id <= 3; id++ {
		c.dirs[id] = t.TempDir()
		c.start(id)
	}
	waitReady(t, c.nodes[1:]...)
	c.topic = create(t, c.nodes[1], "t", 3, 3)
	return c
}

// start starts a broker on a new address.
func (c *gatedCluster) start(id int32) {
	o := Options{NodeID: id, DataDir: c.dirs[id], BootstrapExpect: 3, DNSCache: c.dnsCache}
	o.Logger = slog.New(slog.NewTextHandler(io.MultiWriter(&c.log, testbed.Log(c.T)), nil)).With("broker", id)
	for _, n := range c.nodes {
		if n != nil {
			_, gossip := n.Addresses()
			o.Join = append(o.Join, gossip)
		}
	}
	c.nodes[id] = startNode(c.T, o)
}

// signal makes brokers wait at their gates. The channel receives the ID of each broker that has passed.
func (c *gatedCluster) signal(ids ...int32) <-chan int32 {
	passed := make(chan int32, len(ids))
	for _, id := range ids {
		n := c.nodes[id]
		go func() {
			n.AwaitStop(c.Context())
			passed <- id
		}()
	}
	return passed
}

// holds fails the test if a broker passes within the given simulated time.
func (c *gatedCluster) holds(passed <-chan int32, d time.Duration, while string) {
	c.Helper()
	select {
	case id := <-passed:
		c.Fatalf("broker %d may stop while %s", id, while)
	case <-time.After(d):
	}
}

// next returns the next broker that passes within the given simulated time.
func (c *gatedCluster) next(passed <-chan int32, d time.Duration) int32 {
	c.Helper()
	select {
	case id := <-passed:
		return id
	case <-time.After(d):
		c.Fatalf("no broker may stop after %v", d)
		return 0
	}
}

// soon is too short for a broker to give up waiting.
const soon = futileWait * 2 / 3

func TestRule25StopWaitsForAMissingBroker(t *testing.T) {
	awakeAndAsleep(t, func(t *testing.T, state sleepState) {
		c := newGatedCluster(t, 0)
		state.enter(t, c.nodes[1:], c.topic)
		c.nodes[1].Kill()
		passed := c.signal(3)
		c.holds(passed, 2*futileWait, "broker 1 is down")
		const want = `msg="Waiting until this broker can stop" broker=3 reason="broker 1 is down`
		if !strings.Contains(c.log.String(), want) {
			t.Errorf("the log is:\n%s\nwant a reason for the wait that names the missing broker", c.log.String())
		}
		produce(t, c.nodes[2:], c.topic, 0, 3)
		c.start(1)
		c.next(passed, soon)
	})
}

func TestRule25BrokersStopOneAtATime(t *testing.T) {
	testbed.Simulate(t, func(t *testing.T) {
		c := newGatedCluster(t, 0)
		passed := c.signal(1, 2, 3)
		for range 3 {
			id := c.next(passed, soon)
			c.holds(passed, 5*time.Second, "another is about to stop")
			testkit.Must(t, c.nodes[id].Close(ctxFor(t)))
			c.holds(passed, 5*time.Second, "another is down")
			c.start(id)
		}
	})
}

// Partitions keep working without a controller, so they can still need the broker.
func TestRule25StopWaitsWithoutAController(t *testing.T) {
	testbed.Simulate(t, func(t *testing.T) {
		c := newGatedCluster(t, 0)
		for id := int32(4); id <= 5; id++ {
			_, gossip := c.nodes[3].Addresses()
			waitReady(t, testNode(t, id, t.TempDir(), 0, gossip))
		}
		c.nodes[1].Kill()
		c.nodes[2].Kill()
		c.holds(c.signal(3), 2*futileWait, "two brokers are down and two are meant to keep running")
	})
}

func TestStopWaitsForADrainedBroker(t *testing.T) {
	testbed.Simulate(t, func(t *testing.T) {
		c := newGatedCluster(t, 0)
		testkit.Must(t, c.nodes[3].Admin.Drain(ctxFor(t), 1, true))
		passed := c.signal(3)
		c.holds(passed, 2*futileWait, "broker 1 is drained")

		// The drained broker itself does not wait for the one that it holds up.
		c.next(c.signal(1), soon)
		testkit.Must(t, c.nodes[1].Close(ctxFor(t)))
		c.start(1)
		accepted(t, func() error { return c.nodes[2].Admin.Drain(ctxFor(t), 1, false) })
		c.next(passed, soon)
	})
}

func TestStopDoesNotWaitInVain(t *testing.T) {
	t.Parallel()
	testbed.SimulateCase(t, "the whole cluster shuts down", func(t *testing.T) {
		c := newGatedCluster(t, time.Minute)
		passed := c.signal(1, 2, 3)
		for range 3 {
			testkit.Must(t, c.nodes[c.next(passed, futileWait+soon)].Close(ctxFor(t)))
		}
	})
	testbed.SimulateCase(t, "the others are down", func(t *testing.T) {
		c := newGatedCluster(t, 0)
		c.nodes[1].Kill()
		c.nodes[2].Kill()
		c.next(c.signal(3), futileWait+soon)
	})
	testbed.SimulateCase(t, "the broker has never joined", func(t *testing.T) {
		c := &gatedCluster{T: t}
		c.dirs[1] = t.TempDir()
		c.start(1)
		c.next(c.signal(1), time.Second)
	})
	testbed.SimulateCase(t, "the limit is reached", func(t *testing.T) {
		c := newGatedCluster(t, 0)
		c.nodes[1].Kill()
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		began := time.Now()
		c.nodes[3].AwaitStop(ctx)
		if took := time.Since(began); took != time.Minute {
			t.Errorf("the wait took %v of simulated time, want its limit of a minute", took)
		}
	})
}

func TestRestartedBrokerGetsNoClientsWhileItsNameIsCached(t *testing.T) {
	awakeAndAsleep(t, func(t *testing.T, state sleepState) {
		c := newGatedCluster(t, time.Minute)
		setSleepTime(t, c.nodes[1], time.Hour)
		<-time.After(2 * time.Minute) // The names of the first start expire.
		state.enter(t, c.nodes[1:], c.topic)
		testkit.Must(t, c.nodes[1].Close(ctxFor(t)))
		c.start(1)
		waitReady(t, c.nodes[1:]...)
		firstLeads := func() bool {
			for _, n := range c.nodes[2:] {
				n.balancer.Rebalance(ctxFor(t), 100, n.Alive)
			}
			return slices.ContainsFunc(c.nodes[1:], func(n *Node) bool { return leads(n, c.topic, 1) > 0 })
		}

		passed := c.signal(3)
		c.holds(passed, 45*time.Second, "clients have the old address of broker 1")
		if firstLeads() {
			t.Error("broker 1 leads a partition while clients have its old address")
		}
		testkit.Must(t, c.nodes[1].Surveys.CaughtUp(ctxFor(t)))
		c.next(passed, 30*time.Second)
		testkit.Until(t, "a leadership returns to broker 1", firstLeads)
	})
}

func TestBrokersNeedNoCurrentNames(t *testing.T) {
	testbed.Simulate(t, func(t *testing.T) {
		// The simulated network resolves no name.
		var nodes []*Node
		var join []string
		for id := int32(1); id <= 3; id++ {
			n := startNode(t, Options{
				NodeID: id, DataDir: t.TempDir(), BootstrapExpect: 3, Join: join, DNSCache: time.Minute,
				ClusterAdvertise: "broker.invalid:9192",
			})
			_, gossip := n.Addresses()
			nodes, join = append(nodes, n), append(join, gossip)
		}
		waitReady(t, nodes...)
		produce(t, nodes, create(t, nodes[0], "t", 1, 3), 0, 3)
	})
}
