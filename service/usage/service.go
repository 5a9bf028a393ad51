// Package usage measures what each virtual host uses, and enforces its limits for the whole cluster.
//
// Each broker reports to a ledger on the controller (exchange.go, ledger.go), which leases it a part of the room that
// each team has left (team.go, rate.go). The ledger is only in memory, and the brokers rebuild it for a new controller.
// Traffic is recorded by the broker that has served it, and copied to all others (journal.go, archive.go, report.go).
// A saturated broker slows the team that crowds out the others (pace.go).
//
// A cluster without virtual hosts does none of this. docs/design/usage.md explains the design.
package usage

import (
	"context"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/balsa-broker/balsa/cluster"
	"github.com/balsa-broker/balsa/cluster/calls"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/vfs"
)

// Node is what a Service needs of its broker. *cluster.Node implements it.
type Node interface {
	calls.ControllerCaller
	calls.Receiver
	Self() int32
	Image() *meta.Image
	Changed() <-chan struct{}
	LiveBrokers() []int32
	ReplicaSize(meta.PartitionKey) (cluster.ReplicaSize, bool)
}

// Options configure a Service. All but CPUWait are required.
type Options struct {
	Node   Node
	FS     vfs.FS
	Dir    string // created with the first record
	Logger *slog.Logger
	// CPUWait returns how long goroutines have waited for a CPU on average since its last call. Without it, no team is
	// slowed for the sake of others.
	CPUWait func() time.Duration
}

// Service is one broker's part. Its methods may be called concurrently.
type Service struct {
	o        Options
	ledger   ledger // used only while the broker is the controller
	exchange exchanger
	archive  *archive
	journal  *journal
	refresh  refresher
	changed  changedTeams
	pacer    pacer

	cancel context.CancelFunc
	tasks  sync.WaitGroup

	mu    sync.RWMutex // guards teams
	teams map[string]*Team
}

// Start returns a running service, which the caller must close.
func Start(o Options) *Service {
	s := &Service{o: o, teams: map[string]*Team{}}
	s.exchange.init()
	s.refresh.turn = make(chan struct{}, 1)
	s.changed.signal = make(chan struct{}, 1)
	s.pacer.loaded = make(chan struct{}, 1)
	s.archive = openArchive(o.FS, o.Dir, o.Logger)
	s.journal = openJournal(s.archive)
	calls.Serve(o.Node,
		methodReport.HandlerFrom(s.serveReport), methodNow.Handler(s.serveNow), methodCopy.Handler(s.serveCopy))

	ctx, cancel := context.WithCancel(context.Background())
	s.cancel = cancel
	for _, loop := range []func(context.Context){s.exchangeLoop, s.journalLoop, s.archiveLoop, s.paceLoop} {
		s.tasks.Go(func() { loop(ctx) })
	}
	return s
}

// Close stops the service, and stores what it has counted. It may be called more than once.
func (s *Service) Close() {
	s.Kill()
	s.checkpoint()
}

// Kill stops the service as a crash would. It is for tests.
func (s *Service) Kill() {
	s.cancel()
	s.tasks.Wait()
	s.journal.close()
}

// isActive reports whether there is anything to measure, and all brokers take part.
func isActive(img *meta.Image) bool {
	return len(img.VHosts) > 0 && img.Feature(meta.FeatureBalsa) >= meta.TeamsLevel
}

// awaitActive waits until isActive is true. It returns false if ctx has ended.
func (s *Service) awaitActive(ctx context.Context) bool {
	for {
		changed := s.o.Node.Changed()
		if isActive(s.o.Node.Image()) {
			return ctx.Err() == nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return false
		}
	}
}

// Team returns this broker's account for a virtual host. If s is nil, so is the result, which has no limits.
func (s *Service) Team(vhost string) *Team {
	if s == nil {
		return nil
	}
	s.mu.RLock()
	t := s.teams[vhost]
	s.mu.RUnlock()
	if t != nil {
		return t
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	if s.teams[vhost] == nil {
		s.teams[vhost] = &Team{s: s, name: vhost}
	}
	return s.teams[vhost]
}

func (s *Service) allTeams() []*Team {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return slices.Collect(maps.Values(s.teams))
}

// forgetDeleted drops the accounts of deleted virtual hosts whose clients have left.
func (s *Service) forgetDeleted() {
	s.mu.Lock()
	defer s.mu.Unlock()
	img := s.o.Node.Image()
	maps.DeleteFunc(s.teams, func(name string, t *Team) bool { return !img.HasVHost(name) && t.openConnections() == 0 })
}

// CountStored counts a batch that this broker has stored as the leader of a partition.
func (s *Service) CountStored(topic meta.TopicID, messages, bytes int) {
	img := s.o.Node.Image()
	if len(img.VHosts) == 0 {
		return
	}
	if t := img.TopicByID(topic); t != nil && !t.Internal {
		team := s.Team(t.VHost())
		team.messagesIn.Add(int64(messages))
		team.bytesIn.Add(int64(bytes))
		team.noteTraffic()
	}
}
