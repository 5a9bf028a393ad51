//go:build integration

package mirrors

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// testFailures adds the brokers 2 and 3, which can fail without affecting Kafka's controller on broker 1.
func (k *kafka) testFailures(t *testing.T) {
	testkit.Must(t, k.process.AddBrokers(deadline(t), 2))
	target := k.startTarget(t, password)
	k.createOnNewBrokers(t, "failures.orders")
	target.mirror(t, "old", "--topics", `failures\..*`)
	k.failDuringTheCopy(t, target, "failures.orders")
	k.electUncleanly(t, target, "failures.unclean")
}

// createOnNewBrokers creates a topic with two partitions, which broker 2 leads and broker 3 follows.
func (k *kafka) createOnNewBrokers(t *testing.T, name string) {
	topic := kmsg.NewCreateTopicsRequestTopic()
	topic.Topic, topic.NumPartitions, topic.ReplicationFactor = name, -1, -1
	for p := range int32(2) {
		topic.ReplicaAssignment = append(topic.ReplicaAssignment,
			kmsg.CreateTopicsRequestTopicReplicaAssignment{Partition: p, Replicas: []int32{2, 3}})
	}
	request := kmsg.NewPtrCreateTopicsRequest()
	request.Topics = append(request.Topics, topic)
	response, err := request.RequestWith(deadline(t), k.client)
	testkit.Must(t, err)
	testkit.Must(t, kerr.ErrorForCode(response.Topics[0].ErrorCode))
	k.awaitReplicas(t, name, 2, 2)
}

// awaitReplicas waits until both partitions have the given leader and number of in-sync replicas.
func (k *kafka) awaitReplicas(t *testing.T, topic string, leader int32, inSync int) {
	t.Helper()
	until(t, "Kafka changes the replicas of "+topic, func() bool { return k.hasReplicas(t, topic, leader, inSync) })
}

func (k *kafka) hasReplicas(t *testing.T, topic string, leader int32, inSync int) bool {
	// The request goes to broker 1, because the client may choose a frozen broker otherwise.
	request := kmsg.NewPtrMetadataRequest()
	request.Topics = []kmsg.MetadataRequestTopic{{Topic: &topic}}
	response, err := request.RequestWith(deadline(t), k.client.SeedBrokers()[0])
	if err != nil || len(response.Topics[0].Partitions) == 0 {
		return false
	}
	return !slices.ContainsFunc(response.Topics[0].Partitions, func(p kmsg.MetadataResponseTopicPartition) bool {
		return p.Leader != leader || len(p.ISR) != inSync
	})
}

// failDuringTheCopy kills and freezes the leaders of both clusters under load. The copy must continue each time.
func (k *kafka) failDuringTheCopy(t *testing.T, target *site, topic string) {
	producer := k.startProducer(t, topic, 2)
	continues := func(after string) {
		t.Helper()
		since := time.Now()
		target.awaitStatus(t, "old", "the copy continues after "+after, func(m api.Mirror) bool {
			return m.CompleteUpTo.After(since) && m.Stopped == 0 && m.FirstCopy == 0
		})
	}
	id, err := target.Leader(deadline(t), topic, 0)
	testkit.Must(t, err)
	testkit.Must(t, target.Node(id).Kill())
	continues("a leader in Balsa was killed")
	testkit.Must(t, target.Node(id).Start())
	testkit.Must(t, target.WaitCaughtUp(deadline(t), topic, 2))

	id, err = target.Leader(deadline(t), topic, 1)
	testkit.Must(t, err)
	testkit.Must(t, target.Node(id).Pause())
	testkit.Must(t, target.WaitNewLeader(deadline(t), target.Node(id), topic, 1))
	testkit.Must(t, target.Node(id).Resume())
	continues("a leader in Balsa was frozen")

	testkit.Must(t, k.process.Nodes[1].Pause())
	k.awaitReplicas(t, topic, 3, 1)
	continues("a leader in Kafka was frozen")
	testkit.Must(t, k.process.Nodes[1].Resume())
	k.awaitReplicas(t, topic, 3, 2)
	continues("that leader returned")
	producer.stop(t)
	awaitCopy(t, k.site, target, topic)
}

// electUncleanly makes Kafka lose records that the mirror has copied. Kafka then writes other records at the same
// offsets of partition 0, and nothing to partition 1.
func (k *kafka) electUncleanly(t *testing.T, target *site, topic string) {
	k.createOnNewBrokers(t, topic)
	for p := range int32(2) {
		write(t, k.client, topic, p, "replicated", 10)
	}
	testkit.Must(t, k.process.Nodes[2].Kill())
	k.awaitReplicas(t, topic, 2, 1)
	for p := range int32(2) {
		write(t, k.client, topic, p, "lost", 10)
	}
	awaitCopy(t, k.site, target, topic, "failures.orders")
	copied := target.read(t, topic, false)

	// The pause keeps the mirror from seeing the shorter log of partition 0.
	target.run(t, "mirror", "pause", "old")
	testkit.Must(t, k.process.Nodes[1].Kill())
	testkit.Must(t, k.process.Launch(3))
	until(t, "Kafka elects broker 3", func() bool {
		// The election fails until broker 3 has joined and broker 2 counts as down.
		_, _ = k.admin.ElectLeaders(deadline(t), kadm.ElectLiveReplica,
			kadm.TopicsSet{topic: {0: {}, 1: {}}, "failures.orders": {0: {}, 1: {}}})
		return k.hasReplicas(t, topic, 3, 1) && k.hasReplicas(t, "failures.orders", 3, 1)
	})
	if first := write(t, k.newClient(t), topic, 0, "other", 30); first != 10 {
		t.Fatalf("Kafka continues at offset %d, so it has not truncated its log", first)
	}
	write(t, k.newClient(t), "failures.orders", 0, "after an election that lost nothing", 10)
	target.run(t, "mirror", "resume", "old")

	awaitCopy(t, k.site, target, "failures.orders")
	status := target.awaitStatus(t, "old", "both partitions stop", func(m api.Mirror) bool { return m.Stopped == 2 })
	t.Log(target.run(t, "mirror", "status", "old"))
	for _, x := range status.Topics {
		if stopped := x.State == api.MirrorStopped; stopped != (x.Name == topic) || stopped == (x.Reason == "") {
			t.Errorf("%s is %s, with the reason %q", x.Name, x.State, x.Reason)
		}
	}
	if err := Difference(copied, target.read(t, topic, false)); err != nil {
		t.Errorf("the stopped copy has changed: %v", err)
	}
	if _, _, refusal := target.fails(t, "mirror", "promote", "old"); !strings.Contains(refusal, "reset") {
		t.Errorf("the refusal does not name the next command: %s", refusal)
	}
	if status, _, printed := target.fails(t, "mirror", "verify", "old"); status != exitProblem {
		t.Errorf("verify does not report a difference: %s", printed)
	}
	target.run(t, "mirror", "reset", "old", "--topics", topic, "--yes")
	awaitCopy(t, k.site, target, topic)
}
