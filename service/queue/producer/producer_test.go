package producer

import (
	"context"
	"errors"
	"testing"

	"github.com/balsa-broker/balsa/cluster"
	"github.com/balsa-broker/balsa/cluster/admin"
	"github.com/balsa-broker/balsa/cluster/clustertest"
	"github.com/balsa-broker/balsa/cluster/meta"
	clusterwire "github.com/balsa-broker/balsa/cluster/wire"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/service/queue/host"
	"github.com/balsa-broker/balsa/service/queue/message"
	"github.com/balsa-broker/balsa/service/queue/rpc"
)

// A leader does not check its limits for a batch with appendAgain, so only a batch that may be stored must have that flag.
func TestPipeMarksOnlyABatchThatMayBeStored(t *testing.T) {
	t.Parallel()
	n := clustertest.Start(t, cluster.Options{})
	clustertest.WaitReady(t, n)
	topics, errs := n.Admin.CreateTopics(t.Context(),
		[]admin.TopicSpec{{Name: "t", Partitions: 1, ReplicationFactor: 1}}, false)
	testkit.Must(t, errs[0])
	outcomes := []rpc.AppendOutcome{rpc.AppendNotStored, rpc.AppendNotStored, rpc.AppendRetry, rpc.AppendNotStored, rpc.AppendStored}
	marked := make(chan bool, len(outcomes))
	n.OnCall(clusterwire.KindAppend, func(_ context.Context, _ int32, payload []byte) ([]byte, error) {
		_, data, err := rpc.ReadKey(payload)
		marked <- data[0]&rpc.FlagResent != 0
		return outcomes[len(marked)-1].Answer(data[0]), err
	})
	s := New(&rpc.Client{Host: host.New(nil, nil)}, nil)
	s.Attach(n)
	t.Cleanup(s.Stop)
	var out batch
	out.add(nil, &message.Message{Properties: []byte{0, 0}}, &lastError{}, 0, rpc.MaxMessage)
	p := &producer{s: s, key: meta.PartitionKey{Topic: topics[0].ID}, producerID: 1}
	testkit.Must(t, p.send(&out))
	for i, want := range []bool{false, false, false, true, true} {
		if again := <-marked; again != want {
			t.Errorf("attempt %d has appendAgain: %v", i, again)
		}
	}
}

// Each message that waits to be stored counts once, in whichever batch it is.
func TestWaiting(t *testing.T) {
	s := New(&rpc.Client{Host: host.New(nil, nil)}, nil)
	s.producers[meta.PartitionKey{}] = &producer{running: true, sending: 1, full: []batch{{count: 10}, {count: 20}}, next: batch{count: 300}}
	if n, _ := s.Unconfirmed(); n != 331 {
		t.Errorf("%d messages wait, want 331", n)
	}
}

// Rule Q8: the refusal of one queue reaches the publisher, also if another queue commits the message afterwards.
func TestRuleQ8OneRefusalFailsThePublish(t *testing.T) {
	var heard lastError
	all := &fanoutConfirmer{c: &heard, tag: [1]uint64{1}}
	all.left.Store(2)
	all.Confirmed([]uint64{1}, rpc.ErrQueueFull)
	all.Confirmed([]uint64{1}, nil)
	if err := heard.err; !errors.Is(err, rpc.ErrQueueFull) {
		t.Fatalf("the publisher receives %v, want the refusal", err)
	}
}

type lastError struct{ err error }

func (l *lastError) Confirmed(_ []uint64, err error) { l.err = err }
