// Package backup makes consistent, incremental backups of a running cluster in the object store, verifies them, and
// restores a cluster or one topic from them. See docs/design/backup.md.
//
// The controller directs the work, and every broker moves the data of its own replicas:
//
//	            on the controller        on every broker
//	backup      schedule.go, create.go   session.go, upload.go
//	            resume.go, collect.go    history.go
//	            evidence.go, finish.go
//	restore     restore*.go, watch.go    download.go
//	verify      verify.go, survey.go
//
// manifest.go, table.go, objects.go and damage.go define the stored formats.
package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/balsa-broker/balsa/cluster"
	"github.com/balsa-broker/balsa/cluster/calls"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/wire"
	"github.com/balsa-broker/balsa/internal/iolock"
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
	Version      string             // of Balsa, for the manifests
	Now          func() time.Time   // default: time.Now
	Logger       *slog.Logger       // default: none

	// Tests stop a backup before a step, and multiply its timeouts so that it waits for them.
	beforeStep func(step string)
	patience   int
	pageWeight int          // default: defaultPageWeight
	room       func() int64 // replaces cluster.Node.RoomForRestore
}

// Service is one broker's part in backups and restores. Its methods may be called concurrently, on any broker.
type Service struct {
	o     Options
	node  *cluster.Node
	store *remote.Client // nil if the broker has no object store
	log   *slog.Logger

	// users has one unit taken for each backup, verification and start of a restore. A sweep takes all units.
	users *semaphore.Weighted
	// endSweep interrupts the latest sweep.
	endSweep atomic.Pointer[context.CancelCauseFunc]

	jobs      jobList      // used on the controller
	watch     restoreWatch // used on the controller
	starting  atomic.Bool  // a restore is being recorded in the metadata
	sessions  sessionSlot
	downloads downloadState

	uploads      *remote.Throttle
	throttled    remote.Store // store with the rate limit for downloads
	fingerprints fingerprints
	keptTables   atomic.Pointer[tableDifferences] // from the last call of Referenced
	sparedTables atomic.Pointer[tableDifferences] // from the last call of Spared
	unsavedDraft atomic.Pointer[draft]

	damage      atomic.Pointer[damageRecord] // the cache of knownDamage
	surveying   iolock.Mutex                 // serializes the surveys, and guards suspected
	suspected   []string                     // the clusters that the next survey must include
	surveyDue   atomic.Bool                  // an object was lost or repaired since the last survey
	newestStale atomic.Bool                  // the newest backups in jobs must be looked up again

	uploadedBytes, failures atomic.Int64

	ctx    context.Context // ends with Close
	cancel context.CancelFunc
	mu     sync.Mutex // orders spawn and Close
	wg     sync.WaitGroup
}

const (
	allUsers = math.MaxInt32
	// tick is how often a broker checks whether it is the controller, and the controller whether work is due.
	tick = 250 * time.Millisecond
)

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
	s := &Service{
		o: o, node: node, store: node.Remote(), log: cmp.Or(o.Logger, slog.New(slog.DiscardHandler)),
		users: semaphore.NewWeighted(allUsers),
	}
	s.o.pageWeight = cmp.Or(o.pageWeight, defaultPageWeight)
	s.fingerprints.known = map[meta.PartitionKey]uint64{}
	s.uploads = remote.NewThrottle(func() int64 { return node.Config().BackupUploadRate() })
	s.throttled = remote.Throttled{
		Store: s.store, Downloads: remote.NewThrottle(func() int64 { return node.Config().BackupDownloadRate() }),
	}
	s.ctx, s.cancel = context.WithCancel(context.Background())
	calls.Serve(node,
		methodStep.Handler(s.takeStep), methodRequest.Handler(s.serveRequest), methodDownload.Handler(s.downloadStatus))
	if s.store != nil {
		s.spawn(s.leadWhileController)
		s.spawn(s.followRestores)
	}
	return s
}

// Close ends all work, and waits for it. A restore continues when the broker starts again.
func (s *Service) Close() {
	s.mu.Lock()
	s.cancel()
	s.mu.Unlock()
	s.sessions.replace(nil)
	s.wg.Wait()
}

// spawn runs f in the background. It returns false if the service is closed.
func (s *Service) spawn(f func()) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ctx.Err() != nil {
		return false
	}
	s.wg.Go(f)
	return true
}

var errNotController = errors.New("the controller has changed")

// leadWhileController runs the controller's work during each period in which this broker is the controller.
func (s *Service) leadWhileController() {
	for retry.Sleep(s.ctx, tick) == nil {
		if !s.node.IsController() || s.unavailable() != nil {
			continue
		}
		ctx, cancel := context.WithCancelCause(s.ctx)
		s.jobs.begin()
		var work sync.WaitGroup
		for _, loop := range []func(context.Context){s.runBackups, s.runVerifications, s.directRestores} {
			work.Go(func() { loop(ctx) })
		}
		work.Go(func() { s.watchDamage(ctx) })
		work.Go(func() { s.watchHolds(ctx) })
		for s.node.IsController() {
			if retry.Sleep(ctx, tick) != nil {
				break
			}
		}
		cancel(errNotController)
		work.Wait()
		s.jobs.end()
		s.unsavedDraft.Store(nil) // the next controller may save a newer one
	}
}

// unavailable returns the reason why the cluster can neither make nor restore backups, or nil.
func (s *Service) unavailable() error {
	if s.store == nil {
		return remote.ErrNotConfigured
	}
	// The metadata is current only once the broker has joined, so that is checked first.
	notJoined := s.node.Joined()
	err := s.node.Image().NeedsLevel(meta.RemoteLevel, "Backups")
	if err != nil && notJoined != nil {
		return fmt.Errorf("%w (%w)", errNoController, notJoined)
	}
	return err
}

// timeout returns a timeout of a backup's steps.
func (s *Service) timeout(d time.Duration) time.Duration {
	return d * time.Duration(max(s.o.patience, 1))
}

// now returns the median of the brokers' clocks, in whole milliseconds.
func (s *Service) now() time.Time {
	offset, _ := s.node.Clock()
	return time.UnixMilli(s.o.Now().Add(offset).UnixMilli()).UTC()
}
