// Package storemaint maintains a cluster's object store. Every broker probes the store and reports its health. The
// controller also creates and renews the marker, and deletes the objects that are no longer needed. See
// docs/design/object-store.md.
package storemaint

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"sync"
	"time"

	"github.com/balsa-broker/balsa/cluster"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/calls"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/wire"
	"github.com/balsa-broker/balsa/internal/retry"
	"github.com/balsa-broker/balsa/segment/remote"
)

const (
	tick = 250 * time.Millisecond
	// A working store is checked every idleProbe. A failed one is tested after a tenth of the outage's duration, within
	// the other two limits.
	idleProbe          = time.Minute
	minProbe, maxProbe = 2 * time.Second, 30 * time.Second
	// controllerTimeout bounds one change of the metadata.
	controllerTimeout = 10 * time.Second
)

// Backups is what the sweep needs from the backup service.
type Backups interface {
	// Exclusive runs f while no backup, verification or restore runs.
	Exclusive(ctx context.Context, f func(context.Context) error) error
	// Referenced calls keep for each backup that must be kept, with its manifest and every object that it needs.
	Referenced(ctx context.Context, clusters []string, keep func(name string)) error
	// Spared calls keep with the objects of the backups that have expired, but whose manifests still exist.
	Spared(ctx context.Context, manifests []remote.Object, keep func(name string)) error
	// RestoredFrom reports whether anything was restored from a backup of another cluster.
	RestoredFrom(cluster string) bool
}

// Options configure a Service.
type Options struct {
	Backups Backups      // required
	Logger  *slog.Logger // default: none
}

// Service runs on every broker, also on one without an object store, so that other brokers can report that it has none.
// All methods may be called concurrently.
type Service struct {
	node   *cluster.Node
	store  *remote.Client // nil if the broker has none
	o      Options
	cancel context.CancelFunc
	loops  sync.WaitGroup
	tokens tokenState

	mu           sync.Mutex // guards the fields below
	sweep        *api.RemoteSweep
	sweptBytes   int64
	sweepsFailed int64
	placement    string // see checkPlacement
}

// Start starts the service for a running node. It does not wait for the store.
func Start(node *cluster.Node, o Options) *Service {
	o.Logger = cmp.Or(o.Logger, slog.New(slog.DiscardHandler))
	ctx, cancel := context.WithCancel(context.Background())
	k := &Service{node: node, store: node.Remote(), o: o, cancel: cancel}
	calls.Serve(node,
		methodStatus.Handler(k.serveStatus), methodCheck.Handler(k.serveCheck), methodObjects.Handler(k.serveObjects))
	if k.store != nil {
		k.loops.Go(func() { k.markerLoop(ctx) })
		k.loops.Go(func() { k.probeLoop(ctx) })
		k.loops.Go(func() { k.sweepLoop(ctx) })
		k.loops.Go(func() { k.claimLoop(ctx) })
	}
	return k
}

// Close stops the service, and waits for it.
func (k *Service) Close() {
	k.cancel()
	k.loops.Wait()
}

// available returns the reason why this broker cannot use an object store, or nil.
func (k *Service) available() error {
	if k.store == nil {
		return remote.ErrNotConfigured
	}
	if k.store.ClusterID() == "" {
		return errors.New("the broker has not joined a cluster yet")
	}
	if k.node.Image().Feature(meta.FeatureBalsa) < meta.OldestLevel { // the metadata is not loaded or migrated yet
		return k.node.Joined()
	}
	return nil
}

func (k *Service) isController() bool { return k.node.Controller() == k.node.Self() }

// probeLoop keeps this broker's view of the store current while nothing else uses the store.
func (k *Service) probeLoop(ctx context.Context) {
	var last time.Time
	for retry.Sleep(ctx, tick) == nil {
		if !k.marked() {
			continue
		}
		health := k.store.Health()
		switch {
		case health.Cause == "" && time.Since(last) >= idleProbe:
			_ = k.store.CheckMarker(ctx) // the client records the outcome
			k.checkPlacement(ctx)
		case health.Cause != "" && time.Since(last) >= min(max(time.Since(health.Since)/10, minProbe), maxProbe):
			_ = k.store.Probe(ctx, k.node.Self())
		default:
			continue
		}
		last = time.Now()
	}
}

// health returns the state of the store. It is normal for the marker to be missing until the cluster has created it.
func (k *Service) health() remote.Health {
	if k.node.Tiers.LacksStore() {
		return remote.Health{Cause: remote.Down, Err: remote.ErrNotConfigured}
	}
	if k.store == nil {
		return remote.Health{}
	}
	h := k.store.Health()
	if h.Cause == remote.NoMarker && k.markedID() == "" {
		return remote.Health{}
	}
	return h
}

// The calls between the services of two brokers.
var (
	methodStatus  = calls.Method[struct{}, statusResponse]{Kind: wire.KindRemoteStatus, Envelope: calls.Plain}
	methodCheck   = calls.Method[checkRequest, checkResponse]{Kind: wire.KindRemoteCheck, Envelope: calls.Plain}
	methodObjects = calls.Method[[]partitionID, objectsResponse]{Kind: wire.KindRemoteObjects, Envelope: calls.Plain}
)
