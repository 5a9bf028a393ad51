package membership

import (
	"context"
	"log/slog"
	"sync/atomic"

	"github.com/balsa-broker/balsa/cluster/metaclient"
	"github.com/balsa-broker/balsa/cluster/moves"
	"github.com/balsa-broker/balsa/cluster/timing"
	"github.com/balsa-broker/balsa/internal/retry"
)

// Departure takes the last step of this broker's decommission: it dismisses the clients while their messages can still
// be stored, and then retires the broker. The controller waits for that for moves.DepartureTime.
type Departure struct {
	self           int32
	incarnation    uint64
	log            *slog.Logger
	timing         timing.Settings
	dismissClients func() (remaining int)
	metadata       *metaclient.Client
	planner        *moves.Planner

	begun atomic.Bool // the broker is about to be removed, or has been removed
}

// NewDeparture returns a Departure, which does its work in Run.
func NewDeparture(o Options) *Departure {
	return &Departure{
		self: o.Registration.ID, incarnation: o.Registration.Incarnation, log: o.Logger, timing: o.Timing,
		dismissClients: o.DismissClients, metadata: o.Metadata, planner: o.Planner,
	}
}

// Begun reports whether the broker is about to be removed, or has been removed.
func (d *Departure) Begun() bool { return d.begun.Load() }

// Run follows the metadata. It also polls while the broker is leaving, because the voters and the clients change
// without it.
func (d *Departure) Run(ctx context.Context) {
	for ctx.Err() == nil {
		changed := d.metadata.Changed()
		d.step(ctx)

		if b := d.metadata.Image().Brokers[d.self]; b != nil && b.Leaving {
			_ = retry.Sleep(ctx, d.timing.Duties) // the loop checks the context
			continue
		}
		select {
		case <-changed:
		case <-ctx.Done():
		}
	}
}

func (d *Departure) step(ctx context.Context) {
	// Until the broker has registered, its metadata may be old.
	if !d.metadata.Registered() {
		return
	}

	// Clients stay until nothing else delays the removal, so that an earlier cancellation does not disturb them.
	img := d.metadata.Image()
	b := img.Brokers[d.self]
	removed := b == nil || b.Incarnation != d.incarnation
	if !removed && !d.planner.Removable(img, b) {
		d.begun.Store(false)
		return
	}
	if !d.begun.Swap(true) {
		d.log.Info("This broker is leaving the cluster: it closes its AMQP and ZeroMQ connections")
	}

	remaining := d.dismissClients()
	if remaining == 0 && !removed {
		d.planner.Retire(ctx, b)
	}
}
