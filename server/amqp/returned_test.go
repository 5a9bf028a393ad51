package amqp

import (
	"context"
	"net"
	"sync/atomic"
	"testing"
	"time"

	wire "github.com/balsa-broker/balsa/protocol/amqp"
	"github.com/balsa-broker/balsa/server/amqpconn"
)

// A client that has received close-ok or recover-ok may rely on its unacknowledged messages being back in their queues.
func TestMessagesAreBackBeforeTheReply(t *testing.T) {
	for name, giveBack := range map[string]func(*raw){
		"basic.recover": func(r *raw) {
			r.method(1, &wire.BasicRecover{Requeue: true})
			expectRaw[wire.BasicRecoverOk](r)
		},
		"channel.close": func(r *raw) {
			r.method(1, &wire.ChannelClose{})
			expectRaw[wire.ChannelCloseOk](r)
		},
		"connection.close": func(r *raw) {
			r.method(0, &wire.ConnectionClose{})
			expectRaw[wire.ConnectionCloseOk](r)
		},
	} {
		t.Run(name, func(t *testing.T) {
			inTime(t, func(t *testing.T, _ *Server, m *memoryQueues, nc net.Conn) {
				m.queues["q"] = &memoryQueue{}
				var committed atomic.Bool
				m.onFlush = func(ctx context.Context) error {
					select {
					case <-time.After(amqpconn.FlushTime - time.Millisecond):
						committed.Store(len(bodies(m, "q")) == 1)
						return nil
					case <-ctx.Done():
						return ctx.Err()
					}
				}
				r := connect(t, nc, 0)
				r.publish(1, "q", "job")
				r.method(1, &wire.BasicGet{Queue: "q"})
				expectRaw[wire.BasicGetOk](r)
				for range 2 { // its header and body
					if _, err := r.next(); err != nil {
						t.Fatal(err)
					}
				}
				giveBack(r)
				if !committed.Load() {
					t.Error("the reply came before the message was back in its queue")
				}
			})
		})
	}
}
