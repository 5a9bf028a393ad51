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

// Follower keeps the topic in memory. It does nothing until the first call of CatchUp. It is safe for concurrent use.
type Follower struct {
	ctx    context.Context // ends when the broker stops
	node   *cluster.Node
	log    *slog.Logger
	start  sync.Once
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

// NewFollower returns the broker's Follower, and lets the broker serve the Followers of the cluster.
func NewFollower(ctx context.Context, n *cluster.Node, log *slog.Logger) *Follower {
	n.OnCall(wire.KindSchemaRead, func(ctx context.Context, _ int32, request []byte) ([]byte, error) {
		return servePage(ctx, n, request)
	})
	f := &Follower{ctx: ctx, node: n, log: log, wanted: make(chan struct{}, 1), replay: newReplay(lineage{})}
	f.next.Store(&round{done: make(chan struct{})})
	return f
}

// Recent returns the last view, which may lack the latest changes, or nil. It does not block.
func (f *Follower) Recent() *View {
	if v := f.view.Load(); v != nil && lineageOf(v.Topic) == lineageOf(Topic(f.node)) {
		return v
	}
	return nil
}

// CatchUp returns a view with every change that was acknowledged before the call. It tries until ctx ends, and then
// returns the last reason for its failure.
func (f *Follower) CatchUp(ctx context.Context) (*View, error) {
	f.start.Do(func() { go f.run() })
	backoff := retry.Backoff{Min: 10 * time.Millisecond, Max: 200 * time.Millisecond}
	for err := errLoading; ; {
		r := f.next.Load()
		work.Signal(f.wanted)
		select {
		case <-r.done:
			err = r.err
		case <-ctx.Done():
			return nil, err
		case <-f.ctx.Done():
			return nil, errors.New("the broker is stopping")
		}
		if err == nil || errors.Is(err, errTooLarge) || backoff.Wait(ctx) != nil {
			return r.view, err
		}
	}
}

func (f *Follower) run() {
	var again <-chan time.Time
	for {
		select {
		case <-f.wanted:
		case <-again:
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
	t := Topic(f.node)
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
