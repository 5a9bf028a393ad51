package keyindex_test

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/cluster/admin"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/testbed"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/protocol/record"
	"github.com/balsa-broker/balsa/service/queue"
	"github.com/balsa-broker/balsa/service/queue/keyindex"
	"github.com/balsa-broker/balsa/service/queue/message"
	"github.com/balsa-broker/balsa/service/queue/queuetest"
)

const batchRecords = 200

func keyOf(n int) string { return fmt.Sprint("order-", n) }
func idOf(n int) string  { return fmt.Sprintf("AC1100020001%020X", n) }

// fill creates the topic "orders" without an index, and stores messages of 100 bytes with a key and an ID each.
func fill(t testing.TB, s *queue.Service, partitions int32, messages int) {
	topics, errs := s.Node.Admin.CreateTopics(t.Context(),
		[]admin.TopicSpec{{Name: "orders", Partitions: partitions, ReplicationFactor: -1}}, false)
	testkit.Must(t, errs[0])
	var b record.Builder
	body, now := make([]byte, 100), time.Now().UnixMilli()
	for n := range messages {
		b.Add(now, []byte(keyOf(n)), body, record.Header{Key: []byte(message.HeaderID), Value: []byte(idOf(n))})
		if b.Len() == batchRecords || n == messages-1 {
			key := meta.PartitionKey{Topic: topics[0].ID, Partition: int32(n/batchRecords) % partitions}
			testkit.Must(t, s.Store(t.Context(), key, b.Build()))
		}
	}
}

func setIndex(t testing.TB, s *queue.Service, value *string) {
	testkit.Must(t, s.Node.Admin.AlterConfigs(t.Context(), admin.ResourceTopic, "orders",
		map[string]*string{config.KeyIndex: value}, false))
}

// indexed reports whether the indexes of a broker's replicas cover their whole logs.
func indexed(s *queue.Service) bool {
	t := s.Node.Image().Topic("orders")
	for i := range int32(len(t.Partitions)) {
		p, ok := s.Node.Partition(t.ID, i)
		if !ok || p.HighWatermark() == 0 {
			return false
		}
		q := keyindex.Query{Terms: [][]byte{[]byte("absent")}, Within: keyindex.Span{Below: p.HighWatermark()}}
		for span := range s.Keys.Spans(t, i, p, q) {
			if span.Below-span.From > 1 {
				return false
			}
		}
	}
	return true
}

func indexFiles(s *queue.Service) (names []string) {
	t := s.Node.Image().Topic("orders")
	for i := range int32(len(t.Partitions)) {
		p, _ := s.Node.Partition(t.ID, i)
		_, dir := p.Dir()
		more, _ := filepath.Glob(filepath.Join(dir, "*.keys"))
		names = append(names, more...)
	}
	return names
}

// find looks message n up, and returns how many messages the search has read.
func find(t testing.TB, s *queue.Service, n int, byID bool) (read int64) {
	o := queue.Search{VHost: "/", Queue: "orders", Limit: 10}
	if byID {
		o.Selection.MessageIDs = []string{idOf(n), "absent"}
	} else {
		o.Selection.Key = []byte(keyOf(n))
	}
	var keys []string
	for more := true; more; more = o.Cursor != "" {
		found, err := s.Find(t.Context(), o)
		testkit.Must(t, err)
		for _, f := range found.Found {
			keys = append(keys, string(f.Key))
		}
		read, o.Cursor = read+found.Read, found.Cursor
	}
	if !slices.Equal(keys, []string{keyOf(n)}) {
		t.Fatalf("a search for message %d finds %v", n, keys)
	}
	return read
}

func TestIndexFollowsItsSettingAndSurvivesAFailover(t *testing.T) {
	testbed.Simulate(t, testIndexFollowsItsSettingAndSurvivesAFailover)
}

func testIndexFollowsItsSettingAndSurvivesAFailover(t *testing.T) {
	const messages = 10_000
	brokers := queuetest.Cluster(t, 3)
	fill(t, brokers[0].Service, 1, messages)
	if read := find(t, brokers[0].Service, 7777, false); read != messages {
		t.Errorf("a search without an index reads %d messages", read)
	}

	setIndex(t, brokers[0].Service, new("true"))
	id := brokers[0].Node.Image().Topic("orders").ID
	for _, b := range brokers {
		testkit.Until(t, "each replica has its index", func() bool {
			p, _ := b.Node.Partition(id, 0)
			return p.HighWatermark() == messages && indexed(b.Service)
		})
	}
	leader, _ := brokers[0].Node.Leader(id, 0)
	brokers[leader.Node-1].Kill()
	brokers = slices.Delete(brokers, int(leader.Node-1), int(leader.Node))
	s := brokers[0].Service
	for _, byID := range []bool{false, true} {
		if read := find(t, s, 7777, byID); read > batchRecords {
			t.Errorf("a search on the new leader reads %d messages", read)
		}
	}

	for _, b := range brokers {
		for _, name := range indexFiles(b.Service) {
			testkit.Must(t, os.Truncate(name, 100))
		}
	}
	find(t, s, 7777, false)
	testkit.Until(t, "the damaged index is built again", func() bool { return indexed(s) })

	setIndex(t, s, nil)
	testkit.Until(t, "the index is deleted", func() bool { return len(indexFiles(s)) == 0 })
}

var (
	benchMessages   = flag.Int("messages", 1_000_000, "the number of messages in BenchmarkLookup")
	benchPartitions = flag.Int("partitions", 4, "the number of partitions in BenchmarkLookup")
)

// BenchmarkLookup finds random messages by key and by ID, in a topic that needs about 190 bytes of disk per message:
//
//	go test ./service/queue/keyindex -run '^$' -bench Lookup -messages 50000000 -timeout 30m
func BenchmarkLookup(b *testing.B) {
	s := queuetest.OneBroker(b, meta.BalsaLevel)
	fill(b, s, int32(*benchPartitions), *benchMessages)
	began := time.Now()
	find(b, s, 0, false)
	scan := time.Since(began)

	began = time.Now()
	setIndex(b, s, new("true"))
	testkit.UntilOK(b, "the index is built", func() error {
		if !indexed(s) {
			return os.ErrNotExist
		}
		return nil
	})
	build := time.Since(began)

	rng := rand.New(rand.NewPCG(1, 2))
	var read int64
	var slowest time.Duration
	for b.Loop() {
		began := time.Now()
		read += find(b, s, rng.IntN(*benchMessages), rng.IntN(2) == 0)
		slowest = max(slowest, time.Since(began))
	}
	var size int64
	names := indexFiles(s)
	for _, name := range names {
		if info, err := os.Stat(name); err == nil {
			size += info.Size()
		}
	}
	b.ReportMetric(float64(read)/float64(b.N), "read/op")
	b.ReportMetric(slowest.Seconds()*1000, "slowest-ms")
	b.ReportMetric(scan.Seconds()*1000, "scan-ms")
	b.ReportMetric(build.Seconds(), "build-s")
	b.ReportMetric(float64(len(names)), "files")
	b.ReportMetric(float64(size)/float64(*benchMessages), "index-B/message")
}
