package topiclog

import (
	"context"
	"errors"
	"log/slog"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/balsa-broker/balsa/cluster"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/wire"
	"github.com/balsa-broker/balsa/internal/retry"
	"github.com/balsa-broker/balsa/internal/work"
	"github.com/balsa-broker/balsa/service/schema/store"
)

// followInterval is how often a Follower catches up although no request needs that. It limits how long a broker serves
// a permanently deleted ID.
const followInterval = time.Second

var (
	errLoading   = errors.New("the broker has not reached the end of the registry's topic")
	errRestoring = errors.New("a restore is running, which may bring the registry's topic")
	errFirstCopy = errors.New("the mirror has not finished its first copy of the registry's topic")
)

// View is the contents of the topic up to an end that its leader has verified. It is immutable.
type View struct {
	State *store.State
	Topic *meta.Topic // nil if it does not exist
}

// FollowerOptions configure a Follower.
type FollowerOptions struct {
	Node   *cluster.Node
	Logger *slog.Logger
	VHost  string // whose registry it follows
	// IdleTime is how long an unused Follower keeps its goroutine and its view. Zero means forever.
	IdleTime time.Duration
}

// Follower keeps the topic in memory. It does nothing until the first call of CatchUp. It is safe for concurrent use.
type Follower struct {
	ctx      context.Context // ends when the broker stops, or the virtual host is deleted
	node     *cluster.Node
	log      *slog.Logger
	vhost    string
	idleTime time.Duration
	name     atomic.Pointer[topicName] // saves Recent an allocation

	mu      sync.Mutex  // guards running
	running bool        // the goroutine of run exists
	used    atomic.Bool // there was a caller since the last check for idleness

	wanted chan struct{}         // signals that a caller waits for the next round
	next   atomic.Pointer[round] // the round that has not begun yet
	view   atomic.Pointer[View]

	replay replay // belongs to run
}

// round is one attempt to catch up, which all callers share that were waiting when it began.
type round struct {
	done chan struct{} // closed when view or err is set
	view *View
	err  error
}

type topicName struct{ setting, stored string }

// Serve lets the broker serve the Followers of the cluster.
func Serve(n *cluster.Node) {
	n.OnCall(wire.KindSchemaRead, func(ctx context.Context, _ int32, request []byte) ([]byte, error) {
		return servePage(ctx, n, request)
	})
}

// NewFollower returns a Follower that works until ctx ends.
func NewFollower(ctx context.Context, o FollowerOptions) *Follower {
	f := &Follower{
		ctx: ctx, node: o.Node, log: o.Logger, vhost: o.VHost, idleTime: o.IdleTime,
		wanted: make(chan struct{}, 1), replay: newReplay(lineage{}),
	}
	f.next.Store(&round{done: make(chan struct{})})
	return f
}

// TopicName returns the stored name of the registry's topic.
func (f *Follower) TopicName() string {
	setting, name := f.node.Config().SchemaTopic(), f.name.Load()
	if name == nil || name.setting != setting {
		name = &topicName{setting, meta.Qualify(f.vhost, setting)}
		f.name.Store(name)
	}
	return name.stored
}

// Topic returns the registry's topic in the broker's metadata, or nil.
func (f *Follower) Topic() *meta.Topic { return f.node.Image().Topic(f.TopicName()) }

// Recent returns the last view, which may lack the latest changes, or nil. It does not block.
func (f *Follower) Recent() *View {
	if !f.used.Load() { // Every validated batch comes here, so avoid the write.
		f.used.Store(true)
	}
	return f.Peek()
}

// Peek is like Recent, but does not count as a use.
func (f *Follower) Peek() *View {
	if v := f.view.Load(); v != nil && lineageOf(v.Topic) == lineageOf(f.Topic()) {
		return v
	}
	return nil
}

// CatchUp returns a view with every change that was acknowledged before the call. It tries until ctx ends, and then
// returns the last reason for its failure.
func (f *Follower) CatchUp(ctx context.Context) (*View, error) {
	backoff := retry.Backoff{Min: 10 * time.Millisecond, Max: 200 * time.Millisecond}
	for err := errLoading; ; {
		r := f.next.Load()
		f.wake()
		select {
		case <-r.done:
			err = r.err
		case <-ctx.Done():
			return nil, err
		case <-f.ctx.Done():
			return nil, errors.New("the broker is stopping, or the virtual host was deleted")
		}
		if err == nil || errors.Is(err, errTooLarge) || backoff.Wait(ctx) != nil {
			return r.view, err
		}
	}
}

// wake asks for a round, and starts the goroutine if necessary.
func (f *Follower) wake() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.used.Store(true)
	work.Signal(f.wanted)
	if !f.running {
		f.running = true
		go f.run()
	}
}

// retire forgets the topic unless there was a caller since the last call. If it returns true, run must end.
func (f *Follower) retire() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.used.Swap(false) || len(f.wanted) > 0 {
		return false
	}

	// The view must go too, because nothing would remove a permanently deleted ID from it.
	f.view.Store(nil)
	f.replay = newReplay(lineage{})
	f.running = false
	return true
}

func (f *Follower) run() {
	var again, idle <-chan time.Time
	if f.idleTime > 0 {
		ticker := time.NewTicker(f.idleTime)
		defer ticker.Stop()
		idle = ticker.C
	}
	for f.ctx.Err() == nil {
		select {
		case <-f.wanted:
		case <-again:
		case <-idle:
			if f.retire() {
				return
			}
			continue
		case <-f.ctx.Done():
			return
		}
		r := f.next.Swap(&round{done: make(chan struct{})})
		r.view, r.err = f.readToEnd()
		if r.err == nil {
			f.publish(r.view)
		}
		close(r.done)
		again = nil
		if f.replay.lineage != (lineage{}) && !errors.Is(r.err, errTooLarge) {
			again = time.After(followInterval)
		}
	}
}

func (f *Follower) publish(v *View) {
	old := f.view.Swap(v)
	if v.State.Unreadable > 0 && (old == nil || old.State.Unreadable == 0) {
		f.log.Warn("the schema registry skips records that it cannot read",
			"topic", v.Topic.Name, "records", v.State.Unreadable)
	}
}

func (f *Follower) readToEnd() (*View, error) {
	// Without the lease, the broker might not know that the topic has been created or replaced.
	if err := f.node.Lease.AwaitLease(f.ctx); err != nil {
		return nil, err
	}
	restoring := f.node.Image().Restore.Running()
	t := f.Topic()
	if l := lineageOf(t); l != f.replay.lineage {
		f.view.Store(nil)
		f.replay = newReplay(l)
	}
	switch {
	case t == nil && restoring:
		return nil, errRestoring
	case t != nil && t.InFirstCopy(0):
		return nil, errFirstCopy
	}
	for end := int64(math.MaxInt64); t != nil && f.replay.next < end; {
		p, err := fetchPage(f.ctx, f.node, t, f.replay.next)
		if err != nil {
			return nil, err
		}
		if err := f.replay.apply(p); err != nil {
			return nil, err
		}
		// Compaction may have removed a record in favor of one that was written after the first page.
		end = p.end
	}
	return &View{State: f.replay.state, Topic: t}, nil
}

// Bytes returns the approximate memory of the last view. It does not start the Follower.
func (f *Follower) Bytes() int64 {
	if v := f.view.Load(); v != nil {
		return v.State.Bytes
	}
	return 0
}
