package amqp10

import (
	"bytes"
	"crypto/rand"
	"fmt"
	"testing"

	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/internal/vfs"
	wire "github.com/balsa-broker/balsa/protocol/amqp10"
	"github.com/balsa-broker/balsa/protocol/amqp10/amqp10test"
	"github.com/balsa-broker/balsa/service/queue/queuetest"
)

// A program sends and receives on one connection, and its sender writes whatever it is granted.
func TestReceiverContinuesWhileTheDiskIsFull(t *testing.T) {
	t.Parallel()
	for _, size := range []int{100, 12_000, 1 << 20} {
		t.Run(fmt.Sprint(size), func(t *testing.T) {
			b := start(t, "backlog", "results")
			b.Memory.Publishes.SetCeiling(12 << 20)
			b.Memory.Spill.Use(vfs.OS(), t.TempDir())
			const jobs = 50
			b.fill("/queues/backlog", make([]string, jobs)...)
			queuetest.SetForCluster(t, b.Service, "balsa.disk.min.free.bytes", "1000000000000000")
			testkit.Until(t, "the disk counts as full", func() bool { return b.Node.DiskFull(b.Self) })

			c, err := amqp10test.Dial(b.address, amqp10test.Options{})
			testkit.Must(t, err)
			defer c.Close()
			accepted := 0
			c.Outcome = func(_ uint32, err error) { testkit.Must(t, err); accepted++ }
			sender, err := c.Sender("/queues/results")
			testkit.Must(t, err)
			receiver, err := c.Receiver("/queues/backlog")
			testkit.Must(t, err)

			// Each job needs a flow frame, which follows all the transfers.
			sent, result := 0, amqp10test.Data(make([]byte, size))
			for range jobs {
				for ; sender.CanPost(len(result)); sent++ {
					testkit.Must(t, sender.Post(result))
				}
				receiver.Grant(1, false)
				d, err := receiver.Receive()
				testkit.Must(t, err)
				receiver.Settle(d.ID, wire.Accepted)
			}
			if accepted > 0 || sent == 0 {
				t.Fatalf("%d of %d messages were accepted by a full disk, want none of several", accepted, sent)
			}

			queuetest.SetForCluster(t, b.Service, "balsa.disk.min.free.bytes", "0")
			testkit.Must(t, sender.Post(result))
			testkit.Must(t, sender.Await(queuetest.Hangs, func() bool { return accepted == sent+1 }))
		})
	}
}

func TestClosedWindowsLeaveTheMemoryToOtherConsumers(t *testing.T) {
	const clients, frames = 12, 3
	b := start(t, "large", "other")
	pool := &b.Memory.Deliveries
	pool.SetCeiling(4 << 20)
	b.Memory.Spill.Use(vfs.OS(), t.TempDir())

	body := make([]byte, 1<<20)
	rand.Read(body)
	publisher, err := amqp10test.Dial(b.address, amqp10test.Options{})
	testkit.Must(t, err)
	defer publisher.Close()

	// Each client's window closes in the middle of a message.
	var paused []*raw
	received := map[*raw][]byte{}
	for range clients {
		r := b.dialRaw(wire.Open{})
		r.window = frames
		r.begin().receiver(0, "/queues/large").flow(wire.Flow{HasLink: true, Credit: 1})
		testkit.Must(t, publisher.Publish("/queues/large", amqp10test.Data(body)))
		for range frames {
			received[r] = append(received[r], r.expect(wire.DescribesTransfer).Payload...)
		}
		paused = append(paused, r)
	}

	b.fill("/queues/other", "hello")
	equal(t, bodies(t, b.raw().receiver(0, "/queues/other").drain(0, 0, 1)), "hello")
	testkit.Until(t, "the clients are listed", func() bool { return len(b.Memory.Holdups.List()) == clients })

	// They continue where they have stopped, a few frames at a time.
	for _, r := range paused {
		for more := true; more; {
			if r.received%frames == 0 {
				r.flow(wire.Flow{})
			}
			f := r.expect(wire.DescribesTransfer)
			transfer, _ := wire.ReadTransfer(f.Fields)
			received[r] = append(received[r], f.Payload...)
			more = transfer.More
		}
		if !bytes.HasSuffix(received[r], body) {
			t.Errorf("a client has received %d bytes that do not end with the body", len(received[r]))
		}
	}
	testkit.Until(t, "the files are removed", func() bool { return b.Memory.Spill.Bytes() == 0 })
}
