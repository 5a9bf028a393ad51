// Package upkeep maintains the logs of a broker's replicas in the background: retention, compaction, scrubbing,
// tiering, and the followers on a full disk. Each of these has its own type, and they do not know each other.
package upkeep

import (
	"log/slog"
	"sync"

	"github.com/balsa-broker/balsa/cluster/leaders"
	"github.com/balsa-broker/balsa/cluster/locate"
	"github.com/balsa-broker/balsa/cluster/metaclient"
	"github.com/balsa-broker/balsa/cluster/peers"
	"github.com/balsa-broker/balsa/cluster/replica"
	"github.com/balsa-broker/balsa/cluster/storage"
	"github.com/balsa-broker/balsa/cluster/timing"
	"github.com/balsa-broker/balsa/internal/memory"
	"github.com/balsa-broker/balsa/segment/remote"
)

// Options connects the types of this package to their broker.
type Options struct {
	Logger *slog.Logger
	Timing timing.Settings
	Tasks  *sync.WaitGroup // goroutines that the broker waits for when it stops
	Memory *memory.Budget
	Remote *remote.Client // the object store, or nil if the broker has none

	Metadata *metaclient.Client
	Peers    *peers.View
	Locator  *locate.Locator
	Leaders  *leaders.Table
	Disk     *storage.Disk
	Replicas *replica.Table
}
