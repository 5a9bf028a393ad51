//go:build integration

package integration

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// batchesFrom counts the batches that a client read, by broker.
type batchesFrom struct {
	mu sync.Mutex
	n  map[int32]int
}

func (b *batchesFrom) OnFetchBatchRead(m kgo.BrokerMetadata, _ string, _ int32, _ kgo.FetchBatchMetrics) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.n[m.NodeID]++
}

func (b *batchesFrom) take() map[int32]int {
	b.mu.Lock()
	defer b.mu.Unlock()
	n := b.n
	b.n = map[int32]int{}
	return n
}

// rackReader reads a partition from its beginning in a rack, asks the leader again now and then where to read, and checks that every offset comes once, in order, as it was written.
type rackReader struct {
	t    *testing.T
	cl   *kgo.Client
	from *batchesFrom
	next int64
}

func newRackReader(t *testing.T, c *harness.Cluster, rack string, recheck time.Duration) *rackReader {
	t.Helper()
	r := &rackReader{t: t, from: &batchesFrom{n: map[int32]int{}}}
	cl, err := c.Client(kgo.ConsumeTopics("near"), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()), kgo.Rack(rack), kgo.WithHooks(r.from),
		kgo.FetchMaxWait(500*time.Millisecond), kgo.RequestTimeoutOverhead(3*time.Second),
		kgo.RecheckPreferredReplicaInterval(recheck)) // franz-go leaves a follower that is gone for no other reason
	testkit.Must(t, err)
	t.Cleanup(cl.Close)
	r.cl = cl
	return r
}

// until reads up to an offset.
func (r *rackReader) until(what string, offset int64) {
	r.t.Helper()
	began := time.Now()
	ctx := deadline(r.t, time.Minute)
	for r.next < offset {
		fs := r.cl.PollFetches(ctx)
		if ctx.Err() != nil {
			r.t.Fatalf("%s: stuck at offset %d of %d, batches by broker %v", what, r.next, offset, r.from.take())
		}
		for _, e := range fs.Errors() {
			r.t.Errorf("%s: %v", what, e.Err)
		}
		fs.EachRecord(func(x *kgo.Record) {
			if want := fmt.Sprint("value ", x.Offset); x.Offset != r.next || string(x.Value) != want {
				r.t.Fatalf("%s: offset %d holds %q, expected offset %d", what, x.Offset, x.Value, r.next)
			}
			r.next++
		})
	}
	r.t.Logf("%s: at offset %d after %v", what, r.next, time.Since(began).Round(time.Millisecond))
}

// A consumer that names its rack reads from the follower there, through kills, freezes and changes of the leader: every record
// once, in order, and never stuck (KIP-392).
func TestReadFromFollower(t *testing.T) {
	t.Parallel()
	racks := []string{"a", "b", "c"}
	c := harness.StartForTest(t, harness.Options{Nodes: 3, Racks: racks, Set: []string{
		"replica.selector.class=org.apache.kafka.common.replica.RackAwareReplicaSelector", "leader.imbalance.check.interval.seconds=3600",
		"balsa.raft.commit.timeout.ms=200", // followers hear of the last commit that soon
	}})
	testkit.Must(t, c.CreateTopic(deadline(t, 30*time.Second), "near", 1, 3, nil))
	w, err := c.Client(kgo.DefaultProduceTopic("near"), kgo.ProducerLinger(0))
	testkit.Must(t, err)
	defer w.Close()
	end := int64(0)
	produce := func(n int) int64 {
		t.Helper()
		for range n {
			r := &kgo.Record{Value: fmt.Append(nil, "value ", end)}
			testkit.Must(t, w.ProduceSync(deadline(t, 60*time.Second), r).FirstErr())
			if r.Offset != end {
				t.Fatalf("offset %d, expected %d", r.Offset, end)
			}
			end++
		}
		return end
	}
	leader := func() int32 {
		t.Helper()
		ctx := deadline(t, 30*time.Second)
		for {
			topics, err := kadm.NewClient(w).ListTopics(ctx, "near")
			if l := topics["near"].Partitions[0].Leader; err == nil && l > 0 && c.Node(l).Running() {
				return l
			}
			if ctx.Err() != nil {
				t.Fatal("no leader")
			}
			time.Sleep(100 * time.Millisecond)
		}
	}
	whole := func() { t.Helper(); testkit.Must(t, c.WaitInSync(deadline(t, 60*time.Second), "near", 0)) }
	onlyFrom := func(what string, r *rackReader, node int32) error {
		n := r.from.take()
		if n[node] == 0 || len(n) > 1 {
			return fmt.Errorf("%s: batches by broker %v, all were to come from %d", what, n, node)
		}
		return nil
	}
	// anew is another reader, which reads from the follower as soon as the leader holds that for alive and in sync.
	anew := func(near int32, recheck time.Duration) *rackReader {
		t.Helper()
		ctx := deadline(t, 30*time.Second)
		for {
			r := newRackReader(t, c, racks[near-1], recheck)
			r.until("anew", end)
			n := r.from.take()
			if n[near] > 0 && len(n) == 1 {
				return r
			}
			if ctx.Err() != nil {
				t.Fatalf("batches by broker %v, all were to come from %d", n, near)
			}
			r.cl.Close()
			time.Sleep(200 * time.Millisecond)
		}
	}
	whole()
	produce(50)
	placed := func(l, near int32) error {
		r := anew(near, time.Hour)
		defer r.cl.Close()
		for range 20 {
			produce(10)
			time.Sleep(10 * time.Millisecond)
		}
		r.until("as it is written", end)
		err := onlyFrom("as it is written", r, near)
		// A consumer of the leader's rack, of a rack that no broker is in, and of none, reads from the leader.
		for _, rack := range []string{racks[l-1], "elsewhere", ""} {
			other := newRackReader(t, c, rack, time.Hour)
			other.until("rack "+rack, end)
			err = errors.Join(err, onlyFrom("rack "+rack, other, l))
			other.cl.Close()
		}
		return err
	}
	var l, near int32
	for ctx, tries := deadline(t, 2*time.Minute), 1; ; tries++ { // again if one stood still: another leads, or the follower was out of sync
		l = leader()
		near = l%3 + 1 // a follower
		err := placed(l, near)
		if err == nil {
			break
		}
		if now, _ := c.Leader(ctx, "near", 0); now == l && tries >= 3 || ctx.Err() != nil {
			t.Fatal(err)
		}
		t.Log(err)
	}

	r := anew(near, 5*time.Second)
	testkit.Must(t, c.Node(near).Kill())
	r.until("its broker was killed", produce(50))
	testkit.Must(t, c.Node(near).Start())
	testkit.Must(t, c.WaitReady(deadline(t, 30*time.Second)))
	whole()
	r.until("it is back", produce(20))
	r.cl.Close()

	if rounds(1) > 1 { // it takes the client's timeouts
		r = anew(near, 5*time.Second)
		testkit.Must(t, c.Node(near).Pause())
		r.until("its broker is frozen", produce(50))
		testkit.Must(t, c.Node(near).Resume())
		whole()
		r.until("it goes on", produce(20))
		r.cl.Close()
	}

	r = anew(near, 5*time.Second)
	l = leader()
	testkit.Must(t, c.Node(l).Kill())
	r.until("the leader was killed", produce(50))
	testkit.Must(t, c.Node(l).Start())
	testkit.Must(t, c.WaitReady(deadline(t, 30*time.Second)))
	whole()
	until(t, "the preferred broker is elected", func(ctx context.Context) error { // refused while its broker stands still
		out, err := balsa(ctx, c, "partition", "transfer-leader", "near:0", "--to", fmt.Sprint(near))
		t.Log(out)
		return err
	})
	r.until("its own broker leads", produce(50))
}
