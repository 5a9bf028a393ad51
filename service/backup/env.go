package backup

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/balsa-broker/balsa/cluster"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/work"
	"github.com/balsa-broker/balsa/segment/remote"
)

// env is what all parts of the service use of their broker: its node, store, log and clock, and the goroutines that end
// with it. It has no state of backups or restores.
type env struct {
	node      *cluster.Node
	store     *remote.Client // nil if the broker has no object store
	throttled remote.Store   // store with the rate limit for downloads
	catalog   catalog
	log       *slog.Logger
	clock     func() time.Time
	patience  int // multiplies the timeouts

	ctx    context.Context // ends with stop
	cancel context.CancelFunc
	tasks  work.Group
}

func newEnv(node *cluster.Node, o Options) *env {
	e := &env{
		node: node, store: node.Remote(), log: cmp.Or(o.Logger, slog.New(slog.DiscardHandler)),
		clock: o.Now, patience: o.patience, catalog: catalog{node, node.Remote()},
	}
	e.throttled = remote.Throttled{
		Store: e.store, Downloads: remote.NewThrottle(func() int64 { return node.Config().BackupDownloadRate() }),
	}
	e.ctx, e.cancel = context.WithCancel(context.Background())
	return e
}

// stop ends e.ctx. No task starts afterwards.
func (e *env) stop() {
	e.tasks.Close()
	e.cancel()
}

// unavailable returns the reason why the cluster can neither make nor restore backups, or nil.
func (e *env) unavailable() error {
	if e.store == nil {
		return remote.ErrNotConfigured
	}
	// A broker that has just started may have no metadata yet, or metadata that is not migrated.
	if e.node.Image().Feature(meta.FeatureBalsa) < meta.OldestLevel {
		if err := e.node.Joined(); err != nil {
			return fmt.Errorf("%w (%w)", errNoController, err)
		}
	}
	return nil
}

// timeout returns a timeout of a backup's steps.
func (e *env) timeout(d time.Duration) time.Duration {
	return d * time.Duration(max(e.patience, 1))
}

// now returns the median of the brokers' clocks, in whole milliseconds.
func (e *env) now() time.Time {
	offset, _ := e.node.Clock()
	return time.UnixMilli(e.clock().Add(offset).UnixMilli()).UTC()
}

// setParameters stores those values as JSON that differ from the metadata. A nil value deletes its parameter.
func (e *env) setParameters(ctx context.Context, values map[meta.ParameterKey]any) error {
	stored := e.node.Image().Parameters
	var changes []meta.Parameter
	for key, value := range values {
		p := meta.Parameter{ParameterKey: key}
		if value != nil {
			p = jsonParameter(key, value)
		}
		if stored.Get(key) != p.Value {
			changes = append(changes, p)
		}
	}
	ctx, cancel := context.WithTimeout(ctx, e.timeout(callTimeout))
	defer cancel()
	for chunk := range slices.Chunk(changes, maxListed) {
		if err := e.node.Admin.SetParameters(ctx, chunk...); err != nil {
			return err
		}
	}
	return nil
}

// changeParameters applies the changes in order. A few changes are applied atomically.
func (e *env) changeParameters(ctx context.Context, changes ...meta.Parameter) error {
	for part := range slices.Chunk(changes, 500) {
		if err := e.node.Metadata.Change(ctx, meta.SetParameters{Changes: part})[0]; err != nil {
			return err
		}
	}
	return nil
}
