package coordinator_test

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster"
	"github.com/balsa-broker/balsa/cluster/admin"
	"github.com/balsa-broker/balsa/cluster/clustertest"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/protocol/record"
	"github.com/balsa-broker/balsa/segment"
	"github.com/balsa-broker/balsa/service/coordinator"
)

// counters is a State with a sum per key, and the sums of open transactions.
type counters struct {
	sums    map[string]int64
	pending map[int64]map[string]int64
}

func newCounters() *counters {
	return &counters{sums: map[string]int64{}, pending: map[int64]map[string]int64{}}
}

func (c *counters) Replay(r coordinator.Record, at coordinator.Position) {
	v := int64(binary.BigEndian.Uint64(r.Value))
	if at.ProducerID >= 0 {
		if c.pending[at.ProducerID] == nil {
			c.pending[at.ProducerID] = map[string]int64{}
		}
		c.pending[at.ProducerID][string(r.Key)] += v
		return
	}
	c.sums[string(r.Key)] += v
}

func (c *counters) EndTxn(id int64, _ int16, commit bool) {
	if commit {
		for k, v := range c.pending[id] {
			c.sums[k] += v
		}
	}
	delete(c.pending, id)
}

func (c *counters) Snapshot() []byte {
	var b strings.Builder
	for _, k := range slices.Sorted(maps.Keys(c.sums)) {
		fmt.Fprintf(&b, "%s=%d\n", k, c.sums[k])
	}
	return []byte(b.String())
}

func (c *counters) Restore(b []byte) error {
	*c = *newCounters()
	for l := range strings.Lines(string(b)) {
		var v int64
		k, n, _ := strings.Cut(strings.TrimSpace(l), "=")
		if _, err := fmt.Sscan(n, &v); err != nil {
			return err
		}
		c.sums[k] = v
	}
	return nil
}

func add(key string, v int64) coordinator.Record {
	return coordinator.Record{Key: []byte(key), Value: binary.BigEndian.AppendUint64(nil, uint64(v))}
}

type runtime = coordinator.Runtime[*counters]

func newRuntime(o coordinator.Options[*counters]) *runtime {
	o.Topic, o.NewState = "__sums", newCounters
	o.Spec = func() admin.TopicSpec {
		return admin.TopicSpec{
			Partitions: 3, ReplicationFactor: -1,
			Configs: map[string]string{"segment.bytes": "1048576"},
		}
	}
	return coordinator.New(o)
}

func start(t *testing.T, dir string, r *runtime) *cluster.Node {
	t.Helper()
	n := clustertest.Start(t, cluster.Options{DataDir: dir, Machine: coordinator.Machines(r)})
	r.Attach(n.WithAdmin())
	clustertest.WaitReady(t, n)
	return n
}

// lead finds the coordinator of key, which creates the topic, and returns the local leadership.
func lead(t *testing.T, r *runtime, key string) *coordinator.Lead[*counters] {
	t.Helper()
	var l *coordinator.Lead[*counters]
	testkit.Until(t, "this broker is the coordinator", func() bool {
		node, err := r.Find(t.Context(), key)
		if err == nil && node != 1 {
			t.Fatalf("coordinator %d", node)
		}
		l, err = r.Lead(key)
		return err == nil
	})
	return l
}

func sum(l *coordinator.Lead[*counters], key string) (v int64) {
	l.View(func(c *counters) { v = c.sums[key] })
	return v
}

func TestStateSurvivesARestart(t *testing.T) {
	dir := t.TempDir()
	var began, ended atomic.Int32
	o := coordinator.Options[*counters]{
		Begin: func(l *coordinator.Lead[*counters]) { l.Local = "mine"; began.Add(1) },
		End:   func(*coordinator.Lead[*counters]) { ended.Add(1) },
	}
	r := newRuntime(o)
	if _, err := r.Lead("a"); !errors.Is(err, coordinator.ErrNotAvailable) {
		t.Fatalf("without a node: %v", err)
	}
	n := start(t, dir, r)
	if _, err := r.Lead("a"); !errors.Is(err, coordinator.ErrNotAvailable) {
		t.Fatalf("without a topic: %v", err)
	}
	l := lead(t, r, "a")
	if l.Local != "mine" {
		t.Fatalf("local %v", l.Local)
	}
	if !n.Image().Topic("__sums").Internal {
		t.Fatal("the topic is not internal")
	}
	// Concurrent decisions share batches, and each sees all earlier ones.
	const each, writers = 20, 16
	var wg sync.WaitGroup
	for range writers {
		wg.Go(func() {
			for range each {
				_, err := coordinator.Decide(t.Context(), l, "a", func() (int, error) {
					before := sum(l, "a")
					if err := l.Append(add("a", 1)); err != nil {
						return 0, err
					}
					if after := sum(l, "a"); after != before+1 {
						t.Errorf("%d, then %d", before, after)
					}
					return 0, nil
				})
				if err != nil {
					t.Error(err)
				}
			}
		})
	}
	for i := range writers * each {
		wg.Go(func() {
			if err := l.Append(add(fmt.Sprint(i), int64(i)), add("all", 1)); err != nil {
				t.Error(err)
			}
		})
	}
	wg.Wait()
	if err := l.Verify(t.Context()); err != nil {
		t.Fatal(err)
	}
	if s := l.Log().Status(); s.LastIndex > 2*each*writers-40 { // each append on its own
		t.Fatalf("%d entries for %d records", s.LastIndex, s.HighWatermark)
	}
	if sum(l, "all") != each*writers || sum(l, "a") != each*writers {
		t.Fatalf("sums %d, %d", sum(l, "all"), sum(l, "a"))
	}
	if err := n.Close(t.Context()); err != nil {
		t.Fatal(err)
	}
	if err := l.Append(add("a", 1)); !errors.Is(err, coordinator.ErrNotCoordinator) {
		t.Fatalf("append after the end: %v", err)
	}
	testkit.Until(t, "every Begin has its End", func() bool { return ended.Load() == began.Load() })

	r = newRuntime(coordinator.Options[*counters]{})
	start(t, dir, r)
	if l := lead(t, r, "a"); sum(l, "a") != each*writers || sum(l, "7") != 7 {
		t.Fatalf("after the restart: %d, %d", sum(l, "a"), sum(l, "7"))
	}
	testkit.Until(t, "three partitions are led again", func() bool {
		leads, complete := r.Leads()
		return complete && len(leads) == 3
	})
}

// A decision too large to replicate is rejected immediately, and later ones are still logged.
func TestDecisionTooLarge(t *testing.T) {
	r := newRuntime(coordinator.Options[*counters]{})
	start(t, t.TempDir(), r)
	l := lead(t, r, "a")
	if err := l.Append(coordinator.Record{Key: []byte("a"), Value: make([]byte, 65<<20)}); !errors.Is(err, kerr.UnknownServerError) {
		t.Fatal(err)
	}
	if err := l.Append(add("a", 1)); err != nil || sum(l, "a") != 1 {
		t.Fatalf("%v, %d", err, sum(l, "a"))
	}
}

// A decision whose client has disconnected keeps its key locked until its outcome is known.
func TestDecideKeepsTheKey(t *testing.T) {
	r := newRuntime(coordinator.Options[*counters]{})
	start(t, t.TempDir(), r)
	l := lead(t, r, "a")
	ctx, cancel := context.WithCancel(t.Context())
	entered, release := make(chan struct{}), make(chan struct{})
	go func() { <-entered; cancel() }()
	_, err := coordinator.Decide(ctx, l, "a", func() (int, error) {
		close(entered)
		<-release
		return 0, l.Append(add("a", 1))
	})
	if !errors.Is(err, kerr.RequestTimedOut) {
		t.Fatalf("abandoned: %v", err)
	}
	next := make(chan int64)
	go func() {
		v, _ := coordinator.Decide(t.Context(), l, "a", func() (int64, error) { return sum(l, "a"), nil })
		next <- v
	}()
	if _, err := coordinator.Decide(t.Context(), l, "b", func() (int, error) { return 0, nil }); err != nil {
		t.Fatal(err)
	}
	select {
	case <-next:
		t.Fatal("two decisions of one key at once")
	case <-time.After(10 * time.Millisecond):
	}
	// A decision that is still queued when its client disconnects never runs.
	gone, cancelGone := context.WithCancel(t.Context())
	cancelGone()
	late := make(chan struct{})
	if _, err := coordinator.Decide(gone, l, "a", func() (int, error) { close(late); return 0, nil }); !errors.Is(err, kerr.RequestTimedOut) {
		t.Fatalf("gone: %v", err)
	}
	close(release)
	if v := <-next; v != 1 {
		t.Fatalf("the next decision saw %d", v)
	}
	if _, err := coordinator.Decide(t.Context(), l, "a", func() (int, error) { return 0, nil }); err != nil {
		t.Fatal(err)
	}
	select {
	case <-late:
		t.Error("a decision for a client that went before its turn")
	default:
	}
}

func TestApplyTransactions(t *testing.T) {
	r := newRuntime(coordinator.Options[*counters]{})
	m := r.Machine(0).(*coordinator.Shard[*counters])
	apply := func(b record.Batch) { m.Apply(segment.Entry{Type: segment.Batch}, b) }
	write := func(id int64, key string, v int64) {
		b := record.Builder{Transactional: true, HasProducer: true, ProducerID: id, ProducerEpoch: 1, BaseSequence: -1}
		rec := add(key, v)
		b.Add(1, rec.Key, rec.Value)
		apply(b.Build())
	}
	write(7, "a", 1)
	write(8, "a", 10)
	write(9, "a", 100)
	apply(record.BuildControl(7, 1, 2, true, 0))
	apply(record.BuildControl(8, 1, 2, false, 0))
	m.View(func(c *counters) {
		if c.sums["a"] != 1 || len(c.pending) != 1 {
			t.Fatalf("%v, %v", c.sums, c.pending)
		}
	})
}

// The numbers are those of Java's String.hashCode.
func TestPartitionOf(t *testing.T) {
	for _, c := range []struct {
		key  string
		n    int32
		want int32
	}{
		{"", 50, 0},
		{"a", 50, 97 % 50},
		{"hello", 50, 99162322 % 50},
		{"console-consumer-12345", 1, 0},
		{"polygenelubricants", 50, 0},     // hashCode is the smallest int
		{"orders-eu", 50, 390714216 % 50}, // -390714216
		{"é", 50, 233 % 50},
		{"𝄞", 1 << 30, (31*0xd834 + 0xdd1e) % (1 << 30)},
	} {
		if got := coordinator.PartitionOf(c.key, c.n); got != c.want {
			t.Errorf("%q: %d, want %d", c.key, got, c.want)
		}
	}
}

func TestForward(t *testing.T) {
	r := newRuntime(coordinator.Options[*counters]{})
	n := start(t, t.TempDir(), r)
	req := kmsg.NewPtrWriteTxnMarkersRequest()
	req.Version, req.Markers = 2, []kmsg.WriteTxnMarkersRequestMarker{{ProducerID: 7}}
	if _, err := n.Forward(t.Context(), 1, req); err == nil {
		t.Fatal("forwarded to a broker that does not serve")
	}
	n.OnForwarded(func(_ context.Context, from int32, req kmsg.Request) (kmsg.Response, error) {
		f := req.(*kmsg.WriteTxnMarkersRequest)
		resp := f.ResponseKind().(*kmsg.WriteTxnMarkersResponse)
		resp.Markers = []kmsg.WriteTxnMarkersResponseMarker{{ProducerID: f.Markers[0].ProducerID + int64(from)}}
		return resp, nil
	})
	resp, err := n.Forward(t.Context(), 1, req)
	if err != nil {
		t.Fatal(err)
	}
	if m := resp.(*kmsg.WriteTxnMarkersResponse).Markers; len(m) != 1 || m[0].ProducerID != 8 {
		t.Fatalf("%+v", m)
	}
}

var _ coordinator.Node = cluster.NodeWithAdmin{}

// A listing that misses a moving partition returns a retriable error. The Java client does not retry NOT_COORDINATOR
// here.
func TestListOfAMovingCoordinatorIsAskedForAgain(t *testing.T) {
	if got := coordinator.ListCode(coordinator.ErrNotCoordinator); got != kerr.CoordinatorLoadInProgress.Code {
		t.Errorf("code %d", got)
	}
	if got := coordinator.ListCode(nil); got != 0 {
		t.Errorf("without an error: %d", got)
	}
}
