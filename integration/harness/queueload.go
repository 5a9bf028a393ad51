package harness

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/balsa-broker/balsa/client/amqpclient"
	"github.com/balsa-broker/balsa/integration/deliveries"
	"github.com/balsa-broker/balsa/internal/retry"
	wire "github.com/balsa-broker/balsa/protocol/amqp"
)

// QueueLoad runs one publisher with confirms and two consumers with acknowledgements on each of several queues. A
// client that loses its connection reconnects to the next broker, as applications do.
type QueueLoad struct {
	c      *Cluster
	o      QueueLoadOptions
	queues []*loadedQueue

	publish, consume context.Context // publish is cancelled before consume
	stopPublishing   context.CancelFunc
	stopConsuming    context.CancelFunc
	publishing       sync.WaitGroup
	consuming        sync.WaitGroup
	turn, publishers atomic.Int64
	fault            atomic.Pointer[string]
}

// QueueLoadOptions configure a QueueLoad. The defaults are 10 queues, messages of 100 B, 64 in flight and no pause.
type QueueLoadOptions struct {
	Prefix   string // the prefix of the queue names
	Queues   int
	Size     int
	InFlight int
	Pace     time.Duration // a publisher's pause between two messages
	Burst    time.Duration // if not 0, the publishers alternately send and pause for this long
	// Styles is the number of queue styles to use. The queues get these styles in turn, starting with FirstStyle. By
	// default all queues are plain.
	Styles, FirstStyle deliveries.Style
}

// loadedQueue is one queue under load.
type loadedQueue struct {
	deliveries.Layout
	name    string
	history *deliveries.History
	// The times of the last confirm and of the last delivery, in Unix nanoseconds.
	confirmed, delivered atomic.Int64
}

// prefetches are assigned to the consumers in turn.
var prefetches = []int{1, 2000, 10, 100}

// StartQueueLoad declares the queues and starts the load. Finish ends it.
func (c *Cluster) StartQueueLoad(ctx context.Context, o QueueLoadOptions) (*QueueLoad, error) {
	if o.Queues == 0 {
		o.Queues = 10
	}
	if o.Size == 0 {
		o.Size = 100
	}
	if o.InFlight == 0 {
		o.InFlight = 64
	}
	l := &QueueLoad{c: c, o: o}
	l.publish, l.stopPublishing = context.WithCancel(context.Background())
	l.consume, l.stopConsuming = context.WithCancel(context.Background())
	for i := range o.Queues {
		name, style := fmt.Sprintf("%s-%d", o.Prefix, i), (o.FirstStyle+deliveries.Style(i))%max(o.Styles, 1)
		q := &loadedQueue{name: name, Layout: style.Layout(name), history: deliveries.New(style)}
		err := l.call(ctx, "declare "+name, q.declare)
		if err == nil {
			// Below balsa.version 9, queue.declare may return before a stalled broker knows the queue, so wait for all
			// brokers.
			err = c.WaitMetadata(ctx)
		}
		if err != nil {
			l.stopPublishing()
			l.stopConsuming()
			return nil, err
		}
		l.queues = append(l.queues, q)
		l.publishing.Go(func() { l.publishTo(q) })
		if style == deliveries.Half {
			l.consuming.Go(func() { l.decideFor(q) })
		}
		for j := range 2 {
			l.consuming.Go(func() { l.consumeFrom(q, j, prefetches[(i+2*j)%len(prefetches)]) })
		}
	}
	return l, nil
}

func (q *loadedQueue) declare(ctx context.Context, c *amqpclient.Client) error {
	for _, declare := range q.Queues {
		if _, err := amqpclient.Call[*wire.QueueDeclareOk](ctx, c, declare); err != nil {
			return err
		}
	}
	if q.Binding == nil {
		return nil
	}
	_, err := amqpclient.Call[*wire.QueueBindOk](ctx, c, q.Binding)
	return err
}

// delete deletes the queues in reverse order, so that a forwarding queue is deleted before its target.
func (q *loadedQueue) delete(ctx context.Context, c *amqpclient.Client) error {
	for _, declared := range slices.Backward(q.Queues) {
		if _, err := amqpclient.Call[*wire.QueueDeleteOk](ctx, c,
			&wire.QueueDelete{Queue: declared.Queue}); err != nil {
			return err
		}
	}
	return nil
}

// DialAMQP opens an AMQP connection to a broker's Kafka listener, which accepts both protocols.
func (c *Cluster) DialAMQP(ctx context.Context, n *Node, o amqpclient.Options) (*amqpclient.Client, error) {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second) // A frozen broker accepts connections but never responds.
	defer cancel()
	conn, err := c.dial(ctx, "tcp", n.KafkaAddr)
	if err != nil {
		return nil, err
	}
	keepAlive(conn)
	return amqpclient.New(ctx, conn, o)
}

// connect opens a connection to the next broker that answers. It returns nil when ctx has ended.
func (l *QueueLoad) connect(ctx context.Context, o amqpclient.Options) (*amqpclient.Client, *Node) {
	for ctx.Err() == nil {
		n := l.c.Nodes[int(l.turn.Add(1))%len(l.c.Nodes)]
		c, err := l.c.DialAMQP(ctx, n, o)
		if err == nil {
			return c, n
		}
		l.unexpected(err)
		_ = retry.Sleep(ctx, 20*time.Millisecond)
	}
	return nil, nil
}

// keepAlive makes the kernel detect a broker that died while the network was cut. A client that only receives would
// otherwise never notice.
func keepAlive(conn net.Conn) {
	if tcp, ok := conn.(*net.TCPConn); ok {
		_ = tcp.SetKeepAliveConfig(net.KeepAliveConfig{Enable: true, Idle: time.Second, Interval: time.Second, Count: 15})
	}
}

// unexpected records the first error that a client should not see: any error from the server other than its shutdown.
func (l *QueueLoad) unexpected(err error) {
	if refused, ok := errors.AsType[*amqpclient.Error](err); ok && refused.Code != wire.ConnectionForced {
		s := "a client was refused: " + refused.Error()
		l.fault.CompareAndSwap(nil, &s)
	}
}

// call runs f on a new connection, and retries until f succeeds.
func (l *QueueLoad) call(ctx context.Context, what string, f func(context.Context, *amqpclient.Client) error) error {
	return Until(ctx, 50*time.Millisecond, what, func() error {
		c, _ := l.connect(ctx, amqpclient.Options{Name: what})
		if c == nil {
			return ctx.Err()
		}
		try, cancel := context.WithTimeout(ctx, 20*time.Second)
		defer cancel()
		err := f(try, c)
		return errors.Join(err, c.Close(try))
	})
}

// publishTo publishes until the load is stopped. Each connection counts as a new publisher.
func (l *QueueLoad) publishTo(q *loadedQueue) {
	for l.publish.Err() == nil {
		publisher := int(l.publishers.Add(1))
		slots := make(chan struct{}, l.o.InFlight)
		c, _ := l.connect(l.publish, amqpclient.Options{
			Name: fmt.Sprintf("publisher %d", publisher),
			Confirmed: func(tag uint64, ok bool) {
				if ok {
					q.history.Confirmed(publisher, int(tag-1))
					q.confirmed.Store(time.Now().UnixNano())
				} else {
					s := "a message got a nack"
					l.fault.CompareAndSwap(nil, &s)
				}
				<-slots
			},
		})
		if c == nil {
			return
		}
		l.unexpected(l.publishWith(c, q, publisher, slots))
	}
}

func (l *QueueLoad) publishWith(c *amqpclient.Client, q *loadedQueue, publisher int, slots chan struct{}) error {
	confirm, cancel := context.WithTimeout(l.publish, 20*time.Second)
	err := c.Confirm(confirm)
	cancel()
	for seq := 0; err == nil; seq++ {
		awaitBurst(l.o.Burst)
		select {
		case slots <- struct{}{}:
		case <-c.Ended():
			return c.Err()
		case <-l.publish.Done():
			return l.lastConfirms(c, slots)
		}
		_, err = c.Publish(q.Exchange, q.Key, false, q.history.Sent(publisher, seq), value(publisher, seq, l.o.Size))
		if l.o.Pace > 0 {
			_ = retry.Sleep(l.publish, l.o.Pace)
		}
	}
	return err
}

// lastConfirms waits for the outstanding confirms, so that the history records them.
func (l *QueueLoad) lastConfirms(c *amqpclient.Client, slots chan struct{}) error {
	for range cap(slots) {
		select {
		case slots <- struct{}{}:
		case <-c.Ended():
			return c.Err()
		case <-l.consume.Done():
			return nil
		}
	}
	bye, cancel := context.WithTimeout(l.consume, 20*time.Second)
	defer cancel()
	return c.Close(bye)
}
