// Package gatewaytest builds gateways for the tests of front ends.
package gatewaytest

import (
	"cmp"
	"time"

	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/drops"
	"github.com/balsa-broker/balsa/internal/memory"
	"github.com/balsa-broker/balsa/service/auth"
	"github.com/balsa-broker/balsa/service/gateway"
	"github.com/balsa-broker/balsa/service/queue"
	"github.com/balsa-broker/balsa/service/quota"
)

// New returns a gateway. Missing options come from o.Queues if that is a real engine. The remaining ones allow
// everything.
func New(o gateway.Options) *gateway.Gateway {
	o.Guard = cmp.Or(o.Guard, auth.Open())
	settings := config.Default()
	defaults := gateway.Options{
		Image:  o.Guard.Metadata,
		Config: func() *config.Broker { return settings },
		Lease:  o.Guard.AwaitLease,
		Memory: memory.NewBudget(memory.Unlimited),
	}
	if q, ok := o.Queues.(*queue.Service); ok {
		defaults = gateway.Options{Image: q.Node.Image, Config: q.Node.Config, Lease: q.AwaitLease, Memory: q.Memory}
		defaults.Drops = q.Drops
		defaults.Cluster = q.Node.WithAdmin()
	}

	if o.Image == nil {
		o.Image = defaults.Image
	}
	if o.Config == nil {
		o.Config = defaults.Config
	}
	if o.Lease == nil {
		o.Lease = defaults.Lease
	}
	o.Cluster = cmp.Or(o.Cluster, defaults.Cluster)
	o.Memory = cmp.Or(o.Memory, defaults.Memory)
	o.Drops = cmp.Or(o.Drops, defaults.Drops, drops.New(nil))
	o.Quotas = cmp.Or(o.Quotas, quota.New(o.Image, o.Config, time.Now, nil))
	completeBatches(&o.Batches)

	g, err := gateway.New(o)
	if err != nil {
		panic(err) // Every required option has a default.
	}
	return g
}
