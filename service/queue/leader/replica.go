package leader

import (
	"bytes"
	"sync"
	"sync/atomic"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/replica"
	"github.com/balsa-broker/balsa/partition"
	"github.com/balsa-broker/balsa/protocol/record"
	"github.com/balsa-broker/balsa/segment"
	"github.com/balsa-broker/balsa/service/queue/ledger"
	"github.com/balsa-broker/balsa/service/queue/topology"
)

// Replica is the Raft state machine of one partition of a queue, and holds this replica's ledger. The partition applies
// entries on one goroutine. While the replica leads, its Leadership reads the ledger concurrently.
type Replica struct {
	s          *Leaders
	key        meta.PartitionKey
	queue      string // the topic's name
	routingKey string // of the records that Kafka clients write

	declared *meta.Queue

	autoDelete bool // the queue is deleted with its last consumer
	forwards   bool // the queue forwards its messages
	half       bool // the queue is a half queue; see half.go
	// brokerOnly means that only brokers may write to the queue. Only then may a message choose its target topic,
	// because no permission is checked when the message is forwarded (rule R10).
	brokerOnly bool
	temporary  bool // the queue has a single replica, and ends with this process

	replays bool // the replica only replays the log for a trace

	mu      sync.Mutex // guards ledger, changes and counted
	ledger  *ledger.Ledger
	changes uint64        // counts the changes of the ledger
	counted *countedBytes // nil until the ledger has been large
	large   atomic.Bool   // the ledger has reached smallLedger, or will with the messages that await admission
	start   atomic.Int64  // a copy of ledger.Start, for readers without the lock
	purged  atomic.Int64  // the same for the setting Purged
	standby atomic.Bool   // the same for ledger.Standby
	// followed is set by each entry that a standby applies, until the leader has dropped what it derived earlier.
	followed atomic.Bool

	ttls atomic.Pointer[ledger.TTLs] // the same for ledger.TTLs

	recovered  atomic.Int64               // when the Recovered command was last applied, in Unix ns
	leadership atomic.Pointer[Leadership] // nil on a follower

	countedDeletion atomic.Bool // see countIfDeleted
}

var (
	_ partition.Ledger   = (*Replica)(nil)
	_ partition.Rewinder = (*Replica)(nil)
	_ partition.Follower = (*Replica)(nil)
	_ partition.Shrinker = (*Replica)(nil)
	_ replica.Discarding = (*Replica)(nil)
)

func NewReplica(s *Leaders, t *meta.Topic, p int32) *Replica {
	return &Replica{
		s: s, key: meta.PartitionKey{Topic: t.ID, Partition: p}, queue: t.Name, routingKey: topology.Name(t),
		ledger: ledger.New(), autoDelete: t.Queue != nil && t.Queue.AutoDelete,
		forwards: t.Queue.Forwards(), half: t.Queue.Half(), temporary: t.Temporary(),
		declared:   t.Queue,
		brokerOnly: t.Queue.RefusesClients(),
	}
}

// NewReplay returns a replica that belongs to no partition, and whose ledger does not count as stored state.
func NewReplay(s *Leaders, t *meta.Topic, p int32) *Replica {
	m := NewReplica(s, t, p)
	m.replays = true
	return m
}

// Apply applies a batch of new records, or a frame of commands, to the ledger. For a frame it returns the number of
// removed records, or an error. An error stops the replica, because its ledger would differ from those of the other
// replicas (rule Q5).
func (m *Replica) Apply(e segment.Entry, frame []byte) any {
	m.mu.Lock()
	var response any
	wasStandby, wasNext := m.ledger.Standby(), m.ledger.Next()
	if e.Type == segment.Gap {
		m.ledger.Gap(e.NextOffset)
	} else if e.Type == segment.Batch && record.Batch(e.Header).Control() {
		m.ledger.Skip(e.NextOffset)
	} else if e.Type == segment.Batch {
		m.ledger.Extend(e.NextOffset)
	} else {
		if bytes.Equal(frame, recovered) {
			m.recovered.Store(time.Now().UnixNano())
		}
		removed, err := m.ledger.Apply(frame)
		if response = removed; err != nil {
			response = err
		}
	}
	if wasStandby {
		m.followed.Store(true)
	}
	m.publishLocked()
	seen, dropped := summarize(m.ledger), m.ledger.TakeDropped()
	m.mu.Unlock()
	if l := m.leadership.Load(); l != nil {
		if wasStandby && !m.standby.Load() {
			l.s.Go(l.forgetOptions) // the standby has ignored some settings
		}
		if seen.next < wasNext {
			l.s.Go(l.noticeRewind)
		}
		l.countLedgerDrops(&dropped)
		l.touch()
		l.notifySessions()
		l.ledgerChanged(seen)
	}
	return response
}

// publishLocked updates what others read without the lock, after a change of the ledger.
func (m *Replica) publishLocked() {
	m.changes++
	m.standby.Store(m.ledger.Standby())
	m.start.Store(m.ledger.Start())
	m.purged.Store(m.ledger.Setting(ledger.Purged))
	m.ttls.Store(m.ledger.TTLs())
	m.countLocked()
}

// HeadersOnly reports that the ledger needs only the headers of batches.
func (m *Replica) HeadersOnly() bool { return true }

// Recovered returns the command that ends all sessions and marks all messages as possibly delivered (rule Q12).
func (m *Replica) Recovered() []byte {
	return bytes.Clone(recovered)
}

// Rewind implements partition.Rewinder.
func (m *Replica) Rewind(frame []byte) []byte { return ledger.SettingsOf(frame) }

// Purge returns the command with which Kafka's DeleteRecords purges a queue below an offset. Unacknowledged messages
// stay.
func (m *Replica) Purge(below int64) []byte {
	frame, _ := ledger.New().AppendFrame(nil, 0, m.s.purgeCommands(below))
	return frame
}

// Purged returns the offset below which the queue was purged.
func (m *Replica) Purged() int64 { return m.purged.Load() }

var recovered = settingFrame(ledger.Recovered, 0)

// settingFrame returns a frame that changes one setting, and does not advance the time.
func settingFrame(s ledger.Setting, value int64) []byte {
	frame, _ := ledger.New().AppendFrame(nil, 0, []ledger.Command{{Kind: ledger.Set, Setting: s, Value: value}})
	return frame
}

// Start is the lowest offset that is not settled.
func (m *Replica) Start() int64 { return m.start.Load() }

func (m *Replica) Snapshot() []byte {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.ledger.Snapshot()
}

func (m *Replica) Restore(state []byte) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	l := ledger.New()
	if err := l.Restore(state); err != nil {
		return err
	}
	m.ledger = l
	m.publishLocked()
	return nil
}

// Shrink is called on every replica when the partition falls asleep.
func (m *Replica) Shrink() {
	m.shrinkLedger()
	if l := m.leadership.Load(); l != nil {
		l.markStale() // the last maintenance sets the timer for whatever is due next
		l.notifyFeeds()
	}
}

func (m *Replica) shrinkLedger() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.ledger.Shrink()
}

// Leads is called, in order, when the replica becomes the leader and when it stops being the leader. It is not called
// when the partition falls asleep or wakes.
func (m *Replica) Leads(p *partition.Partition, leading bool, epoch int32) {
	if old := m.leadership.Swap(nil); old != nil {
		old.end()
		old.maintenance.stopTimer()
		m.s.unregister(old)
		old.notifyFeeds()
		m.countIfDeleted(0)
	}
	if leading {
		l := newLeadership(m, p, epoch)
		l.initSettings()
		m.leadership.Store(l)
		m.s.register(l)
		var seen ledgerSummary
		l.View(func(state *ledger.Ledger) { seen = summarize(state) })
		if p.Sleep().Asleep() {
			// A broker may take over thousands of sleeping queues at once, so Maintain paces their first check.
			l.maintenance.headChecked.Store(seen.ready > 0)
		}
		l.ledgerChanged(seen) // an earlier leader may have left unfinished work
	}
}

// View calls f with the ledger under its lock. f must not modify or keep the ledger.
func (m *Replica) View(f func(*ledger.Ledger)) {
	m.mu.Lock()
	defer m.mu.Unlock()
	f(m.ledger)
}

// Ledger returns the ledger of a replica that only the calling goroutine uses, as during a replay.
func (m *Replica) Ledger() *ledger.Ledger { return m.ledger }
