package harness

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/balsa-broker/balsa/client/amqpclient"
	"github.com/balsa-broker/balsa/internal/retry"
	wire "github.com/balsa-broker/balsa/protocol/amqp"
)

// RoutingLoad checks that, under any fault, a confirmed message is routed by every binding that was confirmed (bind-ok)
// before the message was published. Each subscriber declares an exclusive queue and changes its bindings through one
// broker, and then publishes through all brokers.
type RoutingLoad struct {
	c       *Cluster
	prefix  string
	ctx     context.Context
	cancel  context.CancelFunc
	running sync.WaitGroup

	subscriptions, confirmed atomic.Int64
	violation                atomic.Pointer[error]
}

const (
	routingExchange = "amq.direct"
	// subscriptionLimit is the timeout of one call of subscribe. It is longer than most faults, so that a frozen broker
	// can still confirm a message after it resumes.
	subscriptionLimit = 20 * time.Second
)

// StartRoutingLoad starts one subscriber per broker. Each subscriber sleeps for pause between subscriptions.
func (c *Cluster) StartRoutingLoad(prefix string, pause time.Duration) *RoutingLoad {
	l := &RoutingLoad{c: c, prefix: prefix}
	l.ctx, l.cancel = context.WithCancel(context.Background())
	for _, n := range c.Nodes {
		l.running.Go(func() {
			for l.ctx.Err() == nil {
				ctx, cancel := context.WithTimeout(l.ctx, subscriptionLimit)
				_ = l.subscribe(ctx, n) // a fault may end any request
				cancel()
				_ = retry.Sleep(l.ctx, pause)
			}
		})
	}
	return l
}

// Finish ends the load. It returns how many confirmed messages were found in their queues, and the first violation.
func (l *RoutingLoad) Finish() (confirmed int, err error) {
	l.cancel()
	l.running.Wait()
	if v := l.violation.Load(); v != nil {
		err = *v
	}
	return int(l.confirmed.Load()), err
}

// subscribe declares and binds a queue through broker n, publishes, unbinds, publishes again, and checks the number of
// messages in the queue.
func (l *RoutingLoad) subscribe(ctx context.Context, n *Node) error {
	name := fmt.Sprintf("%s-%d", l.prefix, l.subscriptions.Add(1))
	// Connect before the binding changes, so that a broker can be frozen with an open connection.
	publishers := l.connectAll(ctx)
	defer func() {
		for _, p := range publishers {
			_ = p.Close(ctx)
		}
	}()
	c, err := l.c.DialAMQP(ctx, n, amqpclient.Options{Name: name})
	if err != nil {
		return err
	}
	defer func() { _ = c.Close(ctx) }()
	declare := &wire.QueueDeclare{Queue: name, Exclusive: true}
	if _, err := amqpclient.Call[*wire.QueueDeclareOk](ctx, c, declare); err != nil {
		return err
	}
	if _, err := amqpclient.Call[*wire.QueueBindOk](ctx, c,
		&wire.QueueBind{Queue: name, Exchange: routingExchange, RoutingKey: name}); err != nil {
		return err
	}
	confirmed := publishAtAll(ctx, publishers, name)
	if _, err := amqpclient.Call[*wire.QueueUnbindOk](ctx, c,
		&wire.QueueUnbind{Queue: name, Exchange: routingExchange, RoutingKey: name}); err != nil {
		return err
	}
	publishAtAll(ctx, publishers, name) // the binding is gone, so these messages must reach no queue
	declare.Passive = true
	ok, err := amqpclient.Call[*wire.QueueDeclareOk](ctx, c, declare)
	if err != nil {
		return err
	}
	// A broker that was frozen may not know yet that the queue was deleted, and would report a stale message count. If
	// a new binding succeeds, the queue still exists.
	if _, err := amqpclient.Call[*wire.QueueBindOk](ctx, c,
		&wire.QueueBind{Queue: name, Exchange: routingExchange}); err != nil {
		return err
	}
	if has := int(ok.MessageCount); has < confirmed || has > len(publishers) {
		err := fmt.Errorf("queue %s at broker %d has %d messages: %d were published while it was bound, and %d of them were confirmed",
			name, n.ID, has, len(publishers), confirmed)
		l.violation.CompareAndSwap(nil, &err)
	}
	l.confirmed.Add(int64(confirmed))
	return nil
}

// routingPublisher is a connection in confirm mode with at most one unconfirmed message.
type routingPublisher struct {
	*amqpclient.Client
	confirms chan bool
}

// connectAll connects to the brokers that answer within a second.
func (l *RoutingLoad) connectAll(ctx context.Context) (all []routingPublisher) {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	var mu sync.Mutex
	var dials sync.WaitGroup
	for _, n := range l.c.Nodes {
		dials.Go(func() {
			confirms := make(chan bool, 2) // a subscription publishes twice
			c, err := l.c.DialAMQP(ctx, n,
				amqpclient.Options{Name: l.prefix, Confirmed: func(_ uint64, ok bool) { confirms <- ok }})
			if err != nil {
				return
			}
			if err := c.Confirm(ctx); err != nil {
				_ = c.Close(ctx)
				return
			}
			mu.Lock()
			defer mu.Unlock()
			all = append(all, routingPublisher{c, confirms})
		})
	}
	dials.Wait()
	return all
}

// publishAtAll publishes one message on each connection, and returns how many were confirmed.
func publishAtAll(ctx context.Context, publishers []routingPublisher, key string) (confirmed int) {
	for _, p := range publishers {
		_, _ = p.Publish(routingExchange, key, false, (&wire.Properties{}).Append(nil), []byte(key)) // an error ends the connection
	}
	for _, p := range publishers {
		select {
		case ok := <-p.confirms:
			if ok {
				confirmed++
			}
		case <-p.Ended():
		case <-ctx.Done():
		}
	}
	return confirmed
}
