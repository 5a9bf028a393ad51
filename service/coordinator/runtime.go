// Package coordinator runs state machines on the partitions of internal topics: groups on __consumer_offsets, and
// transactions on __transaction_state.
//
// Every replica keeps the state that results from the partition's committed records, and the partition's leader is the
// coordinator. The leader makes each decision on the applied state, while holding the lock of its key (a group or a
// transactional id). It appends the decision's records as one batch, and responds once they are applied locally.
// Replaying records is deterministic.
package coordinator

import (
	"context"
	"errors"
	"log/slog"
	"math"
	"slices"
	"sync"
	"time"
	"unicode/utf16"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/balsa-broker/balsa/cluster/admin"
	"github.com/balsa-broker/balsa/cluster/locate"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/partition"
)

// The errors of this package are Kafka errors, for use in responses.
var (
	ErrNotCoordinator = kerr.NotCoordinator
	ErrNotAvailable   = kerr.CoordinatorNotAvailable
	ErrLoading        = kerr.CoordinatorLoadInProgress
)

// Node is what a Runtime needs of the cluster. cluster.NodeWithAdmin implements it.
type Node interface {
	Self() int32
	Image() *meta.Image
	Leader(t meta.TopicID, p int32) (locate.Leader, bool)
	CreateTopics(ctx context.Context, specs []admin.TopicSpec, validateOnly bool) ([]*meta.Topic, []error)
	// Offsets asks the leaders of partitions for their offsets. It omits the partitions whose leaders do not answer.
	Offsets(ctx context.Context, parts []meta.PartitionKey) map[meta.PartitionKey]locate.Offsets
	// Controller returns the ID of the controller, or -1 if this broker knows none.
	Controller() int32
	// Clock returns the offset of the cluster's median clock from this broker's clock. An error means that nothing may
	// expire now (safety rule 19).
	Clock() (offset time.Duration, err error)
}

// Stamp returns the timestamp for data that expires by age: the later of this broker's time and the cluster's median
// time. With a timestamp from a slow clock, the data would expire too early once the clock is corrected or another
// broker takes over.
func Stamp(now time.Time, clock func() (offset time.Duration, err error)) time.Time {
	offset, _ := clock()
	return now.Add(max(offset, 0))
}

// Tenant is an internal topic with its state machine. *Runtime implements it.
type Tenant interface {
	Topic() string
	Machine(p int32) partition.StateMachine
	Attach(n Node)
}

// Machines returns a function for cluster.Options.Machine that creates the state machines of these tenants.
func Machines(tenants ...Tenant) func(topic *meta.Topic, p int32) partition.StateMachine {
	return func(topic *meta.Topic, p int32) partition.StateMachine {
		for _, t := range tenants {
			if t.Topic() == topic.Name {
				return t.Machine(p)
			}
		}
		return nil
	}
}

// Options configure a Runtime. Topic and NewState are required.
type Options[S State] struct {
	Topic string
	// Spec returns the settings with which the topic is created on first use. Its Name and Internal are set by the
	// Runtime.
	Spec     func() admin.TopicSpec
	NewState func() S
	// Begin is called when a local replica becomes leader, before it serves requests, and End when it stops leading.
	// They manage the leader's in-memory state in Lead.Local, such as timers. The calls for one partition are
	// sequential.
	Begin, End func(*Lead[S])
	Now        func() time.Time
	Logger     *slog.Logger
}

// Runtime keeps the shards of one internal topic that have a replica on this broker.
type Runtime[S State] struct {
	o    Options[S]
	node Node // set by Attach

	mu       sync.RWMutex
	leads    map[int32]*Lead[S]
	loading  map[int32]bool // partitions that this broker leads, but for which Options.Begin has not returned yet
	attached chan struct{}

	creating chan struct{} // a lock (capacity 1) held while creating the topic
}

// New returns a Runtime. Pass its Machine to cluster.Options, then call Attach to start serving.
func New[S State](o Options[S]) *Runtime[S] {
	if o.Now == nil {
		o.Now = time.Now
	}
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	return &Runtime[S]{o: o, leads: make(map[int32]*Lead[S]), loading: make(map[int32]bool), attached: make(chan struct{}), creating: make(chan struct{}, 1)}
}

// Topic is the internal topic's name.
func (r *Runtime[S]) Topic() string { return r.o.Topic }

// Attach gives the runtime its node. Call it once, as soon as the node exists.
func (r *Runtime[S]) Attach(n Node) {
	r.node = n
	close(r.attached)
}

func (r *Runtime[S]) isAttached() bool {
	select {
	case <-r.attached:
		return true
	default:
		return false
	}
}

// Machine returns a new state machine for a replica of partition p.
func (r *Runtime[S]) Machine(p int32) partition.StateMachine {
	return &Shard[S]{runtime: r, number: p, state: r.o.NewState(), locks: make(map[string]*keyLock)}
}

// Lead returns the Lead of the partition to which key belongs, if this broker leads that partition. Otherwise it fails
// with NOT_COORDINATOR, COORDINATOR_LOAD_IN_PROGRESS or, if the topic does not exist yet, COORDINATOR_NOT_AVAILABLE.
func (r *Runtime[S]) Lead(key string) (*Lead[S], error) {
	t, err := r.topic()
	if err != nil {
		return nil, err
	}
	p := PartitionOf(key, int32(len(t.Partitions)))
	r.mu.RLock()
	defer r.mu.RUnlock()
	if l := r.leads[p]; l != nil {
		if epoch, ok := l.partition.Leading(); ok && epoch == l.Epoch {
			return l, nil
		}
		return nil, ErrNotCoordinator
	}
	if r.loading[p] {
		return nil, ErrLoading
	}
	return nil, ErrNotCoordinator
}

// Leads returns the Lead of each partition that this broker leads, in partition order. The result complete is false
// while a partition is still loading.
func (r *Runtime[S]) Leads() (leads []*Lead[S], complete bool) {
	r.mu.RLock()
	defer r.mu.RUnlock()
	for _, l := range r.leads {
		if epoch, ok := l.partition.Leading(); ok && epoch == l.Epoch {
			leads = append(leads, l)
		}
	}
	slices.SortFunc(leads, func(a, b *Lead[S]) int { return int(a.Partition()) - int(b.Partition()) })
	return leads, len(r.loading) == 0
}

func (r *Runtime[S]) topic() (*meta.Topic, error) {
	if !r.isAttached() {
		return nil, ErrNotAvailable
	}
	t := r.node.Image().Topic(r.o.Topic)
	if t == nil || len(t.Partitions) == 0 {
		return nil, ErrNotAvailable
	}
	return t, nil
}

// Find returns the broker that coordinates key. The first call creates the topic. It fails with
// COORDINATOR_NOT_AVAILABLE until the key's partition has a leader.
func (r *Runtime[S]) Find(ctx context.Context, key string) (node int32, err error) {
	t, err := r.topic()
	if err != nil {
		if t, err = r.create(ctx); err != nil {
			return -1, err
		}
	}
	l, ok := r.node.Leader(t.ID, PartitionOf(key, int32(len(t.Partitions))))
	if !ok {
		return -1, ErrNotAvailable
	}
	return l.Node, nil
}

// createLimit is how long a request waits for the topic's creation, which continues afterwards.
const createLimit = 10 * time.Second

func (r *Runtime[S]) create(ctx context.Context) (*meta.Topic, error) {
	if !r.isAttached() {
		return nil, ErrNotAvailable
	}
	select {
	case r.creating <- struct{}{}:
		defer func() { <-r.creating }()
	case <-ctx.Done():
		return nil, ErrNotAvailable
	}
	if t, err := r.topic(); err == nil || ctx.Err() != nil {
		return t, err
	}
	ctx, cancel := context.WithTimeout(ctx, createLimit)
	defer cancel()
	spec := r.o.Spec()
	spec.Name, spec.Internal = r.o.Topic, true
	topics, errs := r.node.CreateTopics(ctx, []admin.TopicSpec{spec}, false)
	if err := errs[0]; err != nil {
		if e, ok := errors.AsType[*meta.Error](err); !ok || e.Code != kerr.TopicAlreadyExists.Code {
			r.o.Logger.Warn("Cannot create an internal topic", "topic", r.o.Topic, "err", err)
		}
		return nil, ErrNotAvailable
	}
	return topics[0], nil
}

// PartitionOf maps a key to a partition exactly as Kafka does, because users and tools compute it too: the absolute
// value of Java's String.hashCode (0 for the smallest int), modulo the number of partitions.
func PartitionOf(key string, partitions int32) int32 {
	var h int32
	for _, u := range utf16.Encode([]rune(key)) {
		h = 31*h + int32(u)
	}
	if h == math.MinInt32 {
		return 0
	}
	return max(h, -h) % partitions
}
