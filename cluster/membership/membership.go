// Package membership brings a broker into a cluster and out of it. It bootstraps a new cluster, registers the broker,
// does the controller's periodic work of fencing and replacing brokers, and ends a decommission.
package membership

import (
	"log/slog"
	"sync"

	"github.com/balsa-broker/balsa/cluster/controller"
	"github.com/balsa-broker/balsa/cluster/datadir"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/metaclient"
	"github.com/balsa-broker/balsa/cluster/moves"
	"github.com/balsa-broker/balsa/cluster/peers"
	"github.com/balsa-broker/balsa/cluster/replica"
	"github.com/balsa-broker/balsa/cluster/timing"
	"github.com/balsa-broker/balsa/internal/vfs"
)

// Options connects the types of this package to their broker.
type Options struct {
	Logger *slog.Logger
	Timing timing.Settings
	Tasks  *sync.WaitGroup // goroutines that the broker waits for when it stops

	// Identity is stored in DataDir, and is saved again with the cluster ID.
	FS       vfs.FS
	DataDir  string
	Identity datadir.Identity
	// Registration describes this broker, without its Features.
	Registration meta.Broker
	Features     map[string]meta.FeatureRange

	// Expect is the size of a new cluster, or 0 if this broker never bootstraps one. Unasked is set if it does so
	// without contacting any other broker.
	Expect  int
	Unasked bool
	// Contacted reports whether a cluster has contacted this broker as its member before it belonged to any.
	Contacted func() bool
	// Trusted is closed once the disk may be registered, which it must not while it counts as an older copy.
	Trusted <-chan struct{}
	// DismissClients begins to close the connections of clients, and returns how many are still open.
	DismissClients func() (remaining int)

	Metadata   *metaclient.Client
	Controller *controller.Controller
	Peers      *peers.View
	Replicas   *replica.Table
	Planner    *moves.Planner
}
