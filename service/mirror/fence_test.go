package mirror_test

import (
	"errors"
	"net/http"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/internal/testkit"
)

func TestRuleM20FailoverClosesTheSource(t *testing.T) {
	t.Parallel()
	first, second := startBroker(t), startBroker(t)
	first.createTopic("orders", 1, nil)
	first.produce("orders", "copied")
	second.create(first.address, 1)

	// The source cannot reach the standby, which must not keep it open.
	first.writeFile(name+".properties", "bootstrap.servers="+second.address+"\nsecurity.protocol=NONSENSE\n")
	second.do(api.MirrorFailover, all)
	second.produce("orders", "new")
	testkit.Until(t, "the source is closed", func() bool {
		m, err := first.api.Mirror(t.Context(), name, false)
		return err == nil && m.State == api.MirrorClosed
	})
	second.awaitRound()
	if err := first.tryProduce("orders", "stray"); !errors.Is(err, kerr.PolicyViolation) {
		t.Fatalf("a write to the old primary: %v, want %v", err, kerr.PolicyViolation)
	}

	first.writeFile(name+".properties", "bootstrap.servers="+second.address+"\n")
	second.reverse()
	first.reads("orders", "0:copied", "1:new")
}

func TestTrialFailoverLeavesTheSourceOpen(t *testing.T) {
	t.Parallel()
	first, second := startBroker(t), startBroker(t)
	first.createTopic("orders", 1, nil)
	second.create(first.address, 1)
	second.do(api.MirrorFailover, trial)
	second.awaitRound()
	first.produce("orders", "still here")
	first.reads("orders", "0:still here")
}

// declareJobs creates a durable queue with two messages.
func (b *broker) declareJobs() {
	b.t.Helper()
	b.manage(http.MethodPut, object{"durable": true}, "queues", "/", "jobs")
	b.produce("jobs", "before", "before")
}

// publishJob sends a message to that queue as the clients of an exchange do.
func (b *broker) publishJob() error {
	message := object{"routing_key": "jobs", "payload": "job", "payload_encoding": "string", "properties": object{}}
	path := api.Path("exchanges", "/", "amq.default", "publish")
	_, err := b.api.Do(b.t.Context(), http.MethodPost, path, message, nil)
	return err
}

func (b *broker) expectClosedJobs(when string, closed bool) {
	b.t.Helper()
	for protocol, err := range map[string]error{"Kafka": b.tryProduce("jobs", "job"), "HTTP": b.publishJob()} {
		if (err != nil) != closed {
			b.t.Fatalf("publishing over %s %s: %v, want a refusal: %v", protocol, when, err, closed)
		}
	}
}

// failOverTo lets a standby fail over, and waits until that has closed this broker.
func (b *broker) failOverTo(standby *broker) {
	b.t.Helper()
	standby.do(api.MirrorFailover, all)
	testkit.Until(b.t, "the source is closed", func() bool {
		m, err := b.api.Mirror(b.t.Context(), name, false)
		return err == nil && m.State == api.MirrorClosed
	})
}

func TestRuleM20QueuesAreClosedUntilTheSwitchBack(t *testing.T) {
	t.Parallel()
	first, second := startBroker(t), startBroker(t)
	first.createTopic("orders", 1, nil)
	first.declareJobs()
	second.declareJobs() // it is no copy, so the messages stay where they are
	second.create(first.address, 1)
	first.failOverTo(second)
	first.expectClosedJobs("after the failover", true)
	second.expectClosedJobs("to the new primary", false)
	first.manage(http.MethodPost, object{"count": 1, "ackmode": "ack_requeue_false", "encoding": "auto"},
		"queues", "/", "jobs", "get")

	forced := api.MirrorChange{Force: true}
	second.do(api.MirrorReverse, forced)
	first.awaitState(api.MirrorCopying)
	first.awaitCopied(1)
	first.expectClosedJobs("to the standby", true)
	testkit.Must(t, equal(first.field("messages", "queues", "/", "jobs"), "1"))
	first.do(api.MirrorReverse, forced)
	first.awaitState(api.MirrorPromoted)
	first.expectClosedJobs("after the switch back", false)

	// A planned switch closes no queue.
	second.awaitState(api.MirrorCopying)
	second.awaitCopied(1)
	second.do(api.MirrorReverse, forced)
	second.awaitState(api.MirrorPromoted)
	first.expectClosedJobs("after a planned switch", false)
}

func TestRuleM20SourceWithOnlyQueuesIsClosed(t *testing.T) {
	t.Parallel()
	first, second := startBroker(t), startBroker(t)
	first.declareJobs()
	second.declareJobs()
	second.create(first.address, 0)
	first.failOverTo(second)
	first.expectClosedJobs("after the failover", true)
	first.do(api.MirrorFailover, trial)
	first.expectClosedJobs("after the operator has opened the source", false)
}
