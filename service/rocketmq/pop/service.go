// Package pop delivers messages to RocketMQ's POP consumers, which include all consumers of the gRPC protocol. Any
// member of a group receives from any partition. A delivered message is invisible to the group for some time, and
// returns unless it is acknowledged. See docs/design/rocketmq-grpc.md.
//
// A group has a ledger in each partition, which the frames of package share replicate. The package serves both the
// gateway, to which a consumer is connected (receive.go), and the partition's leader (take.go and settle.go).
package pop

import (
	"cmp"
	"context"
	"sync"
	"time"

	"github.com/balsa-broker/balsa/cluster"
	"github.com/balsa-broker/balsa/cluster/calls"
	"github.com/balsa-broker/balsa/cluster/meta"
	clusterwire "github.com/balsa-broker/balsa/cluster/wire"
	"github.com/balsa-broker/balsa/internal/retry"
	"github.com/balsa-broker/balsa/internal/work"
	"github.com/balsa-broker/balsa/service/coordinator/group"
	"github.com/balsa-broker/balsa/service/queue/share"
	"github.com/balsa-broker/balsa/service/queue/wake"
	"github.com/balsa-broker/balsa/service/rocketmq/reader"
)

// checkEvery is the interval at which a leader looks for the unused ledgers of deleted groups.
const checkEvery = 5 * time.Minute

// Options are the parts that a Service works with. Only Speedup is optional.
type Options struct {
	Node   *cluster.Node
	Shares *share.Service
	Groups *group.Coordinator
	Reader *reader.Reader
	Waker  *wake.Waker
	// Speedup divides the times of renewals, so that tests need not take minutes.
	Speedup int
}

// Service is this broker's part of all POP consumers. It is safe for concurrent use.
type Service struct {
	o       Options // set before started is closed
	started chan struct{}

	leaders sync.Map // a set of *leader
	lines   lines
	holders holders

	ctx    context.Context // canceled by Close
	cancel context.CancelFunc
	tasks  work.Group
}

// New returns a Service. Only its methods Guest and Close may be called before Start.
func New() *Service {
	s := &Service{started: make(chan struct{})}
	s.lines.byKey = map[lineKey]*line{}
	s.holders.byConsumer = map[HolderID][]*Holder{}
	s.ctx, s.cancel = context.WithCancel(context.Background())
	return s
}

// Start makes the service serve consumers and other brokers.
func (s *Service) Start(o Options) {
	s.o = o
	close(s.started)
	o.Node.OnCall(clusterwire.KindPop, s.serve)
	calls.Serve(o.Node, methodAnchor.Handler(s.serveAnchor), methodAlive.Handler(s.serveAlive),
		methodRelease.Handler(s.serveRelease), methodBacklogs.Handler(s.serveBacklogs))

	s.every(s.scaled(renewEvery), s.renew)
	s.every(checkEvery, func() { s.eachProgress(func(p *progress) { p.reportLater(false) }) })
}

func (s *Service) every(interval time.Duration, task func()) {
	s.tasks.Go(func() {
		for retry.Sleep(s.ctx, interval) == nil {
			task()
		}
	})
}

// Close stops the service. Close the node first, which ends all waits for commits.
func (s *Service) Close() {
	s.tasks.Close()
	s.cancel()
	s.tasks.Wait()
}

func (s *Service) running() bool {
	select {
	case <-s.started:
		return true
	default:
		return false
	}
}

// eachProgress calls f for each group in each partition that this broker leads.
func (s *Service) eachProgress(f func(*progress)) {
	for l := range s.leaders.Range {
		l.(*leader).each(f)
	}
}

// now returns the cluster's time in Unix milliseconds.
func (s *Service) now() int64 { return s.o.Node.MedianTime().Earliest.UnixMilli() }

func (s *Service) scaled(d time.Duration) time.Duration {
	return d / time.Duration(cmp.Or(s.o.Speedup, 1))
}

// Enabled returns an error if the cluster's feature level does not allow POP consumers.
func Enabled(img *meta.Image) error {
	return img.NeedsLevel(meta.PopLevel, "The consumers of RocketMQ's gRPC protocol, and POP consumers,")
}
