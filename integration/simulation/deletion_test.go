//go:build linux

package simulation

import (
	"bytes"
	"flag"
	"fmt"
	"io/fs"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/balsa-broker/balsa/internal/vfs"
	"github.com/balsa-broker/balsa/server"
)

var deletions = flag.Int("deletions", 200, "how often TestDeletedObjectsCostNothing deletes each kind of object")

// boundedFields are left out of the census. They may keep traces of deleted objects, up to the given limit.
var boundedFields = map[string]string{
	"controller.deletions.recent":    "20,000 topic IDs",
	"controller.deletions.earlier":   "20,000 topic IDs",
	"meta.epochTable.deleted":        "20,000 topic names",
	"admin.deletedNames.topics":      "10,000 topic names",
	"meta.topicTable.journal":        "8,192 topic IDs",
	"consumer.clientNames.consumers": "20,000 consumers",
	"consumer.deliveryPoller.names":  "10,000 routing keys",
	"kafka.sessionCache.m":           "max.incremental.fetch.session.cache.slots",
	"kafka.sessionCache.lru":         "max.incremental.fetch.session.cache.slots",
	"drops.Counter.entries":          "4,096 pairs of object and reason",
	"quota.Quotas.meters":            "20,000 clients",
	"reader.filters.compiled":        "1 MiB of expressions",
	"auth.passwords.right":           "the users of two minutes",
	"partition.producerTable.byID":   "100 expired producers for each partition",
	"partition.Sender.failed":        "1,000 producers for each connection",
	"memory.teamTable.byName":        "the teams that the next garbage collection finds unused",
	"usage.sheet.VHosts":             "400 days",
	"remotetest.Memory.objects":      "the object store's grace period",

	// These describe the history of objects that still exist.
	"api.RateHistory.RecordsIn": "one hour",
	"api.RateHistory.BytesIn":   "one hour",
	"api.RateHistory.BytesOut":  "one hour",
	"api.RateHistory.Delivered": "one hour",
	"segment.view.terms":        "the log's retention",
	"segment.view.runs":         "the log's retention",
	"segment.view.recent":       "the ring's size",
	"segment.view.pending":      "maxPending",
}

// largeTypes are counted even within boundedFields.
var largeTypes = []string{"*partition.Partition", "*segment.Log", "*meta.Image", "*listener.Conn"}

// lifecycles each create an object with a new name, use it and delete it.
var lifecycles = map[string]func(u *tenant, name string){
	"topic":         (*tenant).topic,
	"classic-group": (*tenant).classicGroup,
	"group":         (*tenant).consumerGroup,
	"share-group":   (*tenant).shareGroup,
	"transaction":   (*tenant).transactionalID,
	"quota":         (*tenant).quota,
	"queue":         (*tenant).durableQueue,
	"busy-queue":    (*tenant).busyQueue,
	"tiered":        (*tenant).tieredTopic,
	"temporary":     (*tenant).temporaryQueue,
	"stream":        (*tenant).stream,
	"exchange":      (*tenant).exchange,
	"channel":       (*tenant).channel,
	"link":          (*tenant).link,
	"vhost":         (*tenant).virtualHost,
	"policy":        (*tenant).policy,
	"user":          (*tenant).user,
	"schema":        (*tenant).schema,
	"mirror":        (*tenant).mirror,
	"rocketmq":      (*tenant).rocketMQGroup,
}

const (
	// expiryTime is longer than anything is remembered on purpose. It is shorter than the clients' idle timeout, so
	// that what their connections keep is counted too.
	expiryTime = 12 * time.Minute
	// The heap may grow by heapSlack for each broker's buffers, and by heapPerRound for what one run of all lifecycles
	// adds to boundedFields. That is less than one replica. The census finds smaller leaks.
	heapSlack    = 2 << 20
	heapPerRound = 12 << 10
)

// After many objects were created, used and deleted, the brokers have what they had before. The test measures its
// process, so it must not run in parallel with others.
func TestDeletedObjectsCostNothing(t *testing.T) {
	wholeOnly(t)
	for _, brokers := range []int{1, 3} {
		t.Run(fmt.Sprint(brokers, " brokers"), func(t *testing.T) {
			dir := tempDir(t)
			bubble(t, func(t *testing.T) { deleteEverything(t, dir, brokers) })
		})
	}
}

func deleteEverything(t *testing.T, dir string, brokers int) {
	s := scene{startCluster(t, Options{
		Seed: 1, Brokers: brokers, Dir: dir, Policy: "fsync", Timing: Slower(2), Sleep: time.Second,
		SASL: true, Bucket: &Bucket{},
		Disk: func(vfs.FS) vfs.FS { return vfs.OS() }, // Real files have descriptors, and are not on the heap.
		Settings: map[string]string{
			"balsa.journal.bytes":              "8388608", // A switch of files would hide what the journal keeps.
			"balsa.backup.interval.ms":         "-1",
			"balsa.mirror.dir":                 "",
			"authorizer.class.name":            "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
			"sasl.enabled.mechanisms":          "PLAIN",
			"super.users":                      "User:ANONYMOUS",
			"connections.max.idle.ms":          "86400000",
			"group.initial.rebalance.delay.ms": "0",
			"log.roll.ms":                      "86400000",
			"producer.id.expiration.ms":        "60000",
			"transactional.id.expiration.ms":   "60000",

			"offsets.retention.check.interval.ms":                        "60000",
			"transaction.remove.expired.transaction.cleanup.interval.ms": "60000",
		},
	}), t}
	source := startCluster(t, Options{
		Seed: 2, Brokers: 1, Dir: dir, Policy: "fsync", Timing: Slower(8), Network: s.net, Subnet: 1,
	})
	var tenants []*tenant
	for i := range 6 {
		tenants = append(tenants, newTenant(s, source, i))
	}
	s.runLifecycles(tenants, "first", 2*len(tenants))
	before, heapBefore := s.holdings(tenants[0])
	s.runLifecycles(tenants, "second", *deletions)
	after, heapAfter := s.holdings(tenants[0])

	for _, what := range slices.Sorted(maps.Keys(after)) {
		if after[what]-before[what] > *deletions/2 { // A leak grows with each deletion.
			t.Errorf("%s: %d before, and %d after %d deletions", what, before[what], after[what], *deletions)
		}
	}
	for _, what := range []string{"goroutines", "descriptors", "files", "metric series"} {
		t.Logf("%s: %d before, %d after", what, before[what], after[what])
	}
	t.Logf("heap: %d KiB before, %d KiB after", heapBefore>>10, heapAfter>>10)
	if limit := brokers*heapSlack + *deletions*heapPerRound; heapAfter-heapBefore > limit {
		t.Errorf("the heap has grown by more than %d KiB", limit>>10)
	}
}

// runLifecycles runs each lifecycle the given number of times, and waits until everything has expired.
func (s scene) runLifecycles(tenants []*tenant, prefix string, times int) {
	for _, kind := range slices.Sorted(maps.Keys(lifecycles)) {
		var running sync.WaitGroup
		for first, u := range tenants {
			running.Go(func() {
				for i := first; i < times; i += len(tenants) {
					lifecycles[kind](u, fmt.Sprint(prefix, "-", kind, "-", i))
				}
			})
		}
		running.Wait()
	}
	if s.t.Failed() {
		s.t.FailNow()
	}
	time.Sleep(expiryTime)
}

// holdings counts everything that the brokers have, and measures the live heap.
func (s scene) holdings(u *tenant) (counts map[string]int, heapBytes int) {
	counts = map[string]int{}
	var servers []*server.Server
	for _, b := range s.Brokers {
		servers = append(servers, b.Process().server)
		metrics, _, err := u.httpClient(b).Raw(s.t.Context(), http.MethodGet, "/metrics", 1<<30)
		s.must(err)
		counts["metric series"] += bytes.Count(metrics, []byte("\nbalsa_"))
		s.must(filepath.WalkDir(b.disk.Dir(), func(string, fs.DirEntry, error) error {
			counts["files"]++
			return nil
		}))
	}
	synctest.Wait()
	descriptors, err := os.ReadDir("/proc/self/fd")
	s.must(err)
	counts["descriptors"], counts["goroutines"] = len(descriptors), runtime.NumGoroutine()
	maps.Copy(counts, takeCensus(servers))
	runtime.GC()
	runtime.GC() // The second collection empties the pools.
	var memory runtime.MemStats
	runtime.ReadMemStats(&memory)
	return counts, int(memory.HeapAlloc)
}
