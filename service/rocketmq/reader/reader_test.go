package reader

import (
	"context"
	"fmt"
	"net/netip"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/cluster/admin"
	"github.com/balsa-broker/balsa/cluster/locate"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/binfields"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/protocol/record"
	wire "github.com/balsa-broker/balsa/protocol/rocketmq"
	"github.com/balsa-broker/balsa/service/queue/queuetest"
)

// stage is a cluster with a topic of one partition, and a Reader on each broker.
type stage struct {
	*testing.T
	brokers []*queuetest.Broker
	readers []*Reader
	key     meta.PartitionKey
}

func newStage(t *testing.T, brokers int, replicas ...int32) *stage {
	s := &stage{T: t, brokers: queuetest.Cluster(t, brokers)}
	for _, b := range s.brokers {
		r := New(b.Node, b.Waker)
		t.Cleanup(r.Close)
		s.readers = append(s.readers, r)
	}
	topics, errs := s.brokers[0].Node.Admin.CreateTopics(t.Context(), []admin.TopicSpec{
		{Name: "orders", Partitions: -1, ReplicationFactor: -1, Assignment: map[int32][]int32{0: replicas}},
	}, false)
	testkit.Must(t, errs[0])
	s.key = meta.PartitionKey{Topic: topics[0].ID}
	return s
}

// store appends a batch whose records have the given tags.
func (s *stage) store(codec int8, tags ...string) {
	b := record.Builder{Codec: codec}
	for _, tag := range tags {
		b.Add(time.Now().UnixMilli(), nil, []byte("body"), record.Header{Key: []byte("TAGS"), Value: []byte(tag)})
	}
	testkit.Must(s, s.brokers[0].Store(s.Context(), s.key, b.Build()))
}

func (s *stage) request(offset int64) *Request {
	return &Request{Key: s.key, Topic: "orders", Offset: offset, MaxMessages: 2, MaxBytes: 1 << 20, Wait: time.Hour}
}

func (s *stage) read(broker int, q *Request) Result {
	s.Helper()
	res, err := s.readers[broker].Read(s.Context(), q, nil)
	testkit.Must(s, err)
	return res
}

func (s *stage) offsets(res Result) (offsets []int64) {
	for rest := res.Body; len(rest) > 0; {
		m, after, err := wire.ReadMessage(rest)
		testkit.Must(s, err)
		offsets, rest = append(offsets, m.Offset), after
	}
	return offsets
}

func (s *stage) leader() int {
	var l locate.Leader
	testkit.Until(s, "there is a leader", func() (ok bool) {
		l,
			ok = s.brokers[0].Node.Leader(s.key.Topic, 0)
		return ok
	})
	return int(l.Node - 1)
}

// The three brokers are a leader, a follower, and one without a replica.
func TestEveryBrokerReadsTheSame(t *testing.T) {
	t.Parallel()
	s := newStage(t, 3, 1, 2)
	var waiting []Result
	for broker := range s.readers {
		waiting = append(waiting, s.read(broker, s.request(0)))
	}
	s.store(record.CodecNone, "a", "b", "a")
	for _, res := range waiting {
		if res.Status != NoNews {
			t.Fatalf("%+v", res)
		}
		testkit.Until(t, "the waiting reader is woken", func() bool {
			select {
			case <-res.Changed:
				return true
			default:
				return false
			}
		})
	}
	s.store(record.CodecZstd, "b", "b", "a", "c", "c")
	for broker := range s.readers {
		for f, want := range map[Filter]string{
			{}:                          "[0 1 2 3 4 5 6 7]",
			{false, " a || || c"}:       "[0 2 5 6 7]",
			{true, "TAGS = 'b'"}:        "[1 3 4]",
			{true, "missing IS NULL"}:   "[0 1 2 3 4 5 6 7]",
			{false, "nothing matches"}:  "[]",
			{false, "not|expressible "}: "[0 1 2 3 4 5 6 7]",
		} {
			var got []int64
			for q := s.request(0); q.Offset < 8; {
				q.Filter = f
				res := s.read(broker, q)
				if res.Next <= q.Offset || res.Count > q.MaxMessages || (res.Status == Found) != (res.Count > 0) {
					t.Fatalf("%+v", res)
				}
				got, q.Offset = append(got, s.offsets(res)...), res.Next
			}
			if fmt.Sprint(got) != want {
				t.Errorf("broker %d, filter %v: got %v, want %s", broker+1, f, got, want)
			}
		}
		small := s.request(4)
		small.MaxBytes = 1
		if res := s.read(broker, small); fmt.Sprint(s.offsets(res), res.Next) != "[4] 5" {
			t.Errorf("a read of one byte: %+v", res)
		}
		for offset, next := range map[int64]int64{-1: 0, 9: 8} {
			if res := s.read(broker, s.request(offset)); res.Status != OutOfRange || res.Next != next {
				t.Errorf("offset %d: %+v", offset, res)
			}
		}
		if b, err := s.readers[broker].Bounds(t.Context(), s.key); err != nil || b.End != 8 || b.FirstTime <= 0 ||
			b.LastTime < b.FirstTime {
			t.Errorf("%+v, %v", b, err)
		}
	}
}

func TestRuleR4OnlyAVerifiedLeaderTellsTheEnd(t *testing.T) {
	t.Parallel()
	s := newStage(t, 3, 1, 2, 3)
	s.store(record.CodecNone, "a", "b")
	leader := s.leader()
	p, _ := s.brokers[leader].Node.Partition(s.key.Topic, 0)
	_, err := p.DeleteRecords(t.Context(), 1)
	testkit.Must(t, err)
	for i, b := range s.brokers {
		if i != leader {
			b.Kill()
		}
	}
	// The leader does not know yet that it has lost its majority.
	brief := func() context.Context {
		ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
		t.Cleanup(cancel)
		return ctx
	}
	r := s.readers[leader]
	if log, err := r.Range(brief(), s.key); err == nil {
		t.Errorf("it tells the range %+v", log)
	}
	for _, offset := range []int64{0, 100} {
		if res, err := r.Read(brief(), s.request(offset), nil); err == nil {
			t.Errorf("it answers a read at %d with %+v", offset, res)
		}
	}
}

func FuzzCalls(f *testing.F) {
	q := Request{
		Topic: "t", Host: netip.MustParseAddrPort("[::1]:2"), Offset: 3, Filter: Filter{true, "a"},
		MaxMessages: 4, Wait: time.Second,
	}
	f.Add(q.encode()[21:])
	f.Fuzz(func(t *testing.T, b []byte) {
		_, _ = decodeResult(b)
		var q, again Request
		in := binfields.Reader{Rest: b}
		if q.decode(&in); in.Bad || q.Wait < 0 || q.Wait > time.Hour || q.Wait%time.Millisecond != 0 {
			return
		}
		if again.decode(&binfields.Reader{Rest: q.encode()[21:]}); again != q {
			t.Fatalf("got %+v, want %+v", again, q)
		}
	})
}
