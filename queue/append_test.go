package queue

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/balsa-broker/balsa/cluster"
	"github.com/balsa-broker/balsa/cluster/meta"
	clusterwire "github.com/balsa-broker/balsa/cluster/wire"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/loopback"
	wire "github.com/balsa-broker/balsa/protocol/amqp"
	"github.com/balsa-broker/balsa/protocol/fieldtable"
	"github.com/balsa-broker/balsa/queue/message"
	"github.com/balsa-broker/balsa/queue/refusal"
)

func TestMaxDelayedRefusesNoDeadLetter(t *testing.T) {
	s := oneBroker(t, meta.BalsaLevel)
	declared(t, s, "work", fieldtable.Table{"x-dead-letter-exchange": "later"})
	declareDurable(t, s, "due", fieldtable.Table{"x-max-delayed": int32(1)})
	succeeds(t, s.DeclareExchange(t.Context(), Exchange{
		VHost: "/", Name: "later", Type: meta.DelayedExchange, Arguments: fieldtable.Table{"x-delayed-type": "fanout"},
	}))
	bindAll(t, s, "later", "due")
	late := wire.Properties{Headers: fieldtable.Table{"x-delay": never}}
	succeeds(t, send(t, s, "later", "", "fills the queue", late))
	lacks(t, s, "due") // waits until the message is admitted

	succeeds(t, send(t, s, "", "work", "letter", late))
	got(t, s, "work", Rejected)
	drained(t, s, "work")
	lacks(t, s, "due")
	if n := s.leadOf(keyOf(s, "due")).report().Delayed; n != 2 {
		t.Errorf("%d messages are delayed, want the published one and the dead letter", n)
	}

	// Dead letters share a batch with the delayed messages of publishers, which are still refused.
	var heard confirms
	var out outgoing
	letters := []bool{false, true, true, false, false, true}
	for i, letter := range letters {
		m := &message.Message{Properties: []byte{0, 0}, Body: fmt.Append(nil, i), Letter: letter}
		if !letter {
			now, _ := s.clock()
			m = m.Delay(now + never)
		}
		out.add(nil, m, &heard, uint64(i), maxMessage)
	}
	s.pipeOf(keyOf(s, "due")).deliver(&out)
	for i, letter := range letters {
		if err := heard.errs[uint64(i)]; letter != (err == nil) {
			t.Fatalf("message %d (dead letter: %v) was answered with %v", i, letter, err)
		}
		if letter {
			punctual(t, s, "due", fmt.Sprint(i))
		}
	}
}

func TestLeaderSaysThatAPostponedBatchWasNotStored(t *testing.T) {
	s := oneBroker(t, meta.BalsaLevel)
	for flags, want := range map[byte]appendOutcome{
		0: appendLater, appendDelayed: appendLater, appendSplittable: appendNotYet, appendSplittable | appendDelayed: appendNotYet,
	} {
		payload := append(appendKey(nil, meta.PartitionKey{}), flags) // the broker does not have this partition
		answer, err := s.serveAppend(t.Context(), 1, append(payload, kafkaBatch("", "a", "b")...))
		if err != nil || appendOutcome(answer[0]) != want {
			t.Errorf("flags %d are answered with %v, %v; want %d", flags, answer, err, want)
		}
	}
}

// A leader does not check its limits for a batch with appendAgain, so only a batch that may be stored must have that flag.
func TestPipeMarksOnlyABatchThatMayBeStored(t *testing.T) {
	n, err := cluster.Start(t.Context(), cluster.Options{
		NodeID: 1, DataDir: t.TempDir(), ClusterListen: loopback.Any(t), GossipListen: loopback.Any(t), BootstrapExpect: 1, Logger: testLogger(),
	})
	succeeds(t, err)
	t.Cleanup(n.Kill)
	until(t, "the broker is ready", func() bool { return n.Ready() == nil })
	topics, errs := n.CreateTopics(t.Context(), []cluster.TopicSpec{{Name: "t", Partitions: 1, ReplicationFactor: 1}}, false)
	succeeds(t, errs...)
	outcomes := []appendOutcome{appendNotYet, appendNotYet, appendLater, appendNotYet, appendDone}
	marked := make(chan bool, len(outcomes))
	n.OnCall(clusterwire.KindAppend, func(_ context.Context, _ int32, payload []byte) ([]byte, error) {
		_, data, err := readKey(payload)
		marked <- data[0]&appendAgain != 0
		return outcomes[len(marked)-1].answer(data[0]), err
	})
	s := New(Options{Logger: testLogger()})
	s.node = n // the service is not started, so that the test answers its calls
	t.Cleanup(s.cancel)
	var out outgoing
	out.add(nil, &message.Message{Properties: []byte{0, 0}}, &confirms{}, 0, maxMessage)
	p := &pipe{s: s, key: meta.PartitionKey{Topic: topics[0].ID}, producerID: 1}
	succeeds(t, p.send(&out))
	for i, want := range []bool{false, false, false, true, true} {
		if again := <-marked; again != want {
			t.Errorf("attempt %d has appendAgain: %v", i, again)
		}
	}
}

func TestStoredMessagesSurviveALowerSizeLimit(t *testing.T) {
	const setting = "balsa.amqp.message.max.bytes"
	if config.ValidateBroker(setting, fmt.Sprint(maxMessageSetting)) != nil || config.ValidateBroker(setting, fmt.Sprint(maxMessageSetting+1)) == nil {
		t.Errorf("%d is not the maximum of %s", maxMessageSetting, setting)
	}
	s := oneBroker(t, meta.BalsaLevel)
	declared(t, s, "films", fieldtable.Table{})
	film := strings.Repeat("x", maxMessage+2*headerRoom)
	setForCluster(t, s, setting, fmt.Sprint(2*maxMessage))
	published(t, s, "films", "", film)
	setForCluster(t, s, setting, fmt.Sprint(maxMessage))
	refused(t, send(t, s, "", "films", film, wire.Properties{}), refusal.Invalid, setting)
	got(t, s, "films", Rejected)
	drained(t, s, "films")
	if n := s.deadLetters.dropped.Load(); n != 0 {
		t.Fatal("the dead letter was dropped")
	}
	if d := got(t, s, "dead", Done); string(d.Message.Body) != film {
		t.Errorf("%d bytes arrived", len(d.Message.Body))
	}
}
