// Package lock keeps the locks with which orderly RocketMQ consumers claim their queues, as a state machine on the
// internal topic __queue_locks. The leader of a group's partition decides all locks of that group. See
// docs/design/rocketmq.md.
//
// A client holds a lock through one lease for each gateway (the broker that it is connected to) that it has used. A
// lock is free when all of its leases are released or have expired. An unlock releases only the lease of its own
// gateway, so a request that was delayed in a frozen gateway cannot release a lock that the client has since renewed
// through another broker.
package lock

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/maphash"
	"log/slog"
	"sync"
	"time"

	"github.com/balsa-broker/balsa/cluster"
	"github.com/balsa-broker/balsa/cluster/admin"
	"github.com/balsa-broker/balsa/cluster/calls"
	"github.com/balsa-broker/balsa/cluster/wire"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/retry"
	"github.com/balsa-broker/balsa/service/coordinator"
)

// Topic is the internal topic of the locks.
const Topic = "__queue_locks"

// Duration is how long a lease lasts after it was granted or renewed. Clients renew their locks every 20 s, and trust
// them for 30 s.
const Duration = time.Minute

const (
	// MaxQueues limits the queues of one request.
	MaxQueues = 20_000
	// MaxName limits the length of a group name, a client ID and a topic name, in bytes.
	MaxName = 1024

	// partitions is small, because the first orderly consumer waits until the topic is created.
	partitions = 4
	// attemptTimeout bounds one attempt of a call. The next attempt may go to another coordinator.
	attemptTimeout = 5 * time.Second
)

// ErrLimit is wrapped by the errors of requests that exceed a limit. Such requests are not retried.
var ErrLimit = errors.New("too large for the lock coordinator")

// Queue is a partition as RocketMQ clients name it.
type Queue struct {
	Topic string `json:"topic"`
	ID    int32  `json:"id"`
}

// Request names the locks that a client takes, renews or releases.
type Request struct {
	Group  string  `json:"group"`
	Client string  `json:"client"`
	Queues []Queue `json:"queues"`
}

func (r *Request) check() error {
	if len(r.Queues) > MaxQueues {
		return fmt.Errorf("%w: %d queues, the limit is %d", ErrLimit, len(r.Queues), MaxQueues)
	}
	longest := max(len(r.Group), len(r.Client))
	for _, q := range r.Queues {
		longest = max(longest, len(q.Topic))
	}
	if longest > MaxName {
		return fmt.Errorf("%w: a name of %d bytes, the limit is %d", ErrLimit, longest, MaxName)
	}
	return nil
}

var methodLocks = calls.Method[request, response]{Kind: wire.KindLocks, Envelope: calls.Plain}

// request is the JSON message from a gateway to the coordinator.
type request struct {
	Request
	Unlock bool `json:"unlock,omitempty"`
	// Serial orders the requests of one gateway. Each unlock has a higher number than all earlier requests. A lock
	// request has a number that is at least that of the client's latest unlock.
	Serial uint64 `json:"serial,omitempty"`
}

// response is the coordinator's JSON answer.
type response struct {
	Granted []Queue `json:"granted,omitempty"`
	Limit   string  `json:"limit,omitempty"` // the limit that the request exceeds
}

// Options configure a Coordinator. The zero value of each field selects its default.
type Options struct {
	Config func() *config.Broker // default: config.Default
	Logger *slog.Logger          // default: discard
	Now    func() time.Time      // the clock by which leases expire; default: time.Now
}

// Coordinator sends the lock requests of this broker's clients to their coordinators, and serves the groups whose
// partition this broker leads. Its methods may be called concurrently.
type Coordinator struct {
	o       Options
	runtime *coordinator.Runtime[*state]
	node    *cluster.Node // set by Start
	seed    maphash.Seed

	mu     sync.Mutex // guards serial and unlocks
	serial uint64     // the number of this gateway's latest unlock
	// unlocks holds the number of each client's latest unlock, by a hash of its group and ID. A collision only makes
	// the coordinator log a renewal that it could have verified.
	unlocks [1024]uint64
}

// New returns a Coordinator. Pass its Tenant to the node, and then call Start.
func New(o Options) *Coordinator {
	if o.Config == nil {
		o.Config = config.Default
	}
	if o.Now == nil {
		o.Now = time.Now
	}
	o.Logger = cmp.Or(o.Logger, slog.New(slog.DiscardHandler))
	c := &Coordinator{o: o, seed: maphash.MakeSeed(), serial: uint64(time.Now().UnixNano())}
	c.runtime = coordinator.New(coordinator.Options[*state]{
		Topic: Topic, Spec: c.spec, NewState: newState, Logger: o.Logger,
		Begin: func(l *coordinator.Lead[*state]) {
			led := newLeader(l, o.Now)
			l.Local = led
			go led.expireUntilDeposed()
		},
	})
	return c
}

func (c *Coordinator) spec() admin.TopicSpec {
	return admin.TopicSpec{
		Partitions: partitions, ReplicationFactor: c.o.Config().OffsetsTopicReplicationFactor(),
		Configs: map[string]string{"cleanup.policy": "compact", "segment.bytes": "524288", "flush.policy": "fsync"},
	}
}

// Tenant returns the state machine of the internal topic.
func (c *Coordinator) Tenant() coordinator.Tenant { return c.runtime }

// Start makes the coordinator serve requests. Call it once, after the Tenant is attached.
func (c *Coordinator) Start(n *cluster.Node) {
	c.node = n
	calls.Serve(n, methodLocks.HandlerFrom(c.serve))
}

// Call is a request whose order among the requests of its client is fixed. Calls may then run in any order: an unlock
// never releases a lock that a later call has granted.
type Call struct {
	c *Coordinator
	q request
}

// Lock returns a call that takes or renews locks. Call Lock and Unlock in the order in which the requests arrive.
func (c *Coordinator) Lock(r Request) Call {
	c.mu.Lock()
	defer c.mu.Unlock()
	return Call{c, request{Request: r, Serial: *c.latestUnlock(&r)}}
}

// Unlock returns a call that releases locks.
func (c *Coordinator) Unlock(r Request) Call {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.serial++
	*c.latestUnlock(&r) = c.serial
	return Call{c, request{Request: r, Unlock: true, Serial: c.serial}}
}

func (c *Coordinator) latestUnlock(r *Request) *uint64 {
	return &c.unlocks[maphash.Comparable(c.seed, [2]string{r.Group, r.Client})%uint64(len(c.unlocks))]
}

// Run sends the request to the group's coordinator, and retries until ctx ends. For a lock request it returns the
// queues that the client now holds. The first call creates the internal topic.
func (x Call) Run(ctx context.Context) (granted []Queue, err error) {
	if err := x.q.check(); err != nil {
		return nil, err
	}
	if len(x.q.Queues) == 0 {
		return nil, nil
	}
	for pause := (retry.Backoff{Min: 2 * time.Millisecond, Max: 100 * time.Millisecond}); ; {
		a, err := x.attempt(ctx)
		switch {
		case err == nil && a.Limit != "":
			return nil, fmt.Errorf("%w: %s", ErrLimit, a.Limit)
		case err == nil:
			return a.Granted, nil
		case pause.Wait(ctx) != nil:
			return nil, fmt.Errorf("the locks of group %q have no coordinator: %w", x.q.Group, err)
		}
	}
}

func (x Call) attempt(ctx context.Context) (a response, err error) {
	node, err := x.c.runtime.Find(ctx, x.q.Group)
	if err != nil {
		return a, err
	}
	ctx, cancel := context.WithTimeout(ctx, attemptTimeout)
	defer cancel()
	return methodLocks.Call(ctx, x.c.node, node, x.q)
}

// serve decides a gateway's request.
func (c *Coordinator) serve(ctx context.Context, gateway int32, q request) (response, error) {
	if q.check() != nil {
		return response{}, wire.ErrMalformed
	}
	lead, err := c.runtime.Lead(q.Group)
	if err != nil {
		return response{}, err
	}
	l := lead.Local.(*leader)
	return coordinator.Decide(ctx, lead, q.Group, func() (response, error) {
		if q.Unlock {
			return response{}, l.unlock(gateway, &q)
		}
		return l.lock(ctx, gateway, &q)
	})
}
