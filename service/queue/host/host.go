// Package host holds what all parts of the queue engine share within one broker process: the cluster node, the cluster's
// clock, and the lifetime of their goroutines.
package host

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/balsa-broker/balsa/cluster"
	"github.com/balsa-broker/balsa/cluster/lease"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/drops"
	"github.com/balsa-broker/balsa/internal/memory"
	"github.com/balsa-broker/balsa/internal/retry"
	"github.com/balsa-broker/balsa/internal/work"
	"github.com/balsa-broker/balsa/service/queue/refusal"
	"github.com/balsa-broker/balsa/service/schema/validate"
)

// Host is the broker process as the queue engine sees it. Its methods may be called concurrently.
type Host struct {
	Log    *slog.Logger
	Memory *memory.Budget
	Drops  *drops.Counter  // counts every message that this broker drops
	Node   *cluster.Node   // set by Attach
	Self   int32           // this broker's ID, set by Attach
	Ctx    context.Context // ends with Stop

	// Schemas validates the messages for topics that require registered schemas. It must be set before Attach.
	Schemas *validate.Validator

	// Incarnation distinguishes this process from earlier runs of the same broker. It is the start time in Unix ms. If
	// the clock was set back before the start, a leader may know a higher value, and Incarnation is then raised above
	// it.
	Incarnation atomic.Uint64

	cancel   context.CancelFunc
	tasks    work.Workers
	serving  atomic.Bool
	lastTime atomic.Int64 // the last result of Clock

	mu      sync.Mutex // guards h.stopped, so that no goroutine starts after Wait was called
	stopped bool
	wg      sync.WaitGroup
}

// ErrStopping is returned by a wait that Stop has interrupted.
var ErrStopping = errors.New("queue: the broker stops")

// New returns a Host without a node. Both arguments may be nil.
func New(log *slog.Logger, budget *memory.Budget) *Host {
	if budget == nil {
		budget = memory.NewBudget(memory.Unlimited)
	}
	h := &Host{Log: cmp.Or(log, slog.New(slog.DiscardHandler)), Memory: budget, Drops: drops.New(log)}
	h.Ctx, h.cancel = context.WithCancel(context.Background())
	h.Incarnation.Store(uint64(time.Now().UnixMilli()))
	return h
}

// Attach sets the node, which must have started.
func (h *Host) Attach(n *cluster.Node) {
	h.Node, h.Self = n, n.Self()
	h.serving.Store(true)
}

// Serving reports whether Attach was called. Ledgers are opened earlier, while the node starts.
func (h *Host) Serving() bool { return h.serving.Load() }

// Stop ends Ctx. It does not wait.
func (h *Host) Stop() {
	h.cancel()
	h.tasks.Close()
}

// Go runs f in a goroutine, unless Wait was called.
func (h *Host) Go(f func()) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if !h.stopped {
		h.wg.Add(1)
		h.tasks.Go(func() {
			defer h.wg.Done()
			f()
		})
	}
}

// Wait waits for all goroutines that Go has started.
func (h *Host) Wait() {
	h.mu.Lock()
	h.stopped = true
	h.mu.Unlock()
	h.wg.Wait()
}

// Sleep waits for d, or returns ErrStopping.
func (h *Host) Sleep(d time.Duration) error {
	if retry.Sleep(h.Ctx, d) != nil {
		return ErrStopping
	}
	return nil
}

// Backoff returns the backoff of all retry loops in the engine.
func Backoff() retry.Backoff {
	return retry.Backoff{Min: 2 * time.Millisecond, Max: 200 * time.Millisecond}
}

// AwaitLease waits until this broker's metadata is known to include every completed change (rule Q9). If the broker is isolated, it returns a
// *refusal.Error that closes the connection.
func (h *Host) AwaitLease(ctx context.Context) error {
	err := h.Node.Lease.AwaitLease(ctx)
	if errors.Is(err, lease.ErrIsolated) {
		return refusal.ErrIsolated
	}
	return err
}

// Isolated returns the error that closes the connections of an isolated broker, or nil. The channel is closed when the answer may have changed.
func (h *Host) Isolated() (changed <-chan struct{}, reason error) {
	isolated, changed := h.Node.Lease.Isolated()
	if isolated {
		return changed, refusal.ErrIsolated
	}
	return changed, nil
}

// OwnerStopped reports whether a topic is a temporary queue whose process has ended. Such a queue counts as deleted,
// although it stays in the metadata until its broker has restarted or the controller has given the broker up.
func (h *Host) OwnerStopped(t *meta.Topic) bool {
	if t.InMemory() && t.Queue.Broker == h.Self {
		return t.Queue.Run != h.Node.Process()
	}
	return t.Temporary() && t.Queue.Broker != h.Self && h.Node.Broker(t.Queue.Broker).EndedAfter(t.ID)
}
