package leader_test

import (
	"encoding/binary"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/testbed"
	"github.com/balsa-broker/balsa/internal/binfields"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/protocol/fieldtable"
	"github.com/balsa-broker/balsa/protocol/record"
	. "github.com/balsa-broker/balsa/service/queue"
	"github.com/balsa-broker/balsa/service/queue/leader"
	. "github.com/balsa-broker/balsa/service/queue/queuetest"
	"github.com/balsa-broker/balsa/service/queue/rpc"
)

// largeBatches returns a stream whose batches need many answers each. The body of a message begins with its offset.
func largeBatches(t testing.TB, count int) (*Service, meta.PartitionKey) {
	s := OneBroker(t, meta.BalsaLevel)
	if _, err := s.DeclareQueue(t.Context(), Declare{VHost: "/", Name: "log", Durable: true, Arguments: fieldtable.Table{"x-queue-type": "stream"}}); err != nil {
		t.Fatal(err)
	}
	key := meta.PartitionKey{Topic: s.Node.Image().Queue("/", "log").ID}
	for first := 0; first < count; first += 800 {
		var b record.Builder
		for i := first; i < first+800; i++ {
			body := append(binary.BigEndian.AppendUint64(nil, uint64(i)), make([]byte, 1000)...)
			b.Add(time.Now().UnixMilli(), nil, body, record.Header{Key: []byte("amount"), Value: fmt.Append(nil, i%100)})
		}
		batch := b.Build()
		testkit.Until(t, "a batch is stored", func() bool { return s.Store(t.Context(), key, batch) == nil })
	}
	return s, key
}

// askStream returns the next offset, and the messages of one answer.
func askStream(t testing.TB, s *Service, key meta.PartitionKey, from uint64, filter []byte) (uint64, *binfields.Reader) {
	question := binary.AppendVarint(append(rpc.AppendKey(nil, key), rpc.FromOffset), int64(from))
	answer, err := leader.ServeStream(s.Leaders, t.Context(), s.Self, append(question, filter...))
	if err != nil {
		t.Fatal(err)
	}
	r := &binfields.Reader{Rest: answer}
	return r.Uvarint(), r
}

// Readers that take turns in the same batches each get every message once, and no batch is kept when they are done.
func TestReadersOfLargeBatches(t *testing.T) {
	t.Parallel()
	const count = 2400
	s, key := largeBatches(t, count)
	places, kept := []uint64{0, 0, 777}, false
	for slices.Min(places) < count {
		for i, want := range places {
			if want == count {
				continue
			}
			next, r := askStream(t, s, key, want, nil)
			for ; len(r.Rest) > 0; want++ {
				r.Byte()
				if _, d := rpc.ReadDelivery(r, func(b []byte) string { return string(b) }); d.Number != want || binary.BigEndian.Uint64(d.Message.Body) != want {
					t.Fatalf("reader %d gets message %d instead of %d", i, d.Number, want)
				}
			}
			if places[i] = next; next != want {
				t.Fatalf("reader %d goes on at %d instead of %d", i, next, want)
			}
			kept = kept || s.PartialBytes() > 0
		}
	}
	if !kept {
		t.Error("no batch was kept")
	}
	askStream(t, s, key, 0, nil) // a reader that never comes back
	testkit.Until(t, "no batch is kept", func() bool { return s.PartialBytes() == 0 })
}

// BenchmarkStreamRead is what the leader does for one consumer that reads a stream of large batches from its beginning.
func BenchmarkStreamRead(b *testing.B) {
	const count = 20_000
	s, key := largeBatches(b, count)
	for name, filter := range map[string][]byte{"all": nil, "filtered": fieldtable.Append(nil, fieldtable.Table{"x-filter-sql": "amount > 98"})} {
		b.Run(name, func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				for next := uint64(0); next < count; {
					next, _ = askStream(b, s, key, next, filter)
				}
			}
			b.ReportMetric(float64(b.N*count)/b.Elapsed().Seconds(), "messages/s")
		})
	}
}

// Only an acknowledgement would free such messages, so a few idle clients could otherwise keep the whole pool.
func TestStreamConsumerBuffersNothingBeyondItsPrefetchWhileMemoryIsShort(t *testing.T) {
	testbed.Simulate(t, func(t *testing.T) {
		s := OneBroker(t, meta.BalsaLevel)
		DeclareDurable(t, s, "log", fieldtable.Table{"x-queue-type": "stream"})
		pool := &s.Memory.Deliveries
		others := pool.Limit() / 2
		pool.Add(others)
		c, wake := SubscribeAs(t.Context(), t, s, Consume{Queue: "log", Prefetch: 1, Arguments: fieldtable.Table{"x-stream-offset": "first"}})
		defer c.Close()
		body := string(make([]byte, 100_000))
		PublishBodies(t, s, "log", "", body)
		time.Sleep(time.Second)
		first := TakeOne(t, c, wake)
		PublishBodies(t, s, "log", "", body+"second")
		time.Sleep(time.Second)
		if buffered := pool.Used() - others; buffered != 0 {
			t.Errorf("%d bytes are buffered", buffered)
		}
		c.Settle(Acked, first.Number)
		if d := TakeOne(t, c, wake); string(d.Message.Body) != body+"second" {
			t.Error("the second message is wrong")
		}
	})
}
