package keyedload

import (
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/internal/testkit"
)

func startLoad(t *testing.T) (*Load, *kfake.Cluster) {
	broker, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.SeedTopics(5, "load"))
	testkit.Must(t, err)
	t.Cleanup(broker.Close)
	l, err := Start(t.Context(), Options{
		Topic: "load", Partitions: 5, Producers: 3, Window: 10, Payload: make([]byte, 20), RecordSize: 10,
		Timeout: time.Minute,
		Connect: func(opts ...kgo.Opt) (*kgo.Client, error) {
			return kgo.NewClient(append(opts, kgo.SeedBrokers(broker.ListenAddrs()...))...)
		},
	})
	testkit.Must(t, err)
	t.Cleanup(l.Close)
	return l, broker
}

func TestEachRunCountsItsOwnRecords(t *testing.T) {
	l, _ := startLoad(t)
	for _, rate := range []float64{0, 1000, 50} {
		r := l.Run(t.Context(), rate, 20*time.Millisecond)
		due := r.Acknowledged + r.NotSent
		if r.Failed != 0 || r.EndToEnd.Count() != uint64(r.Acknowledged) || (rate > 0 && due != int64(rate/50)) {
			t.Errorf("rate %v: %d acknowledged, %d not sent, %d failed, %d read",
				rate, r.Acknowledged, r.NotSent, r.Failed, r.EndToEnd.Count())
		}
	}
}

func TestSilentBrokerLeavesRecordsFailedOrNotSent(t *testing.T) {
	l, broker := startLoad(t)
	broker.ControlKey(kmsg.Produce.Int16(), func(kmsg.Request) (kmsg.Response, error, bool) {
		broker.KeepControl()
		return nil, nil, true
	})
	l.o.Timeout = time.Millisecond
	r := l.Run(t.Context(), 10_000, 20*time.Millisecond)
	if r.Failed > 30 || r.Failed+r.NotSent != 200 || (r.Failed > 0 && r.WriteError == nil) {
		t.Errorf("%d failed (%v), %d not sent", r.Failed, r.WriteError, r.NotSent)
	}
}

func TestRecordsOfOthersDoNotHideUnreadOnes(t *testing.T) {
	o := Options{Partitions: 1, Timeout: time.Millisecond}
	ours, other := &run{Options: o, id: 1}, &run{Options: o, id: 2}
	var b block
	read, lost := b.next(ours, ours.start), b.next(ours, ours.start)
	ours.answered(read, nil)
	ours.answered(lost, nil)
	partition := kgo.FetchPartition{Records: []*kgo.Record{read, b.next(other, other.start), {}}}
	ours.consumed(kgo.Fetches{{Topics: []kgo.FetchTopic{{Partitions: []kgo.FetchPartition{partition}}}}})
	if r := ours.finish(t.Context(), 2); r.Unread != 1 {
		t.Errorf("%d unread, want 1", r.Unread)
	}
}

func TestRecordsShareTheirAllocations(t *testing.T) {
	r := &run{Partitions: 10, Payload: make([]byte, 2048), RecordSize: 1024}
	var b block
	if n := testing.AllocsPerRun(1000, func() { r.answered(b.next(r, r.start), nil) }); n != 0 {
		t.Errorf("%v allocations per record", n)
	}
}
