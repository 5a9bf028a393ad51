// Package repair brings failed replicas back. The Repairer rebuilds a damaged replica from the others, and the
// Recoverer chooses a log when too few replicas are intact.
//
// Single steps of the Repairer are exported, so that tests of whole nodes can run them.
package repair

import (
	"context"
	"log/slog"
	"time"

	"github.com/balsa-broker/balsa/cluster/calls"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/replica"
	"github.com/balsa-broker/balsa/cluster/timing"
	"github.com/balsa-broker/balsa/cluster/wire"
	"github.com/balsa-broker/balsa/config"
)

// Env is what repairs and recoveries use of their broker.
type Env struct {
	Self     int32
	Log      *slog.Logger
	Timing   timing.Settings
	Replicas *replica.Table
	Probe    replica.Prober
	Metadata Metadata
	Peers    Peers
	Leader   func(t meta.TopicID, p int32) (node int32, ok bool)
	Operate  func(context.Context, meta.Command) (any, error) // proposes an operator's command
}

// Metadata is implemented by *metaclient.Client.
type Metadata interface {
	Image() *meta.Image
	CurrentImage() (*meta.Image, error)
	TopicConfig(t *meta.Topic) config.Topic
	Propose(ctx context.Context, limit time.Duration, c meta.Command) error
}

// Peers describes and reaches the brokers, including this one.
type Peers interface {
	calls.Caller
	Broadcast(k wire.Kind, payload []byte)
	Alive(id int32) bool
	DiskFull(id int32) bool
}
