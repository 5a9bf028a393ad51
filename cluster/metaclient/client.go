// Package metaclient is a broker's client of the replicated metadata. It reads the newest image, derives the settings
// of the broker and its topics from it, and proposes commands to the controller.
package metaclient

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/balsa-broker/balsa/cluster/controller"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
)

// Options configures New.
type Options struct {
	Self      int32
	ClusterID string // from the data directory; "" if the broker has not joined a cluster yet
	Logger    *slog.Logger

	// Config is the static configuration, which dynamic settings override.
	Config *config.Broker
	// SecurityEpoch is the epoch of the meta.Security that Config reflects. Older metadata does not replace it.
	SecurityEpoch uint64
	// OnClosure is called when Client.Config reflects a new state of security. It is optional, and must not block.
	OnClosure func(config.Closure)
}

// Client is this broker's client of the replicated metadata. It is safe for concurrent use.
type Client struct {
	opt  Options
	self int32
	log  *slog.Logger
	ctl  *controller.Controller

	cluster    atomic.Pointer[string] // the cluster ID, once known
	config     atomic.Pointer[config.Broker]
	settings   followedSettings
	registered atomic.Bool // the controller has accepted this process's registration
}

// New returns a client that knows only its cluster ID and its configuration until Start is called.
func New(o Options) *Client {
	md := &Client{opt: o, self: o.Self, log: o.Logger}
	md.config.Store(o.Config)
	if o.ClusterID != "" {
		md.SetClusterID(o.ClusterID)
	}
	return md
}

// Start connects the client to this broker's member of the controller group, which needs the configuration to open.
func (md *Client) Start(ctl *controller.Controller) { md.ctl = ctl }

// Registered reports whether the controller has accepted this process's registration. An image that is read afterwards
// includes the registration.
func (md *Client) Registered() bool { return md.registered.Load() }

// MarkRegistered must be called once the image includes this process's registration.
func (md *Client) MarkRegistered() { md.registered.Store(true) }

// SetClusterID must be called once the cluster ID is stored in the data directory.
func (md *Client) SetClusterID(id string) { md.cluster.Store(&id) }

// ClusterID is "" until the broker belongs to a cluster.
func (md *Client) ClusterID() string {
	if id := md.cluster.Load(); id != nil {
		return *id
	}
	return ""
}

// Image returns the newest metadata that this broker has.
func (md *Client) Image() *meta.Image { return md.ctl.Image() }

// ErrOldMetadata means that the broker has not registered since its start.
var ErrOldMetadata = errors.New("this broker has not reached the controller since it started: try again, or use " +
	"another broker")

// CurrentImage returns the newest image, or ErrOldMetadata until the broker has registered. Before the registration,
// the image may lack changes that were made while this broker was down.
func (md *Client) CurrentImage() (*meta.Image, error) {
	if !md.registered.Load() {
		return nil, ErrOldMetadata
	}
	return md.Image(), nil
}

// LatestImage returns an image with every change that was committed before the call. It costs one commit.
func (md *Client) LatestImage(ctx context.Context) (*meta.Image, error) {
	if _, err := md.ctl.Propose(ctx, meta.Sequence{}); err != nil {
		return nil, err
	}
	return md.Image(), nil
}

// Changed returns a channel that is closed when newer metadata may be available. Call it before Image, so that no
// change is missed.
func (md *Client) Changed() <-chan struct{} { return md.ctl.Changed() }

// AwaitVersion waits until this broker's metadata has reached a version.
func (md *Client) AwaitVersion(ctx context.Context, version uint64) error {
	return md.ctl.WaitVersion(ctx, version)
}

// Change proposes metadata commands whose order does not matter. It returns one error per command, once this broker's
// image includes them.
func (md *Client) Change(ctx context.Context, cmds ...meta.Command) []error {
	return md.ctl.ProposeAll(ctx, cmds)
}

// Propose commits one command within a time limit. It returns when this broker's image includes the command.
func (md *Client) Propose(ctx context.Context, limit time.Duration, c meta.Command) error {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	_, err := md.ctl.Propose(ctx, c)
	return err
}

// IsController reports whether this broker leads the controller group and serves as its leader.
func (md *Client) IsController() bool { return md.ctl.IsLeader() }

var errNotTheController = errors.New("this broker is not the controller")

// ConfirmController commits an empty change to prove that this broker is the controller, and returns its Raft term.
// Image then includes every change that was committed before the call.
func (md *Client) ConfirmController(ctx context.Context) (term uint64, err error) {
	term = md.ctl.Raft().Term
	if !md.ctl.IsLeader() {
		return 0, errNotTheController
	}
	if _, err := md.ctl.Propose(ctx, meta.SetParameters{}); err != nil {
		return 0, err
	}
	if !md.ctl.IsLeader() || md.ctl.Raft().Term != term { // another controller has committed the change
		return 0, errNotTheController
	}
	return term, nil
}

// Voters returns the brokers that vote for the controller, as this broker knows them.
func (md *Client) Voters() (ids []int32) {
	for _, m := range md.ctl.Members() {
		if m.Voter {
			ids = append(ids, m.Node)
		}
	}
	return ids
}

// ControllerVoters returns the brokers of the controller's voters that meet a condition, sorted by ID, and whether
// they are a majority.
func (md *Client) ControllerVoters(meets func(id int32) bool) (ids []int32, majority bool) {
	voters := 0
	for _, m := range md.ctl.Members() {
		if !m.Voter {
			continue
		}
		voters++
		if meets(m.Node) {
			ids = append(ids, m.Node)
		}
	}
	slices.Sort(ids)
	return ids, len(ids) > voters/2
}

// Decommissioned reports whether this broker has been removed from the cluster.
func (md *Client) Decommissioned() bool {
	img := md.Image()
	return img.Brokers[md.self] == nil && WasRetired(img, md.self)
}

// Config returns an immutable snapshot of the broker's configuration, including dynamic settings.
func (md *Client) Config() *config.Broker { return md.config.Load() }

// TopicConfig resolves the settings of a topic, including defaults and policies.
func (md *Client) TopicConfig(t *meta.Topic) config.Topic {
	c, err := config.ResolveTopic(md.Image().EffectiveConfigs(t), md.Config())
	if err != nil {
		md.log.Warn("Some settings of a topic are not usable", "topic", t.Name, "err", err)
	}
	c.Mirror = t.MirrorLink()
	if FollowsSourceRetention(md.Image(), t) {
		c.RetentionTime, c.RetentionBytes = -1, -1
	}
	return c
}

// followedSettings is the image from which the broker's dynamic settings were last taken.
type followedSettings struct {
	mu  sync.Mutex // guards img, and orders the writes of Client.config
	img *meta.Image
}

// SettingsDiffer reports whether two images give this broker different dynamic settings.
func (md *Client) SettingsDiffer(a, b *meta.Image) bool {
	return !maps.Equal(a.ClusterConfig, b.ClusterConfig) ||
		!maps.Equal(a.BrokerConfig[md.self], b.BrokerConfig[md.self])
}

// closureOf returns the state of security that applies with an image. The lock of the settings must be held.
func (md *Client) closureOf(img *meta.Image) config.Closure {
	// A starting broker replays old metadata, which must not open its ports for a moment.
	if img.Parameters == md.settings.img.Parameters || img.Security().Epoch < max(md.opt.SecurityEpoch, 1) {
		return md.Config().Closure()
	}
	return img.Closure()
}

// FollowSettings applies the dynamic settings of the newest image. Some settings control access, so they must be
// applied before the metadata lease is extended or a change is confirmed.
func (md *Client) FollowSettings() {
	f := &md.settings
	f.mu.Lock()
	defer f.mu.Unlock()
	img := md.Image()
	if img == f.img || img.ClusterID == "" || img.ClusterID != md.ClusterID() {
		return
	}
	if f.img == nil {
		f.img = meta.NewImage()
	}
	closure := md.closureOf(img)
	closureDiffers := !closure.Equal(md.Config().Closure())
	if md.SettingsDiffer(f.img, img) || closureDiffers {
		c, err := md.opt.Config.With(img.ClusterConfig, img.BrokerConfig[md.self])
		if err != nil {
			md.log.Warn("Some dynamic settings are not usable", "err", err)
		}
		md.config.Store(c.In(closure))
	}
	if closureDiffers && md.opt.OnClosure != nil {
		md.opt.OnClosure(closure)
	}
	f.img = img
}

// WasRetired reports whether a broker with this id was decommissioned.
func WasRetired(img *meta.Image, node int32) bool {
	return slices.ContainsFunc(img.Retired, func(d meta.Retired) bool { return d.Node == node })
}
