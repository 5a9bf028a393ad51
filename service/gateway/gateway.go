// Package gateway is the only path between a front end and the stored messages. It knows who a client is, applies all
// rules in one order, and refuses a request with one of the kinds of package refusal. A front end only translates.
//
// Begin with write.go, which has everything that happens to a message between its socket and its partition. read.go has
// the way back, and admin.go the administrative changes. docs/design/gateway.md explains the design.
package gateway

import (
	"context"
	"fmt"
	"sync/atomic"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/drops"
	"github.com/balsa-broker/balsa/internal/iolock"
	"github.com/balsa-broker/balsa/internal/memory"
	"github.com/balsa-broker/balsa/service/auth"
	"github.com/balsa-broker/balsa/service/queue"
	"github.com/balsa-broker/balsa/service/queue/message"
	"github.com/balsa-broker/balsa/service/queue/router"
	"github.com/balsa-broker/balsa/service/quota"
	"github.com/balsa-broker/balsa/service/schema/validate"
	"github.com/balsa-broker/balsa/service/usage"
)

// Options configure a Gateway. There are no defaults, because a missing part would turn a rule off.
type Options struct {
	Guard  *auth.Guard
	Quotas *quota.Quotas
	Memory *memory.Budget
	Drops  *drops.Counter
	Image  func() *meta.Image
	Config func() *config.Broker
	// Lease waits until Image includes every completed change. If it need not wait, it ignores the context.
	Lease func(context.Context) error
	// Batches has the parts for whole batches.
	Batches BatchOptions
	// Schemas may be nil. Topics that validate their records then refuse all of them.
	Schemas *validate.Validator

	// Usage may be nil. Teams then have no limits of storage, connections or rates.
	Usage *usage.Service

	Queues Queues
	// Cluster is needed only for Session.Admin.
	Cluster Cluster
	// RocketMQ is needed only by the sessions of that front end.
	RocketMQ *RocketMQServices
}

// Gateway is the gateway of one broker. Its methods may be called concurrently.
type Gateway struct {
	o Options

	listEdits iolock.Mutex // see Admin.ChangeSettings
	watching  watchList
	resolved  atomic.Pointer[resolvedTopics]
}

// New returns a gateway, or an error if a part is missing.
func New(o Options) (*Gateway, error) {
	for name, missing := range map[string]bool{
		"Guard": o.Guard == nil, "Quotas": o.Quotas == nil, "Memory": o.Memory == nil,
		"Image": o.Image == nil, "Config": o.Config == nil, "Lease": o.Lease == nil,
		"Drops": o.Drops == nil, "Batches": !o.Batches.complete(),
	} {
		if missing {
			return nil, fmt.Errorf("gateway: Options.%s is missing", name)
		}
	}
	return &Gateway{o: o}, nil
}

// Guard returns the guard, with which a front end authenticates its clients and authorizes requests for
// descriptions.
func (g *Gateway) Guard() *auth.Guard { return g.o.Guard }

// Memory returns the broker's memory budget, from which a front end takes its own buffers.
func (g *Gateway) Memory() *memory.Budget { return g.o.Memory }

// AwaitLease waits until the broker's metadata is current. It is for a client that has no session yet, whose
// credentials must be checked against current users.
func (g *Gateway) AwaitLease(ctx context.Context) error { return g.o.Lease(ctx) }

// AdmitsWithoutLease reports whether a client may complete its authentication although AwaitLease has failed.
func (g *Gateway) AdmitsWithoutLease(id auth.Identity) bool { return !g.o.Guard.NeedsLease(id) }

// Queues is what sessions need of the queue engine: a *queue.Service, or a fake in the tests of a front end.
type Queues interface {
	Targets(vhost string, m *message.Message, memo *router.Memo, to []router.Target) ([]router.Target, error)
	Dispatch(vhost string, to []router.Target, m *message.Message, c queue.Confirmer, tag uint64) (bool, error)
	Redrive(context.Context, queue.Redrive) (api.RedriveResult, error)

	Consume(context.Context, queue.Consume) (queue.Consumer, error)
	OpenLink(context.Context, queue.Consume) (queue.Link, error)
	GetUpTo(ctx context.Context, vhost, name, owner string, most int, each func(queue.Got) error) error
	Peek(key meta.PartitionKey, limit queue.PeekLimit) (list []queue.Peeked, led bool, err error)
	Find(context.Context, queue.Search) (queue.Searched, error)

	DeclareQueue(context.Context, queue.Declare) (queue.Info, error)
	DeleteQueue(ctx context.Context, vhost, name, owner string, ifUnused, ifEmpty bool) (messages int64, err error)
	PurgeQueue(ctx context.Context, vhost, name, owner string) (messages int64, err error)
	PauseQueue(ctx context.Context, vhost, name, owner string, paused bool) error
	GrowQueue(ctx context.Context, vhost, name, owner string, partitions int32, dryRun bool) error
	RewindQueue(ctx context.Context, vhost, name, owner string, r api.RewindRequest) (api.RewindResult, error)
	CancelDelayed(ctx context.Context, vhost, name string, partition int32, offset int64, id string) (int64, error)
	DeleteVHost(ctx context.Context, name string) error
	DeclareExchange(context.Context, queue.Exchange) error
	DeleteExchange(ctx context.Context, vhost, name string, ifUnused bool) error
	Bind(ctx context.Context, b queue.Binding, owner string) error
	Unbind(ctx context.Context, b queue.Binding, owner string) error

	CreateVHost(ctx context.Context, name string) error
	SetPolicy(context.Context, queue.Policy) error
	SetPolicies(context.Context, []meta.SetPolicy) error
	DeletePolicy(ctx context.Context, vhost, name string) error
	DeleteOperatorPolicy(ctx context.Context, vhost, name string) error
}
