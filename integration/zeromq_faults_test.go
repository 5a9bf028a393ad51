//go:build integration

package integration

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// TestZeroMQFaults checks these promises with libzmq while brokers and workers fail:
//   - A message that was answered with "stored" is in its topic, and one that was refused is not.
//   - A worker completes every message in a queue.
//   - A client receives only the reply to the request that it is waiting for.
//   - A subscriber has no gap while its connection lasts.
//
// Every broker has clients of every destination, so each fault hits some clients' own broker.
func TestZeroMQFaults(t *testing.T) {
	t.Parallel()
	z := startZeroMQFaults(t)
	for _, fault := range []struct {
		name   string
		inject func()
	}{
		{"kill a worker", z.killWorker},
		{"freeze a worker", z.freezeWorker},
		{"kill the broker of a busy worker", z.killWorkersBroker},
		{"kill a queue's leader and add an endpoint", z.bindWhileLeaderIsDown},
		{"kill the stream's leader", z.killStreamLeader},
		{"kill the broker that connects to a source", z.killDialler},
		{"freeze a queue's leader", z.freezeLeader},
		{"stop a queue's leader gracefully", func() { testkit.Must(t, z.leader("calls").Stop()) }},
		{"kill all brokers", z.killAll},
		{"freeze a majority and then kill all brokers", z.killAllWithoutMajority},
	} {
		t.Log(time.Now().Format(time.TimeOnly), fault.name)
		fault.inject()
		z.restartBrokers()
		awaitZeroMQProgress(slices.Concat(z.clients, z.workers)...)
	}
	t.Log(time.Now().Format(time.TimeOnly), "check the results")
	for _, client := range z.clients {
		client.stop()
	}
	for _, topic := range []string{"orders", "events", "calls"} {
		z.checkAnswers(topic)
	}
	z.awaitWorkers(slices.Concat(z.stored("orders"), z.stored("calls"))...)
}

// zeroMQFaults is a cluster under load. The queue "orders" and the stream "events" have confirming ports. The workers
// of the queue "calls" reply with the request.
type zeroMQFaults struct {
	t       *testing.T
	ctx     context.Context
	cluster *harness.Cluster
	python  string
	ports   map[string]int // by topic

	clients, workers []*zeroMQPeer
	holders          []*zeroMQPeer // additional workers, each of which lasts for one fault
}

func startZeroMQFaults(t *testing.T) *zeroMQFaults {
	z := &zeroMQFaults{t: t, ctx: deadline(t, 8*time.Minute), python: pythonWith(t, "zmq"), ports: map[string]int{}}
	z.cluster = harness.StartForTest(t, harness.Options{Nodes: 3}, (*harness.Cluster).AllowZeroMQ)
	z.balsa("queue declare calls --argument x-consumer-timeout=1000")
	z.bind("--queue", "calls")
	z.balsa("queue declare orders") // without retries, which so many faults could use up
	z.bind("--queue", "orders", "--confirm")
	z.bind("--stream", "events", "--confirm")
	z.balsa("config set --topic calls retention.ms=3600000")
	z.balsa("config set --topic orders retention.ms=3600000 max.message.bytes=30000")
	z.balsa("config set --topic events max.message.bytes=30000")
	for _, n := range z.cluster.Nodes {
		for topic := range z.ports {
			z.clients = append(z.clients, z.connect("req", topic, n), z.connect("dealer", topic, n))
		}
		z.workers = append(z.workers, z.connect("worker", "orders", n), z.connect("worker", "calls", n))
	}
	awaitZeroMQProgress(slices.Concat(z.clients, z.workers)...)
	return z
}

func (z *zeroMQFaults) balsa(command string) {
	_, err := balsa(z.ctx, z.cluster, strings.Fields(command)...)
	testkit.Must(z.t, err)
}

func (z *zeroMQFaults) bind(kind, topic string, flags ...string) {
	port, err := z.cluster.BindZeroMQ(z.ctx, append(flags, kind, topic)...)
	testkit.Must(z.t, err)
	z.ports[topic] = port
}

func (z *zeroMQFaults) connect(role, topic string, n *harness.Node) *zeroMQPeer {
	name := fmt.Sprintf("%s-%s-%d-broker%d", role, topic, z.ports[topic], n.ID)
	p := startZeroMQPeer(z.t, z.python, role, name, n.ZeroMQAddr(z.ports[topic]))
	p.topic, p.broker = topic, n
	return p
}

func (z *zeroMQFaults) leader(topic string) *harness.Node {
	id, err := z.cluster.Leader(z.ctx, topic, 0)
	testkit.Must(z.t, err)
	return z.cluster.Node(id)
}

// next returns the broker after n, in a cycle.
func (z *zeroMQFaults) next(n *harness.Node) *harness.Node {
	return z.cluster.Nodes[n.ID%len(z.cluster.Nodes)]
}

func (z *zeroMQFaults) restartBrokers() {
	for _, n := range z.cluster.Nodes {
		if !n.Running() {
			testkit.Must(z.t, n.Start())
		}
	}
	testkit.Must(z.t, z.cluster.WaitReady(z.ctx))
}

// awaitProgressWithout waits for the clients of the other brokers.
func (z *zeroMQFaults) awaitProgressWithout(n *harness.Node) {
	others := slices.DeleteFunc(slices.Clone(z.clients), func(p *zeroMQPeer) bool { return p.broker == n })
	awaitZeroMQProgress(others...)
}

// hold starts a worker at a follower, and returns it with the request that it holds.
func (z *zeroMQFaults) hold(topic string) (holder *zeroMQPeer, id string) {
	holder = z.connect("holder", topic, z.next(z.leader(topic)))
	z.holders = append(z.holders, holder)
	return holder, holder.await("holds a request", func(e zeroMQEvent) bool { return e.answer == "held" }).id
}

// release lets a holder send its outdated reply, and checks that it receives requests again.
func (z *zeroMQFaults) release(holder *zeroMQPeer) {
	testkit.Must(z.t, holder.input.Close())
	awaitZeroMQProgress(holder)
	holder.stop()
}

// killWorker includes the queue without a short consumer timeout, where only the disconnection returns the request.
func (z *zeroMQFaults) killWorker() {
	for _, topic := range []string{"orders", "calls"} {
		holder, id := z.hold(topic)
		holder.stop()
		z.awaitWorkers(id)
	}
}

func (z *zeroMQFaults) freezeWorker() {
	holder, id := z.hold("calls")
	testkit.Must(z.t, holder.process.Signal(syscall.SIGSTOP))
	testkit.Must(z.t, harness.AwaitStop(holder.process.Pid))
	z.awaitWorkers(id)
	testkit.Must(z.t, holder.process.Signal(syscall.SIGCONT))
	z.release(holder)
}

// killWorkersBroker makes libzmq send an old reply on a new connection, on which another request is already waiting.
func (z *zeroMQFaults) killWorkersBroker() {
	holder, id := z.hold("calls")
	testkit.Must(z.t, holder.broker.Kill())
	z.awaitWorkers(id)
	z.restartBrokers()
	awaitZeroMQProgress(z.workers...)
	z.release(holder)
}

func (z *zeroMQFaults) bindWhileLeaderIsDown() {
	leader := z.leader("orders")
	testkit.Must(z.t, leader.Kill())
	z.awaitProgressWithout(leader)
	z.bind("--queue", "orders", "--confirm")
	z.clients = append(z.clients, z.connect("req", "orders", leader), z.connect("req", "orders", z.next(leader)))
	z.awaitProgressWithout(leader)
}

func (z *zeroMQFaults) killStreamLeader() {
	leader := z.leader("events")
	subscriber := z.connect("subscriber", "events", z.next(leader))
	awaitZeroMQProgress(subscriber)
	testkit.Must(z.t, leader.Kill())
	z.awaitProgressWithout(leader)
	z.checkNoGap(subscriber)
}

// killDialler kills the stream's leader, because that broker connects to the source.
func (z *zeroMQFaults) killDialler() {
	ports, err := harness.FreePorts(1)
	testkit.Must(z.t, err)
	addr := fmt.Sprint("tcp://127.0.0.1:", ports[0])
	source := startZeroMQPeer(z.t, z.python, "source", "source", addr)
	defer source.stop()
	z.bind("--stream", "readings")
	z.balsa("zeromq connect " + addr + " --stream readings")
	leader := z.leader("readings")
	subscriber := z.connect("subscriber", "readings", z.next(leader))
	awaitZeroMQProgress(subscriber)
	testkit.Must(z.t, leader.Kill())
	awaitZeroMQProgress(source)
	sent := slices.Max(source.completed())
	subscriber.await("receives a message sent after the kill", func(e zeroMQEvent) bool { return e.id > sent })
	z.checkNoGap(subscriber)
}

func (z *zeroMQFaults) freezeLeader() {
	leader := z.leader("calls")
	testkit.Must(z.t, leader.Pause())
	z.awaitProgressWithout(leader)
	testkit.Must(z.t, leader.Resume())
}

// killAll freezes the brokers first, so that none can react to the end of another.
func (z *zeroMQFaults) killAll() {
	for _, n := range z.cluster.Nodes {
		testkit.Must(z.t, n.Pause())
	}
	for _, n := range z.cluster.Nodes {
		testkit.Must(z.t, n.Kill())
	}
}

// killAllWithoutMajority loses every message that a follower confirms before it is committed.
func (z *zeroMQFaults) killAllWithoutMajority() {
	leader := z.leader("orders")
	follower := z.next(leader)
	testkit.Must(z.t, leader.Pause())
	testkit.Must(z.t, z.next(follower).Pause())
	client := z.clients[slices.IndexFunc(z.clients, func(p *zeroMQPeer) bool {
		return p.broker == follower && strings.HasPrefix(p.name, "req-orders")
	})]
	before := len(client.events())
	client.await("tries to send", func(e zeroMQEvent) bool {
		return e.answer == "timeout" || len(client.events()) > before+2
	})
	z.killAll()
}

// stored returns the IDs of the messages that a Kafka client finds in a topic.
func (z *zeroMQFaults) stored(topic string) (ids []string) {
	records, err := z.cluster.ReadAll(z.ctx, topic, 1)
	testkit.Must(z.t, err)
	for _, record := range records[0] {
		id, _, _ := strings.Cut(string(record.Value), " ")
		ids = append(ids, id)
	}
	return ids
}

// awaitWorkers waits until workers have completed the messages. Holding a message does not complete it.
func (z *zeroMQFaults) awaitWorkers(ids ...string) {
	z.t.Helper()
	until(z.t, "workers complete the stored messages", func(context.Context) error {
		completed := map[string]bool{}
		for _, worker := range slices.Concat(z.workers, z.holders) {
			for _, id := range worker.completed() {
				completed[id] = true
			}
		}
		ids = slices.DeleteFunc(ids, func(id string) bool { return completed[id] })
		if len(ids) > 0 {
			return fmt.Errorf("%d are missing, such as %s", len(ids), ids[0])
		}
		return nil
	})
}

// checkNoGap stops a subscriber, and checks that it has received a contiguous part of its topic.
func (z *zeroMQFaults) checkNoGap(subscriber *zeroMQPeer) {
	awaitZeroMQProgress(subscriber)
	subscriber.stop()
	received, stored := subscriber.completed(), z.stored(subscriber.topic)
	start := slices.Index(stored, received[0])
	for i, id := range received {
		if start < 0 || start+i >= len(stored) || stored[start+i] != id {
			z.t.Fatalf("%s received %s, which is not message %d of the topic", subscriber.name, id, start+i)
		}
	}
}

// checkAnswers compares the answers that the clients of a topic have received with its contents.
func (z *zeroMQFaults) checkAnswers(topic string) {
	stored := map[string]bool{}
	for _, id := range z.stored(topic) {
		stored[id] = true
	}
	var answered, refused int
	for _, client := range z.clients {
		if client.topic != topic {
			continue
		}
		for _, e := range client.events() {
			success := "stored"
			if topic == "calls" {
				success = e.id
			}
			switch {
			case e.answer == "timeout":
			case e.answer == success && stored[e.id]:
				answered++
			case e.refused() && !stored[e.id]:
				refused++
			default:
				z.t.Errorf("%s was answered with %q; in the topic: %t", e.id, e.answer, stored[e.id])
			}
		}
	}
	z.t.Logf("%s: %d stored, %d answered, %d refused", topic, len(stored), answered, refused)
	if topic != "calls" && refused == 0 {
		z.t.Error("no oversized message was refused")
	}
}
