package kafka

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/partition"
	"github.com/balsa-broker/balsa/protocol"
	"github.com/balsa-broker/balsa/service/auth/authtest"
)

var unsynced = map[string]string{"flush.policy": "replicated"}

// fetcher is a consumer's connection and fetch session. With finalEpoch it uses no session.
type fetcher struct {
	*rawConn
	id, epoch int32
}

func (f *fetcher) fetch(req *kmsg.FetchRequest, version int16) []kmsg.FetchResponseTopic {
	f.t.Helper()
	req.SessionID, req.SessionEpoch = f.id, f.epoch
	resp := f.ask(req, version).(*kmsg.FetchResponse)
	if resp.ErrorCode != 0 {
		f.t.Fatal(protocol.ErrorName(resp.ErrorCode))
	}
	if f.epoch != finalEpoch {
		f.id, f.epoch = resp.SessionID, f.epoch+1
	}
	return resp.Topics
}

// awaitRelease returns when the last fetch has released its session, so that another connection may use it.
func (f *fetcher) awaitRelease() { f.ask(apiVersionsRequest(), 3) }

// twinConsumer sends each random fetch twice. The second copy uses a new connection, which remembers nothing and
// therefore scans all partitions.
type twinConsumer struct {
	watching, scanning fetcher
	version            int16
	isolation          int8
	offsets            []int64 // by partition
	sent               []int64 // the offsets that the session has, or -1
}

func (c *twinConsumer) request(rng *rand.Rand, topic *meta.Topic) *kmsg.FetchRequest {
	req := fetchOf(topic.Name, topic.ID, 0)
	if rng.IntN(50) == 0 {
		c.isolation = 1 - c.isolation
	}
	req.IsolationLevel = c.isolation
	if rng.IntN(4) == 0 {
		req.MaxBytes = rng.Int32N(200)
	}
	sessionless := c.watching.epoch == finalEpoch
	order := rng.Perm(len(c.offsets))
	if sessionless && rng.IntN(10) == 0 {
		order = append(order, order[0])
	}
	for _, p := range order {
		if rng.IntN(40) == 0 {
			c.offsets[p] = max(0, c.offsets[p]+2-rng.Int64N(6))
		}
		switch {
		case p > 0 && rng.IntN(30) == 0:
			c.sent[p] = -1
			req.ForgottenTopics = append(req.ForgottenTopics,
				kmsg.FetchRequestForgottenTopic{Topic: topic.Name, TopicID: topic.ID, Partitions: []int32{int32(p)}})
		case sessionless || c.sent[p] != c.offsets[p]:
			c.sent[p] = c.offsets[p]
			req.Topics = append(req.Topics, fetchOf(topic.Name, topic.ID, c.offsets[p], int32(p)).Topics...)
		}
	}
	return req
}

func (c *twinConsumer) compare(req *kmsg.FetchRequest) error {
	c.scanning.rawConn = dialRaw(c.watching.t, c.watching.RemoteAddr().String())
	defer c.scanning.Close()
	got, want := c.watching.fetch(req, c.version), c.scanning.fetch(req, c.version)
	c.scanning.awaitRelease()
	if !reflect.DeepEqual(got, want) {
		return fmt.Errorf("got %+v\na full scan gives %+v", got, want)
	}
	for _, topic := range got {
		for _, p := range topic.Partitions {
			if len(p.RecordBatches) == 0 && p.ErrorCode != protocol.OffsetOutOfRange {
				continue
			}
			c.offsets[p.Partition] = p.HighWatermark
			if c.isolation == 1 {
				c.offsets[p.Partition] = p.LastStableOffset
			}
		}
	}
	return nil
}

// After any change, the very next response equals that of a full scan, with and without a session.
func TestFetchEqualsFullScan(t *testing.T) {
	t.Parallel()
	for seed := range uint64(3) {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) { compareWithFullScan(t, rand.New(rand.NewPCG(seed, 0))) })
	}
}

func compareWithFullScan(t *testing.T, rng *rand.Rand) {
	const partitions = 5
	var rights authtest.Rights
	node, _, producerAddr := startTxns(t, nil)
	_, addr := startServer(t, node, nil, withRights(t, &rights))
	topic, producer := node.topic("t", partitions, unsynced), dialRaw(t, producerAddr)
	var consumers []*twinConsumer
	for i, epoch := range []int32{initialEpoch, initialEpoch, finalEpoch, finalEpoch} {
		consumers = append(consumers, &twinConsumer{
			watching: fetcher{rawConn: dialRaw(t, addr), epoch: epoch},
			scanning: fetcher{epoch: epoch},
			version:  int16(12 + rng.IntN(2)), isolation: int8(i % 2),
			offsets: make([]int64, partitions+1), sent: slices.Repeat([]int64{-1}, partitions+1), // one does not exist
		})
	}
	spare := dialRaw(t, addr)
	var open [partitions]int64 // the producer of each partition's open transaction, or 0
	for step := range int64(200) {
		compare := func() {
			t.Helper()
			for i, c := range consumers {
				if rng.IntN(5) == 0 { // changes accumulate
					continue
				}
				if err := c.compare(c.request(rng, topic)); err != nil {
					t.Fatalf("step %d, consumer %d: %v", step, i, err)
				}
			}
		}
		p := rng.Int32N(partitions)
		local, _ := node.Partition(topic.ID, p)
		var err error
		switch action := rng.IntN(50); {
		case action < 20:
			producer.produce(topic, p, "a")
			producer.produce(topic, rng.Int32N(partitions), "b")
		case action < 32 && open[p] == 0:
			open[p] = step + 1
			guard := local.BeginTxnVerification(open[p], 0)
			err = local.AppendTxn(txnBatchOf(open[p], 0, 0, "c"), -1, guard, time.Minute).Result().Err
		case action < 32:
			marker := partition.Marker{ProducerID: open[p], Commit: rng.IntN(2) == 0}
			open[p] = 0
			err = local.AppendMarker(t.Context(), marker, time.Minute).Result().Err
		case action < 38:
			_, err = local.DeleteRecords(t.Context(), local.LastStableOffset())
		case action < 41:
			rights.Only(t, "read topic other")
			compare()
			rights.Only(t, "read topic t")
		case action < 43:
			node.change(func(img *meta.Image) { *img = *img.WithoutTopics(topic.ID) })
			compare()
			node.change(func(img *meta.Image) { *img = *img.WithTopics(topic) })
		case action < 44: // a new replica leads in a new epoch
			err = local.Close()
			compare()
			err = cmp.Or(err, node.open(topic, p, false), node.awaitLeader(testContext(t), topic, p))
		default: // a consumer continues on a connection that another one has used
			c := &consumers[rng.IntN(len(consumers))].watching
			c.awaitRelease()
			c.rawConn, spare = spare, c.rawConn
		}
		if err != nil {
			t.Fatalf("step %d: %v", step, err)
		}
		compare()
	}
}

// visitedNode counts the lookups of all partitions but the first.
type visitedNode struct {
	*soloNode
	visits atomic.Int64
}

func (n *visitedNode) Partition(t meta.TopicID, p int32) (*partition.Partition, bool) {
	if p > 0 {
		n.visits.Add(1)
	}
	return n.soloNode.Partition(t, p)
}

func TestFetchVisitsOnlyChangedPartitions(t *testing.T) {
	t.Parallel()
	node := &visitedNode{soloNode: newSolo(t)}
	_, addr := startServer(t, node, nil)
	for name, epoch := range map[string]int32{"session": initialEpoch, "sessionless": finalEpoch} {
		topic := node.topic(name, 4, unsynced)
		consumer, producer := fetcher{rawConn: dialRaw(t, addr), epoch: epoch}, dialRaw(t, addr)
		consumer.fetch(fetchOf(name, topic.ID, 0, 0, 1, 2, 3), 13)
		node.visits.Store(0)
		for offset := range int64(20) {
			req := fetchOf(name, topic.ID, offset, 0)
			req.MaxWaitMillis = 600_000
			if epoch == finalEpoch {
				req.Topics = append(req.Topics, fetchOf(name, topic.ID, 0, 1, 2, 3).Topics...)
			}
			producer.send(produceRequest(name, topic.ID, 0, batchOf(0, "a")), 13)
			if got := consumer.fetch(req, 13); len(got[0].Partitions[0].RecordBatches) == 0 {
				t.Fatalf("%s: %+v", name, got)
			}
		}
		if n := node.visits.Load(); n > 3 { // each may still have announced its election
			t.Errorf("%s: %d visits of unchanged partitions", name, n)
		}
	}
}

func TestFetchLeavesNoWatches(t *testing.T) {
	t.Parallel()
	node, _, addr := startSolo(t, nil)
	topic := node.topic("t", 3, unsynced)
	expect := func(want ...int) {
		t.Helper()
		testkit.UntilOK(t, "the watches", func() error {
			for p, n := range want {
				if local, _ := node.Partition(topic.ID, int32(p)); local.Watches() != n {
					return fmt.Errorf("partition %d has %d watches, want %d", p, local.Watches(), n)
				}
			}
			return nil
		})
	}
	c := fetcher{rawConn: dialRaw(t, addr)}
	c.ask(fetchOf("t", topic.ID, 0, 0, 0, 1), 13)
	expect(1, 1, 0)
	c.fetch(fetchOf("t", topic.ID, 0, 1, 2), 13)
	expect(0, 1, 1)
	req := fetchOf("t", topic.ID, 0)
	req.ForgottenTopics = []kmsg.FetchRequestForgottenTopic{{TopicID: topic.ID, Partitions: []int32{1}}}
	c.fetch(req, 13)
	expect(0, 0, 1)
	c.Close() // the session stays in the cache
	expect(0, 0, 0)
}

// A response that a quota has emptied reports nothing, so the next one must report the changes.
func TestThrottledFetchLosesNoChange(t *testing.T) {
	t.Parallel()
	quotas := map[meta.QuotaEntity]map[string]float64{entity("", "raw"): {meta.QuotaConsumerRate: 100}}
	node, _, addr, clock := quotaServer(t, quotas)
	topic := node.topic("t", 2, unsynced)
	c, other := fetcher{rawConn: dialRaw(t, addr)}, dialRaw(t, addr)
	other.produce(topic, 0, "a")
	other.produce(topic, 1, "a")
	c.fetch(fetchOf("t", topic.ID, 1, 0, 1), 13)
	local, _ := node.Partition(topic.ID, 1)
	if _, err := local.DeleteRecords(t.Context(), 1); err != nil {
		t.Fatal(err)
	}
	other.produce(topic, 0, string(make([]byte, 2000)))
	other.ask(fetchOf("t", topic.ID, 1, 0), 13) // uses up the quota
	if got := c.fetch(fetchOf("t", topic.ID, 0), 13); len(got) != 0 {
		t.Fatalf("not throttled: %+v", got)
	}
	clock.advance(time.Hour)
	got := c.fetch(fetchOf("t", topic.ID, 0), 13)[0].Partitions
	if len(got) != 2 || len(got[0].RecordBatches) == 0 || got[1].LogStartOffset != 1 {
		t.Errorf("%+v", got)
	}
}

// BenchmarkFetchNothingNew measures a fetch of 300 quiet partitions, without the network.
func BenchmarkFetchNothingNew(b *testing.B) {
	node, s, _ := startSolo(b, nil)
	topic := node.topic("t", 300, unsynced)
	var all []int32
	for _, p := range topic.Partitions {
		all = append(all, p.ID)
	}
	for name, epoch := range map[string]int32{"session": initialEpoch, "sessionless": finalEpoch} {
		b.Run(name, func(b *testing.B) {
			k := detached(b, s)
			k.watch = newFetchWatch()
			defer k.watch.close()
			req := fetchOf("t", topic.ID, 0, all...)
			req.Version, req.SessionEpoch = 13, epoch
			body := req.AppendTo(nil)
			fetch := requestContext{ctx: b.Context(), header: protocol.Header{Key: protocol.Fetch, Version: 13}}
			b.ReportAllocs()
			for b.Loop() {
				if err := k.serveFetch(&request{requestContext: fetch, body: body}); err != nil {
					b.Fatal(err)
				}
				if epoch != finalEpoch {
					session := s.sessions.lru.Back().Value.(*fetchSession)
					req.SessionID, req.SessionEpoch, req.Topics = session.id, session.epoch, nil
					body = req.AppendTo(body[:0])
				}
			}
		})
	}
}

// vacatedNode has no replicas once moved is set.
type vacatedNode struct {
	*soloNode
	moved atomic.Bool
}

func (n *vacatedNode) Partition(t meta.TopicID, p int32) (*partition.Partition, bool) {
	if n.moved.Load() {
		return nil, false
	}
	return n.soloNode.Partition(t, p)
}

func TestFetchReleasesRemovedReplicas(t *testing.T) {
	t.Parallel()
	node := &vacatedNode{soloNode: newSolo(t)}
	_, addr := startServer(t, node, nil)
	for _, name := range []string{"deleted", "moved"} {
		topic, c := node.topic(name, 1, unsynced), fetcher{rawConn: dialRaw(t, addr)}
		local, _ := node.Partition(topic.ID, 0)
		c.fetch(fetchOf(name, topic.ID, 0, 0), 13)
		if name == "deleted" {
			node.change(func(img *meta.Image) { *img = *img.WithoutTopics(topic.ID) })
		} else {
			node.moved.Store(true)
		}
		testkit.Must(t, local.Close())
		c.fetch(fetchOf(name, topic.ID, 0), 13)
		if local.Watches() != 0 {
			t.Errorf("the %s replica is still watched", name)
		}
	}
}
