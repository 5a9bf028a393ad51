// Package moves moves replicas and leadership between brokers (docs/design/reassignment.md, docs/design/operate.md).
// The Planner decides on the controller which replicas move, the Reassigner of a partition's leader carries the move
// out, and the Throttler limits its rate. The Balancer moves leadership. They reach the broker through Env.
//
// Single passes of the loops are exported, so that tests of whole nodes can run them.
package moves

import (
	"context"
	"log/slog"
	"time"

	"github.com/balsa-broker/balsa/cluster/calls"
	"github.com/balsa-broker/balsa/cluster/health"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/replica"
	"github.com/balsa-broker/balsa/cluster/timing"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/capacity"
)

// Env is what the types of this package use of their broker.
type Env struct {
	Self     int32
	Log      *slog.Logger
	Timing   timing.Settings
	Replicas *replica.Table
	Metadata Metadata
	Peers    Peers
}

// Metadata is implemented by *metaclient.Client.
type Metadata interface {
	Image() *meta.Image
	CurrentImage() (*meta.Image, error)
	LatestImage(ctx context.Context) (*meta.Image, error)
	AwaitVersion(ctx context.Context, version uint64) error
	Config() *config.Broker
	Voters() []int32
	IsController() bool
	Change(ctx context.Context, cmds ...meta.Command) []error
	Propose(ctx context.Context, limit time.Duration, c meta.Command) error
}

// Peers describes and reaches the brokers, including this one.
type Peers interface {
	calls.Caller
	Alive(id int32) bool
	NameMayBeStale(id int32) bool
	Broker(id int32) health.Broker
	Placeable(img *meta.Image) func(id int32) bool
	DiskFull(id int32) bool
	Disk(id int32) capacity.Disk
	Disks() capacity.Disks
	MajorityHasSpace(r *replica.Local) (full []int32, enough bool)
}
