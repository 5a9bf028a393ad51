package producer_test

import (
	"bytes"
	"fmt"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/testbed"
	"github.com/balsa-broker/balsa/internal/holdup"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/internal/vfs"
	"github.com/balsa-broker/balsa/protocol/fieldtable"
	. "github.com/balsa-broker/balsa/service/queue"
	"github.com/balsa-broker/balsa/service/queue/message"
	. "github.com/balsa-broker/balsa/service/queue/queuetest"
	"github.com/balsa-broker/balsa/service/queue/refusal"
)

// stalledQueue is a queue on a full disk, for which more messages wait than its broker has memory for.
type stalledQueue struct {
	*Service
	dir    string
	bodies [][]byte
	heard  Confirms
}

func stallQueue(t *testing.T, arguments fieldtable.Table) *stalledQueue {
	q := &stalledQueue{Service: OneBroker(t, meta.BalsaLevel), dir: t.TempDir()}
	q.Memory.Publishes.SetCeiling(1 << 20)
	q.Memory.Spill.Use(vfs.OS(), q.dir)
	DeclareDurable(t, q.Service, "q", arguments)
	q.fillDisk(t)

	for i := range 30 {
		q.bodies = append(q.bodies, bytes.Repeat(fmt.Appendf(nil, "%4d", i), 25_000))
		q.Enqueue(KeyOf(q.Service, "q"), nil, &message.Message{RoutingKey: "q", Body: q.bodies[i]}, &q.heard, uint64(i))
		if i%10 == 0 {
			time.Sleep(time.Second) // Later messages arrive while the earlier ones are in files.
		}
	}

	time.Sleep(2 * time.Second)
	if used := q.Memory.Publishes.Used(); used > 1<<19 || q.heard.Count() > 0 {
		t.Fatalf("%d bytes are in memory and %d messages have outcomes, want less than half the pool and none",
			used, q.heard.Count())
	}
	return q
}

func (q *stalledQueue) fillDisk(t *testing.T) {
	SetForCluster(t, q.Service, "balsa.disk.min.free.bytes", "1000000000000000")
	testkit.Until(t, "the disk counts as full", func() bool { return q.Node.DiskFull(q.Self) })
}

// resume waits for all outcomes, after which nothing may be left.
func (q *stalledQueue) resume(t *testing.T) {
	SetForCluster(t, q.Service, "balsa.disk.min.free.bytes", "0")
	testkit.Until(t, "all messages have outcomes", func() bool { return q.heard.Count() == len(q.bodies) })
	testkit.Until(t, "the memory and the files are free", func() bool {
		return q.Memory.Publishes.Used() == 0 && !q.Memory.Publishes.Crowded() && q.Memory.Spill.Bytes() == 0
	})
}

func (q *stalledQueue) wantStored(t *testing.T, count int) {
	t.Helper()
	for i, body := range q.bodies[:count] {
		got, outcome := GetOne(t, q.Service, "q", Acked).Message.Body, q.heard.Errs[uint64(i)]
		if !bytes.Equal(got, body) || outcome != nil {
			t.Fatalf("message %d is %.4q with the outcome %v, want %.4q confirmed", i, got, outcome, body)
		}
	}
	WantEmpty(t, q.Service, "q")
}

func TestMessagesForAStalledQueueWaitInFiles(t *testing.T) {
	testbed.Simulate(t, func(t *testing.T) {
		q := stallQueue(t, nil)
		want := holdup.Holdup{VHost: "/", Queue: "q", Reason: holdup.DiskFull}
		list := q.Memory.Holdups.List()
		if !slices.ContainsFunc(list, func(e holdup.Entry) bool { return e.Holdup == want }) {
			t.Errorf("the board has %v, want %v", list, want)
		}

		q.resume(t)
		q.wantStored(t, len(q.bodies))
	})
}

func TestBatchInAFileCanBeSplit(t *testing.T) {
	testbed.Simulate(t, func(t *testing.T) {
		q := stallQueue(t, fieldtable.Table{"x-max-length": int64(13), "x-overflow": "reject-publish"})
		q.resume(t)
		q.wantStored(t, 13)
	})
}

func TestMessagesWhoseFileIsLostAreNotConfirmed(t *testing.T) {
	testbed.Simulate(t, func(t *testing.T) {
		q := stallQueue(t, nil)
		testkit.Must(t, os.RemoveAll(q.dir))
		q.resume(t)

		stored := 0
		for tag, err := range q.heard.Errs {
			if err == nil {
				stored++
			} else if refusal.KindOf(err) != refusal.Unavailable {
				t.Errorf("message %d has the outcome %v, want a refusal", tag, err)
			}
		}
		if stored == len(q.bodies) {
			t.Error("all messages are confirmed, want refusals for the lost ones")
		}
		WantStored(t, q.Service, KeyOf(q.Service, "q"), int64(stored))
	})
}

func TestStalledFanoutLeavesRoomInThePool(t *testing.T) {
	testbed.Simulate(t, func(t *testing.T) {
		q := &stalledQueue{Service: OneBroker(t, meta.BalsaLevel), bodies: make([][]byte, 10)}
		pool, queues := &q.Memory.Publishes, []string{"a", "b", "c", "d", "e"}
		pool.SetCeiling(1 << 20)
		q.Memory.Spill.Use(vfs.OS(), t.TempDir())
		DeclareQueues(t, q.Service, queues...)
		BindAll(t, q.Service, "amq.fanout", queues...)
		q.fillDisk(t)

		for i := range q.bodies {
			m := &message.Message{Exchange: "amq.fanout", Body: make([]byte, 120_000)}
			_, err := q.Route("/", m, nil, &q.heard, uint64(i))
			testkit.Must(t, err)
		}
		time.Sleep(2 * time.Second)
		if pool.Used() > 1<<19 || !pool.Crowded() || q.Memory.Spill.Bytes() > 0 {
			t.Errorf("the pool counts %d bytes, and files %d, want a crowded pool that is half free, and no files",
				pool.Used(), q.Memory.Spill.Bytes())
		}

		q.resume(t)
		for _, name := range queues {
			WantStored(t, q.Service, KeyOf(q.Service, name), int64(len(q.bodies)))
		}
	})
}
