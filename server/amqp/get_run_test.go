package amqp

import (
	"errors"
	"fmt"
	"net"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/balsa-broker/balsa/internal/testkit"
	wire "github.com/balsa-broker/balsa/protocol/amqp"
)

// Equal gets that wait behind each other share one request to the queue, and each has its own answer.
func TestWaitingGetsShareOneRequest(t *testing.T) {
	inTime(t, func(t *testing.T, _ *Server, m *memoryQueues, nc net.Conn) {
		m.queues["q"], m.queues["other"] = &memoryQueue{}, &memoryQueue{}
		requests := holdGets(m)
		r := connect(t, nc, 0)
		for _, body := range numbered(5) {
			r.publish(1, "q", body)
		}
		for _, name := range []string{"q", "q", "q", "q", "other", "q", "q", "q"} {
			r.method(1, &wire.BasicGet{Queue: name})
		}
		expectMessages := func(first, last uint64) {
			t.Helper()
			synctest.Wait()
			requests <- struct{}{}
			for tag := first; tag <= last; tag++ {
				ok := expectRaw[wire.BasicGetOk](r)
				_, noHeader := r.next()
				body, noBody := r.next()
				testkit.Must(t, errors.Join(noHeader, noBody))
				got := fmt.Sprintf("%d %d %s", ok.DeliveryTag, ok.MessageCount, body.Payload)
				if want := fmt.Sprint(tag, 5-tag, tag-1); got != want {
					t.Fatalf("the tag, the count and the body are %s, want %s", got, want)
				}
			}
		}

		expectMessages(1, 1) // It began before the others arrived.
		expectMessages(2, 4)
		requests <- struct{}{}
		expectRaw[wire.BasicGetEmpty](r)
		expectMessages(5, 5)
		requests <- struct{}{}
		expectRaw[wire.BasicGetEmpty](r)
		expectRaw[wire.BasicGetEmpty](r)

		// The messages of one request are settled separately.
		r.method(1, &wire.BasicAck{DeliveryTag: 3})
		r.method(1, &wire.ChannelClose{})
		expectRaw[wire.ChannelCloseOk](r)
		if got := bodies(m, "q"); len(got) != 4 || slices.Contains(got, "2") {
			t.Errorf("the queue has %v after an ack of message 2, want the other four", got)
		}
	})
}
