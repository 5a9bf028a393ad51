package leader

import (
	"context"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/memory"
	"github.com/balsa-broker/balsa/protocol/record"
	"github.com/balsa-broker/balsa/service/queue/ledger"
	"github.com/balsa-broker/balsa/service/queue/message"
	"github.com/balsa-broker/balsa/service/queue/options"
)

// For the tests that need a cluster, which are in package leader_test.
const (
	ExamineAtOnce     = examineAtOnce
	HeaderCopyOf      = headerCopyOf
	HeaderRoom        = headerRoom
	MaxInFlight       = maxInFlight
	MaxInFlightBytes  = maxInFlightBytes
	MaxMessageSetting = maxMessageSetting
	SilentMargin      = silentMargin
)

var (
	Admitted    = admitted
	ServeAppend = (*Leaders).serveAppend
	ServeLedger = (*Leaders).serveLedger
	ServeStream = (*Leaders).serveStream
)

func (s *Leaders) ProcessOf(broker int32) int64 { return s.processOf(broker) }

func (s *Leaders) SetContact(broker int32, at time.Time, incarnation uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.contacts[broker] = contact{at, incarnation}
}

// DropFeed forgets the feed of a gateway, as after a lost answer. The result reports whether the gateway has received the
// first answer of a new feed.
func (s *Leaders) DropFeed(gateway int32) (replaced func() bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	old := s.feeds[gateway]
	delete(s.feeds, gateway)
	return func() bool {
		s.mu.Lock()
		defer s.mu.Unlock()
		w := s.feeds[gateway]
		return w != nil && w != old && w.poll > 1
	}
}

func (s *Leaders) PartialBytes() int {
	return int(s.partialBatches.memory.Used())
}

func (l *Leadership) Leaders() *Leaders                            { return l.s }
func (l *Leadership) Key() meta.PartitionKey                       { return l.key }
func (l *Leadership) Name() meta.QueueName                         { return l.name() }
func (l *Leadership) Epoch() int32                                 { return l.epoch }
func (l *Leadership) Maintain()                                    { l.maintain() }
func (l *Leadership) MaintainOnce()                                { l.maintainOnce() }
func (l *Leadership) SyncSettings() *options.Queue                 { return l.syncSettings() }
func (l *Leadership) HasSettings() bool                            { return l.maintenance.logged.Load() != nil }
func (l *Leadership) EnforceMaxLength(o *options.Queue)            { l.enforceMaxLength(o) }
func (l *Leadership) Expire(ctx context.Context, o *options.Queue) { l.expire(ctx, o) }
func (l *Leadership) IsFull() bool                                 { return l.isFull() }
func (l *Leadership) DetachSilent(now time.Time)                   { l.detachSilent(now, true) }
func (l *Leadership) Detaching() bool                              { return l.detaching.Load() }
func (l *Leadership) InFlight() int64                              { return l.republisher.inFlight.Load() }

func (l *Leadership) InFlightBytes() *memory.Progress          { return &l.republisher.bytes }
func (l *Leadership) CacheMessages(offsets []int64, end int64) { l.cacheMessages(offsets, end) }

func (l *Leadership) Propose(commands []ledger.Command) error {
	return l.propose(&proposal{commands: commands})
}

func (l *Leadership) Read(offset, end int64) (m message.Message, time int64, err error) {
	s, err := l.messages.read(l, offset, end)
	return s.message, s.time, err
}

func (l *Leadership) EachBody(offsets []int64, end int64, f func([]byte)) (complete bool) {
	return l.eachStored(offsets, end, func(m *stored, _ *record.Record) bool { f(m.message.Body); return true })
}

func (l *Leadership) Cached(offset int64) (message.Message, bool) {
	s, ok := l.messages.ahead.find(offset)
	return s.message, ok
}

func (l *Leadership) Relocate() {
	if !l.relocation.running.Swap(true) {
		l.relocate()
		l.relocation.running.Store(false)
	}
}

// TakeOverMaintenance keeps the leader from maintaining the queue, so that the test can call MaintainOnce. It returns
// false if the leader is busy.
func (l *Leadership) TakeOverMaintenance() bool {
	m := &l.maintenance
	m.mu.Lock()
	unloaded := !m.running && l.half && m.halves == nil
	idle := !m.running && !unloaded
	m.running = m.running || idle
	m.mu.Unlock()
	if unloaded {
		l.schedule(0) // an empty sleeping queue is not maintained by itself
	}
	return idle
}

// Busy returns the number of queues that Maintain visits.
func (s *Leaders) Busy() int { return len(s.visits.list()) }

// HasTimer reports whether the leader holds a timer for the queue.
func (l *Leadership) HasTimer() bool {
	l.maintenance.mu.Lock()
	defer l.maintenance.mu.Unlock()
	return l.maintenance.timer != nil
}

// Polls returns the number of the gateway's last poll in its feed.
func (s *Leaders) Polls(gateway int32) uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	if w := s.feeds[gateway]; w != nil {
		return w.poll
	}
	return 0
}

// StopFeed makes the feed of a gateway send nothing, as if its answers were lost. After resume, the gateway opens a new
// feed.
func (s *Leaders) StopFeed(gateway int32) (resume func()) {
	s.feedList.Store(new([]*deliveryFeed))
	return func() { s.DropFeed(gateway) }
}
