// Package backup makes consistent, incremental backups of a running cluster in the object store, verifies them, and
// restores a cluster or one topic from them. See docs/design/backup.md.
//
// The controller directs the work, and every broker moves the data of its own replicas:
//
//	          on the controller                    on every broker
//	backup    Service (the schedule), creator      participant
//	restore   planner, restorer, holds             downloadTracker
//	verify    verifier, damageTracker
//	sweep     Claims
//
// Start shows which part uses which. manifest.go, table.go, objects.go and damage.go define the stored formats.
package backup

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/balsa-broker/balsa/cluster"
	"github.com/balsa-broker/balsa/cluster/calls"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/wire"
	"github.com/balsa-broker/balsa/internal/retry"
	"github.com/balsa-broker/balsa/segment/remote"
	"github.com/balsa-broker/balsa/service/coordinator/group"
	"github.com/balsa-broker/balsa/service/coordinator/txn"
	"github.com/balsa-broker/balsa/service/queue/leader"
)

// Options of a Service. The zero value works for a cluster without transactions and groups.
type Options struct {
	// Transactions is this broker's transaction coordinator, which a backup pauses.
	Transactions *txn.Coordinator
	Groups       *group.Coordinator // commits the offsets for a restored topic
	Queues       *leader.Leaders    // counts the messages in queues on hold
	Schemas      Registry           // names the deleted schemas of a restored topic
	Version      string             // of Balsa, for the manifests
	Now          func() time.Time   // default: time.Now
	Logger       *slog.Logger       // default: none

	// Tests stop a backup before a step, and multiply its timeouts so that it waits for them.
	beforeStep func(step string)
	patience   int
	pageWeight int          // default: defaultPageWeight
	room       func() int64 // replaces cluster.Node.RoomForRestore
}

// Service schedules backups, and passes requests to the part that serves them. Its methods may be called concurrently,
// on any broker.
type Service struct {
	env         *env
	damage      *damageTracker
	writer      *writer
	drafts      *draftStore
	claims      *Claims
	creator     *creator
	participant *participant
	verifier    *verifier
	restorer    *restorer
	holds       *holds
	downloads   *downloadTracker

	jobs     jobList
	failures atomic.Int64
}

// tick is how often a broker checks whether it is the controller, and the controller whether work is due.
const tick = 250 * time.Millisecond

// The calls between the services of two brokers.
var (
	methodStep     = calls.Method[stepRequest, stepResult]{Kind: wire.KindBackupStep, Envelope: calls.Wrapped}
	methodRequest  = calls.Method[request, answer]{Kind: wire.KindBackupRequest, Envelope: calls.Wrapped}
	methodDownload = calls.Method[string, downloadReport]{Kind: wire.KindRestoreStatus, Envelope: calls.Wrapped}
)

// Start starts the service of a broker. Close must be called before the node is closed.
func Start(node *cluster.Node, o Options) *Service {
	if o.Now == nil {
		o.Now = time.Now
	}
	if o.room == nil {
		o.room = node.RoomForRestore
	}
	e, pageWeight := newEnv(node, o), cmp.Or(o.pageWeight, defaultPageWeight)
	sweeps := &sweepLock{users: semaphore.NewWeighted(allUsers)}
	s := &Service{env: e, holds: &holds{env: e, queues: o.Queues}}
	s.damage = &damageTracker{env: e, jobs: &s.jobs}
	s.writer = &writer{env: e, throttle: remote.NewThrottle(func() int64 { return node.Config().BackupUploadRate() })}
	s.drafts = &draftStore{env: e, writer: s.writer}
	s.claims = &Claims{env: e, damage: s.damage, drafts: s.drafts, jobs: &s.jobs, sweeps: sweeps}
	s.verifier = &verifier{env: e, damage: s.damage, jobs: &s.jobs, sweeps: sweeps}
	s.restorer = &restorer{
		env: e, damage: s.damage, sweeps: sweeps, groups: o.Groups,
		planner: &planner{env: e, damage: s.damage, claims: s.claims, registry: o.Schemas},
	}
	s.creator = &creator{
		env: e, damage: s.damage, writer: s.writer, drafts: s.drafts, sweeps: sweeps,
		restore: &s.restorer.watch, version: o.Version, pageWeight: pageWeight,
	}
	s.participant = &participant{
		env: e, writer: s.writer, transactions: o.Transactions, beforeStep: o.beforeStep, pageWeight: pageWeight,
		fingerprints: fingerprints{known: map[meta.PartitionKey]uint64{}},
	}
	s.downloads = &downloadTracker{env: e, room: o.room}

	calls.Serve(node, methodStep.Handler(s.participant.takeStep), methodRequest.Handler(s.serveRequest),
		methodDownload.Handler(s.downloads.status))
	if e.store != nil {
		e.tasks.Go(s.leadWhileController)
		e.tasks.Go(s.downloads.followRestores)
	}
	return s
}

// Claims returns the part that the sweep of the store consults.
func (s *Service) Claims() *Claims { return s.claims }

// Close ends all work, and waits for it. A restore continues when the broker starts again.
func (s *Service) Close() {
	s.env.stop()
	s.participant.replace(nil)
	s.env.tasks.Wait()
}

var errNotController = errors.New("the controller has changed")

// leadWhileController runs the controller's work during each period in which this broker is the controller.
func (s *Service) leadWhileController() {
	loops := []func(context.Context){s.runBackups, s.verifier.run, s.restorer.direct, s.damage.watch, s.holds.watch}
	for retry.Sleep(s.env.ctx, tick) == nil {
		if !s.env.node.Metadata.IsController() || s.env.unavailable() != nil {
			continue
		}
		ctx, stop := retry.CancelWhen(s.env.ctx, tick, func() bool { return !s.env.node.Metadata.IsController() })
		s.jobs.leading.Store(true)
		var work sync.WaitGroup
		for _, loop := range loops {
			work.Go(func() { loop(ctx) })
		}
		work.Wait()
		stop()
		s.jobs.end()
		s.drafts.forgetUnsaved() // the next controller may save a newer one
	}
}
