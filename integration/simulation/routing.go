//go:build linux

package simulation

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/service/queue"
	"github.com/balsa-broker/balsa/service/queue/message"
)

// RoutingLoad changes bindings, policies and ACLs through one broker while faults are injected. After each successful
// change, it checks that every broker either applies the change or refuses to serve requests (rule Q9 in
// docs/design/queues.md).
type RoutingLoad struct {
	c       *Cluster
	pace    time.Duration
	stop    chan struct{}
	running sync.WaitGroup
	checks  atomic.Int64

	mu  sync.Mutex // guards bad
	bad []string
}

const (
	routingExchange = "amq.direct"
	routedQueue     = "routed"
	// routingLimit is the timeout for the load's requests.
	routingLimit = time.Minute
)

// StartRoutingLoad declares a queue and starts making changes. The argument pace is the mean pause between changes.
func (c *Cluster) StartRoutingLoad(ctx context.Context, pace time.Duration) (*RoutingLoad, error) {
	l := &RoutingLoad{c: c, pace: pace, stop: make(chan struct{})}
	s, _ := c.connect(nil)
	if _, err := s.DeclareQueue(ctx, queue.Declare{VHost: vhost, Name: routedQueue, Durable: true}); err != nil {
		return nil, err
	}
	l.running.Go(l.run)
	return l, nil
}

func (l *RoutingLoad) run() {
	rounds := []func(context.Context, session, string){l.binding, l.policy, l.binding, l.acl, l.subscription}
	for i := 0; ; i++ {
		select {
		case <-l.stop:
			return
		case <-time.After(l.c.between(0, 2*l.pace)):
		}
		s, ok := l.c.connect(l.stop)
		if !ok {
			return
		}
		ctx, cancel := context.WithTimeout(context.Background(), routingLimit)
		rounds[i%len(rounds)](ctx, s, fmt.Sprint("change-", i))
		cancel()
	}
}

// everywhere runs a check at all running brokers at once. A broker that is paused gets the request when it resumes.
func (l *RoutingLoad) everywhere(check func(s session) (violation string)) {
	var checks sync.WaitGroup
	for _, b := range l.c.Brokers {
		service, down := b.Queues()
		if service == nil {
			continue
		}
		checks.Go(func() {
			s := session{service, b, down}
			if !s.answered() {
				return
			}
			l.checks.Add(1)
			if violation := check(s); violation != "" && s.answered() {
				l.violated(fmt.Sprintf("broker %d %s", b.ID, violation))
			}
		})
	}
	checks.Wait()
}

func (l *RoutingLoad) violated(what string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.bad = append(l.bad, fmt.Sprintf("stale metadata at %v: %s", l.c.Now().Round(time.Millisecond), what))
}

// binding binds a new routing key and unbinds it again. Every broker must route messages with that key while it is
// bound, and no broker may do so afterwards.
func (l *RoutingLoad) binding(ctx context.Context, s session, key string) {
	expect := func(want bool) {
		l.everywhere(func(s session) string {
			routed, err := s.Publish(vhost, &message.Message{Exchange: routingExchange, RoutingKey: key}, ignoreConfirms{}, 0)
			if err == nil && routed != want {
				return fmt.Sprintf("answers routed=%v for key %s", routed, key)
			}
			return ""
		})
	}
	b := queue.Binding{VHost: vhost, Source: routingExchange, Target: routedQueue, Key: key}
	if s.Bind(ctx, b, "") != nil || !s.answered() {
		return
	}
	expect(true)
	if s.Unbind(ctx, b, "") == nil && s.answered() {
		expect(false)
	}
}

// expectImage checks the metadata with which each broker would serve a request that arrives now.
func (l *RoutingLoad) expectImage(ctx context.Context, what string, holds func(*meta.Image) bool) {
	l.everywhere(func(s session) string {
		n, _ := s.broker.Node()
		if n != nil && n.Lease.AwaitLease(ctx) == nil && !holds(n.Image()) {
			return "does not know that " + what
		}
		return ""
	})
}

func (l *RoutingLoad) policy(ctx context.Context, s session, name string) {
	exists := func(img *meta.Image) bool { return img.Policies.Get(meta.QueueName{VHost: vhost, Name: name}) != nil }
	p := queue.Policy{VHost: vhost, Name: name, Pattern: "^" + routedQueue + "$", Definition: map[string]any{"max-length": 10}}
	if s.SetPolicy(ctx, p) != nil || !s.answered() {
		return
	}
	l.expectImage(ctx, "policy "+name+" was set", exists)
	if s.DeletePolicy(ctx, vhost, name) == nil && s.answered() {
		l.expectImage(ctx, "policy "+name+" was deleted", func(img *meta.Image) bool { return !exists(img) })
	}
}

func (l *RoutingLoad) acl(ctx context.Context, s session, name string) {
	resource := meta.ACLResource{Type: kmsg.ACLResourceTypeTopic, Name: name}
	rules := []meta.ACL{{
		ACLResource: resource,
		Principal:   "User:alice", Host: "*", Operation: kmsg.ACLOperationWrite, Allow: true,
	}}
	exists := func(img *meta.Image) bool { return img.ACLs != nil && len(img.ACLs.ByResource.Get(resource)) > 0 }
	n, _ := s.broker.Node()
	if n == nil || n.Admin.ChangeACLs(ctx, nil, rules) != nil || !s.answered() {
		return
	}
	l.expectImage(ctx, "the ACL on "+name+" was added", exists)
	if n.Admin.ChangeACLs(ctx, rules, nil) == nil && s.answered() {
		l.expectImage(ctx, "the ACL on "+name+" was removed", func(img *meta.Image) bool { return !exists(img) })
	}
}

// outcome receives the confirm of one message.
type outcome chan error

func (o outcome) Confirmed(_ []uint64, err error) { o <- err }

// subscription declares an exclusive queue and publishes to it through every broker. As long as the queue exists, it
// must contain every confirmed message.
func (l *RoutingLoad) subscription(ctx context.Context, s session, name string) {
	defer s.ConnectionClosed(name)
	declare := queue.Declare{VHost: vhost, Name: name, Exclusive: true, Owner: name}
	if _, err := s.DeclareQueue(ctx, declare); err != nil {
		return
	}
	if s.Bind(ctx, queue.Binding{VHost: vhost, Source: routingExchange, Target: name, Key: name}, name) != nil || !s.answered() {
		return
	}
	var confirmed atomic.Int64
	l.everywhere(func(at session) string {
		done := make(outcome, 1)
		routed, err := at.Publish(vhost, &message.Message{Exchange: routingExchange, RoutingKey: name}, done, 0)
		if routed {
			select {
			case err = <-done:
			case <-ctx.Done():
				err = ctx.Err()
			}
		}
		if err == nil && at.answered() { // without the mandatory flag, an unroutable message is confirmed too
			confirmed.Add(1)
		}
		return ""
	})
	declare.Passive = true
	info, err := s.DeclareQueue(ctx, declare)
	if err != nil || info.Messages >= confirmed.Load() {
		return
	}
	// Messages are missing, but the queue may have been deleted without this broker knowing yet. If a new binding
	// succeeds, the queue still exists.
	if s.Bind(ctx, queue.Binding{VHost: vhost, Source: routingExchange, Target: name}, name) == nil && s.answered() {
		l.violated(fmt.Sprintf("exclusive queue %s has %d of %d confirmed messages", name, info.Messages, confirmed.Load()))
	}
}

// Finish ends the load and deletes its queue. It returns the violations and the number of checks. Call it when all faults are over.
func (l *RoutingLoad) Finish(limit time.Duration) (bad []string, checks int64) {
	close(l.stop)
	l.running.Wait()
	if err := l.c.wait(limit, func() error { return l.c.deleteQueue(routedQueue) }); err != nil {
		l.bad = append(l.bad, "stuck: "+err.Error())
	}
	return l.bad, l.checks.Load()
}
