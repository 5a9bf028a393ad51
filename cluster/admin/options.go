package admin

import (
	"context"
	"log/slog"
	"time"

	"github.com/balsa-broker/balsa/cluster/controller"
	"github.com/balsa-broker/balsa/cluster/lease"
	"github.com/balsa-broker/balsa/cluster/locate"
	"github.com/balsa-broker/balsa/cluster/metaclient"
	"github.com/balsa-broker/balsa/cluster/moves"
	"github.com/balsa-broker/balsa/cluster/peers"
	"github.com/balsa-broker/balsa/segment/remote"
)

// Options connects an Admin to its broker.
type Options struct {
	Self   int32
	Logger *slog.Logger
	Now    func() time.Time // the wall clock

	BootstrapExpect int            // size of a new cluster; 0 if this broker never bootstraps one
	Remote          *remote.Client // the object store, or nil if the broker has none
	SecurityEpoch   uint64         // of the meta.Security with which the broker has started

	Metadata   *metaclient.Client
	Controller *controller.Controller
	Peers      *peers.View
	Lease      *lease.Lease
	Locator    *locate.Locator
	Planner    *moves.Planner
}

// New returns an Admin whose background work ends with ctx.
func New(ctx context.Context, o Options) *Admin {
	return &Admin{
		opt: o, self: o.Self, log: o.Logger, ctx: ctx,
		metadata: o.Metadata, peers: o.Peers, lease: o.Lease, locator: o.Locator, ctl: o.Controller, planner: o.Planner,
		deleted: new(deletedNames),
	}
}
