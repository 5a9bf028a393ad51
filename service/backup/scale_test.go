package backup

import (
	"errors"
	"flag"
	"fmt"
	"runtime"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/cluster/admin"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/segment/remote"
	"github.com/balsa-broker/balsa/segment/remote/remotetest"
	"github.com/balsa-broker/balsa/service/queue/queuetest"
)

var (
	manyQueues  = flag.Int("queues", 500, "the number of queues in TestManyIdleQueues")
	usedQueues  = flag.Int("used-queues", 20, "how many of them get a message")
	manyBrokers = flag.Int("brokers", 1, "the number of brokers in TestManyIdleQueues")
)

// The requests to the store do not depend on the number of queues. With -v, the test reports the other costs.
func TestManyIdleQueues(t *testing.T) {
	store := remotetest.NewFaulty(&remotetest.Memory{})
	c := startCluster(t, store, *manyBrokers, "balsa.replica.sleep.ms", "200")
	var specs []admin.TopicSpec
	for i := range *manyQueues {
		q := meta.Queue{Name: fmt.Sprintf("device-%06d", i), VHost: "/", Durable: true}
		configs := q.TopicConfigs()
		setting, declaration := q.Config()
		configs[setting] = declaration
		specs = append(specs, admin.TopicSpec{Name: q.Name, Partitions: 1, ReplicationFactor: -1, Configs: configs})
	}
	_, errs := c.first().node.Admin.CreateTopics(t.Context(), specs, false)
	testkit.Must(t, errors.Join(errs...))
	var used []string
	for _, spec := range specs[:*usedQueues] {
		queuetest.PublishBodies(t, c.first().queues, spec.Name, "", spec.Name)
		used = append(used, spec.Name)
	}
	c.awaitSleep(used...)

	wakes := c.wakes()
	// The first backup stores the image, the table, the manifest and one object for each broker.
	for _, maxPuts := range []int{3 + *manyBrokers, 1} {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		puts := store.Calls(remote.OpPut)
		b := c.backUp()
		puts = store.Calls(remote.OpPut) - puts
		runtime.ReadMemStats(&after)
		t.Logf("backup: %d ms, a pause of %d ms, %d bytes in %d objects, %d MiB allocated",
			b.TookMillis, b.PauseMillis, b.Uploaded, puts, (after.TotalAlloc-before.TotalAlloc)>>20)
		if puts > maxPuts || b.Queues != *manyQueues || c.wakes() != wakes {
			t.Errorf("%d objects for %d queues, and %d replicas were woken", puts, b.Queues, c.wakes()-wakes)
		}
	}
	c.kill()

	r := startCluster(t, store, *manyBrokers)
	began := time.Now()
	r.restore(api.RestoreRequest{})
	t.Logf("restore: %v, %d replicas woken", time.Since(began), r.wakes())
	if r.image().QueueCount() != *manyQueues || r.wakes() > 0 {
		t.Errorf("%d queues were restored, and %d replicas woken", r.image().QueueCount(), r.wakes())
	}
	queuetest.WantText(t, queuetest.GetBodies(t, r.first().queues, used[0], 1)[0], used[0])
}
