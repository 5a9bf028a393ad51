// Package safety decides whether brokers can stop without interrupting the cluster, delays a stop until they can, and
// logs what is unavailable (docs/design/operate.md).
package safety

import (
	"log/slog"

	"github.com/balsa-broker/balsa/cluster/controller"
	"github.com/balsa-broker/balsa/cluster/leaders"
	"github.com/balsa-broker/balsa/cluster/lease"
	"github.com/balsa-broker/balsa/cluster/locate"
	"github.com/balsa-broker/balsa/cluster/metaclient"
	"github.com/balsa-broker/balsa/cluster/peers"
	"github.com/balsa-broker/balsa/cluster/replica"
	"github.com/balsa-broker/balsa/cluster/sleep"
	"github.com/balsa-broker/balsa/cluster/timing"
)

// Options connects the types of this package to their broker.
type Options struct {
	Self        int32
	Incarnation uint64 // of this broker's data directory
	Logger      *slog.Logger
	Timing      timing.Settings

	// Refusal returns why the connections of a broker that runs are refused, or "".
	Refusal func(id int32) string
	// Serves returns nil if clients may connect to this broker.
	Serves func() error

	Metadata   *metaclient.Client
	Controller *controller.Controller
	Peers      *peers.View
	Lease      *lease.Lease
	Locator    *locate.Locator
	Leaders    *leaders.Table
	Sleep      *sleep.Sleeper
	Replicas   *replica.Table
}
