package membership

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/balsa-broker/balsa/cluster/controller"
	"github.com/balsa-broker/balsa/cluster/datadir"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/metaclient"
	"github.com/balsa-broker/balsa/cluster/peers"
	"github.com/balsa-broker/balsa/cluster/replica"
	"github.com/balsa-broker/balsa/internal/retry"
	"github.com/balsa-broker/balsa/internal/vfs"
)

// Registrar makes this broker a member of its cluster: it stores the cluster ID, and registers with the controller.
type Registrar struct {
	self         int32
	log          *slog.Logger
	fs           vfs.FS
	dataDir      string
	features     map[string]meta.FeatureRange
	metadata     *metaclient.Client
	peers        *peers.View
	ctl          *controller.Controller
	replicas     *replica.Table
	identity     datadir.Identity
	registration meta.Broker
	trusted      <-chan struct{} // closed unless the disk is an older copy

	mu       sync.Mutex // guards the fields below
	refused  error      // result of the last registration
	imageErr error      // set if the metadata belongs to another cluster
}

// NewRegistrar returns a Registrar, which does its work in Run and Adopt.
func NewRegistrar(o Options) *Registrar {
	return &Registrar{
		self: o.Registration.ID, log: o.Logger, fs: o.FS, dataDir: o.DataDir, features: o.Features,
		metadata: o.Metadata, peers: o.Peers, ctl: o.Controller, replicas: o.Replicas,
		identity: o.Identity, registration: o.Registration, trusted: o.Trusted,
	}
}

// A registration completes when a majority has synced it. The timeout doubles with each attempt, because with slow
// disks every attempt would otherwise time out.
const (
	registerLimit    = 2 * time.Second
	registerLimitMax = 30 * time.Second
)

// Run keeps this broker's registration up to date. It registers once after every start, even if the stored
// registration is correct: the metadata on disk may be stale, and the proposal returns only when this broker's image
// includes it.
func (rg *Registrar) Run(ctx context.Context) {
	// An older copy in which this broker is the only voter could register with itself.
	select {
	case <-rg.trusted:
	case <-ctx.Done():
		return
	}

	pause, limit := retry.Backoff{Min: 50 * time.Millisecond, Max: 2 * time.Second}, registerLimit
	last := ""
	for {
		img := rg.metadata.Image()
		if b := img.Brokers[rg.self]; b == nil || !rg.registeredAs(b, img) || !rg.metadata.Registered() {
			cmd := meta.RegisterBroker{Broker: rg.registration}
			cmd.Broker.Features = rg.features
			err := rg.metadata.Propose(ctx, limit, cmd)
			if err == nil {
				err = rg.migrate(ctx, limit)
			}
			switch {
			case err == nil:
				rg.metadata.MarkRegistered()
				rg.replicas.ReconcileSoon() // new replicas may be created now
				pause.Reset()
				limit, last = registerLimit, ""
			case ctx.Err() != nil:
				return
			default:
				if err.Error() != last {
					last = err.Error()
					rg.logRefusal(err)
				}
				rg.setRefused(err)
				if pause.Wait(ctx) != nil {
					return
				}
				limit = min(2*limit, registerLimitMax)
				continue
			}
			rg.setRefused(nil)
		} else {
			rg.metadata.MarkRegistered()
			rg.setRefused(nil)
		}
		changed := rg.ctl.Changed()
		if rg.metadata.Image() != img {
			continue
		}
		select {
		case <-ctx.Done():
			return
		case <-changed:
		}
	}
}

// migrate raises balsa.version to meta.OldestLevel. Until it has succeeded, the broker does not count as registered, so
// it neither serves clients nor acts on its metadata. The limit applies to each step.
func (rg *Registrar) migrate(ctx context.Context, limit time.Duration) error {
	// Only a test's broker supports less, in order to write the metadata of an older version.
	level := min(meta.OldestLevel, rg.features[meta.FeatureBalsa].Max)
	for {
		step, err := rg.metadata.Image().NextMigrationStep(level, rg.peers.Runs)
		if step == nil {
			return err
		}
		if err := rg.metadata.Propose(ctx, limit, step); err != nil {
			return err
		}

		switch step := step.(type) {
		case meta.SetPolicy:
			rg.log.Warn("Added a policy that keeps the retention of streams",
				"vhost", step.Name.VHost, "policy", step.Name.Name)
		case meta.UpdateFeatures:
			rg.log.Info("Raised the feature level", "feature", meta.FeatureBalsa, "to", level)
		}
	}
}

// registeredAs reports whether a registration matches this broker. Supported features are compared only once features
// are finalized, because the metadata cannot store them earlier.
func (rg *Registrar) registeredAs(a *meta.Broker, img *meta.Image) bool {
	b := &rg.registration
	if img.Features.Epoch > 0 && !maps.Equal(a.Features, rg.features) {
		return false
	}
	return a.ID == b.ID && a.Incarnation == b.Incarnation && a.Rack == b.Rack && a.Version == b.Version &&
		a.ClusterAddr == b.ClusterAddr && slices.Equal(a.Listeners, b.Listeners)
}

// logRefusal logs a failed registration. A refusal is the expected end of a running broker's decommission.
func (rg *Registrar) logRefusal(err error) {
	stale := errors.Is(err, meta.ErrStaleBroker)
	switch {
	case stale && rg.metadata.Registered() && rg.metadata.Decommissioned():
		rg.log.Info("This broker was decommissioned and can be stopped")
	case stale, errors.Is(err, meta.ErrDuplicateBroker), errors.Is(err, meta.ErrUnsupported):
		rg.log.Error("Registering this broker", "err", err)
	default:
		rg.log.Debug("Registering this broker", "err", err)
	}
}

// Adopt durably stores the metadata's cluster ID the first time it is seen. It returns false for metadata of another
// cluster, which this broker must not apply.
func (rg *Registrar) Adopt(img *meta.Image) bool {
	if img.ClusterID == "" {
		return false
	}
	switch id := rg.metadata.ClusterID(); id {
	case img.ClusterID:
		return true
	case "":
	default:
		err := datadir.WrongCluster(rg.dataDir, id, img.ClusterID)
		rg.mu.Lock()
		rg.imageErr = err
		rg.mu.Unlock()
		rg.log.Error("Metadata of another cluster", "err", err)
		return false
	}
	next := rg.identity
	next.ClusterID = img.ClusterID
	if err := next.Save(rg.fs, rg.dataDir); err != nil {
		rg.log.Error("Storing the cluster ID", "err", err)
		return false
	}
	rg.metadata.SetClusterID(next.ClusterID)
	if err := rg.peers.Gossip().JoinedCluster(img.ClusterID); err != nil {
		rg.log.Warn("Announcing the cluster ID", "err", err)
	}
	rg.log.Info("Member of the cluster", "cluster", img.ClusterID)
	return true
}

func (rg *Registrar) setRefused(err error) {
	rg.mu.Lock()
	rg.refused = err
	rg.mu.Unlock()
}

// Failures returns the result of the last registration, and an error if the metadata belongs to another cluster.
func (rg *Registrar) Failures() (refused, imageErr error) {
	rg.mu.Lock()
	defer rg.mu.Unlock()
	return rg.refused, rg.imageErr
}
