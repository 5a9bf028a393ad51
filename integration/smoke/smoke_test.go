//go:build integration

// Package smoke has the short tests of real processes that CI runs for every change. They need only Go.
package smoke

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// messagesPerStep is the number of messages that each protocol sends between two faults.
const messagesPerStep = 20

func TestMain(m *testing.M) {
	code := m.Run()
	harness.RemoveBuild()
	os.Exit(code)
}

// TestPrerequisites builds the binaries. It is not parallel, so no compiler runs beside the other tests.
func TestPrerequisites(t *testing.T) {
	_, err := harness.Build()
	testkit.Must(t, err)
	harness.BuildForTest(t, harness.LatestBaseline)
}

// The leader of every destination is killed while the clients are sending. They are connected to another broker.
func TestKilledLeaderLosesNothingInAnyProtocol(t *testing.T) {
	t.Parallel()
	s := start(t, "")
	leader, gateway := s.cluster.Nodes[0], s.cluster.Nodes[1]
	for _, p := range protocols {
		s.moveLeader(p.name, leader)
	}

	s.sendDuring("kill", gateway, func() { testkit.Must(t, leader.Kill()) })

	// The killed broker must return with all messages, because they are then read from it.
	testkit.Must(t, leader.Start())
	s.awaitReplicas()
	for _, p := range protocols {
		s.moveLeader(p.name, leader)
	}
	s.checkDeliveries(leader)
}

// Each broker is upgraded while the clients are sending to the next one, which is of either version.
func TestUpgradeFromTheLatestBaselineLosesNothingInAnyProtocol(t *testing.T) {
	t.Parallel()
	s := start(t, harness.BuildForTest(t, harness.LatestBaseline))
	for i, n := range s.cluster.Nodes {
		gateway := s.cluster.Nodes[(i+1)%len(s.cluster.Nodes)]
		s.sendDuring(fmt.Sprint("upgrade-", n.ID), gateway, func() { harness.UpgradeForTest(t, n) })
		s.awaitReplicas()
	}
	s.checkDeliveries(s.cluster.Nodes[0])
}

// A scenario is a cluster of three brokers that has a destination with one partition for each protocol.
type scenario struct {
	t            *testing.T
	ctx          context.Context
	cluster      *harness.Cluster
	zeroMQPort   int
	acknowledged map[string][]string // the bodies of the messages, by protocol
}

// start starts a scenario with a binary, or with the one under test if binary is empty.
func start(t *testing.T, binary string) *scenario {
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	t.Cleanup(cancel)
	s := &scenario{t: t, ctx: ctx, acknowledged: map[string][]string{}}
	options := harness.Options{Nodes: 3, Binary: binary, RocketMQ: true}
	s.cluster = harness.StartForTest(t, options, (*harness.Cluster).AllowZeroMQ)

	for _, p := range protocols {
		if p.queue {
			testkit.Must(t, s.balsa("queue", "declare", p.name))
		} else {
			testkit.Must(t, s.cluster.CreateTopic(ctx, p.name, 1, 3, nil))
		}
	}
	var err error
	s.zeroMQPort, err = s.cluster.BindZeroMQ(ctx, "--queue", zeroMQ, "--confirm")
	testkit.Must(t, err)
	s.awaitReplicas()
	return s
}

func (s *scenario) balsa(args ...string) error {
	args = append(args, "--brokers", s.cluster.Nodes[0].KafkaAddr)
	if out, err := exec.CommandContext(s.ctx, s.cluster.Binary(), args...).CombinedOutput(); err != nil {
		return fmt.Errorf("balsa %q: %w: %s", args, err, out)
	}
	return nil
}

func (s *scenario) awaitReplicas() {
	testkit.Must(s.t, s.cluster.WaitReady(s.ctx))
	for _, p := range protocols {
		testkit.Must(s.t, s.cluster.WaitCaughtUp(s.ctx, p.name, 1))
	}
}

func (s *scenario) moveLeader(topic string, to *harness.Node) {
	testkit.UntilOK(s.t, "the leader of "+topic+" moves", func() error {
		return s.balsa("partition", "transfer-leader", topic+":0", "--to", fmt.Sprint(to.ID))
	})
}

// sendDuring injects a fault while each protocol sends through a broker. Every protocol gets acknowledgements before
// and after the fault, on the same connection.
func (s *scenario) sendDuring(step string, gateway *harness.Node, fault func()) {
	var senders []*sender
	for _, p := range protocols {
		running := startSender(s.t, step, p.connect(s, gateway))
		senders = append(senders, running)
	}
	awaitProgress := func(when string) {
		for i, running := range senders {
			running.awaitProgress(fmt.Sprintf("%s sends %s the %s", protocols[i].name, when, step))
		}
	}

	awaitProgress("before")
	fault()
	awaitProgress("after")

	for i, p := range protocols {
		s.acknowledged[p.name] = append(s.acknowledged[p.name], senders[i].stop()...)
	}
}

// checkDeliveries reads each destination with its own protocol. It must have all acknowledged messages, in order.
// Duplicates and messages without an acknowledgement are allowed.
func (s *scenario) checkDeliveries(from *harness.Node) {
	for _, p := range protocols {
		want := s.acknowledged[p.name]
		s.t.Logf("%s has %d acknowledged messages", p.name, len(want))
		next := p.subscribe(s, from)
		for len(want) > 0 {
			body := next()
			if i := slices.Index(want, body); i > 0 {
				s.t.Fatalf("%s delivered %q, but not the earlier message %q", p.name, body, want[0])
			} else if i == 0 {
				want = want[1:]
			}
		}
	}
}
