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

func TestRule27RefusalAfterAnUncertainAttemptIsUnknown(t *testing.T) {
	t.Parallel()
	n := clustertest.Start(t, cluster.Options{})
	clustertest.WaitReady(t, n)
	spec := admin.TopicSpec{Name: "t", Partitions: 1, ReplicationFactor: 1}
	topics, errs := n.Admin.CreateTopics(t.Context(), []admin.TopicSpec{spec}, false)
	testkit.Must(t, errs[0])
	answers := make(chan rpc.AppendOutcome, 2)
	n.OnCall(clusterwire.KindAppend, func(context.Context, int32, []byte) ([]byte, error) {
		return (<-answers).Answer(rpc.FlagSplittable), nil
	})
	s := New(&rpc.Client{Host: host.New(nil, nil)}, nil)
	s.Attach(n)
	t.Cleanup(s.Stop)
	for _, first := range []rpc.AppendOutcome{rpc.AppendNotStored, rpc.AppendRetry} {
		for last, refusal := range map[rpc.AppendOutcome]error{
			rpc.AppendTooLarge: rpc.ErrTooLarge, rpc.AppendDiskFull: rpc.ErrQueueFull,
		} {
			answers <- first
			answers <- last
			var out batch
			out.add(nil, &message.Message{Properties: []byte{0, 0}}, &lastError{}, 0, rpc.MaxMessage)
			p := &producer{s: s, key: meta.PartitionKey{Topic: topics[0].ID}, producerID: 1, temporary: true}
			err, unknown := p.send(&out), first == rpc.AppendRetry
			if errors.Is(err, rpc.ErrUnknownOutcome) != unknown || errors.Is(err, refusal) == unknown {
				t.Errorf("answers %d and %d: %v", first, last, err)
			}
			if unknown && p.producerID == 1 {
				t.Errorf("answers %d and %d: the next batch reuses the sequence number", first, last)
			}
		}
	}
}
