package leader

import (
	"bytes"
	"sync"
	"sync/atomic"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/partition"
	"github.com/balsa-broker/balsa/protocol/record"
	"github.com/balsa-broker/balsa/queue/ledger"
	"github.com/balsa-broker/balsa/segment"
)

// Replica is the state machine of one partition of a queue: it keeps the ledger of this replica. The partition applies entries on one
// goroutine; while the replica leads, the engine reads the ledger beside it.
type Replica struct {
	s     *Leaders
	key   meta.PartitionKey
	queue string // the topic's name

	autoDelete bool // the queue goes with its last consumer
	forwards   bool // it passes its messages on
	half       bool // they are half messages

	mu     sync.Mutex // guards ledger
	ledger *ledger.Ledger
	start  atomic.Int64 // the ledger's

	recovered  atomic.Int64               // when the command of Recovered was applied last, in ns since 1970
	leadership atomic.Pointer[Leadership] // nil: this replica does not lead
}

var _ partition.Ledger = (*Replica)(nil)

func NewReplica(s *Leaders, t *meta.Topic, p int32) *Replica {
	return &Replica{
		s: s, key: meta.PartitionKey{Topic: t.ID, Partition: p}, queue: t.Name, ledger: ledger.New(), autoDelete: t.Queue != nil && t.Queue.AutoDelete,
		forwards: t.Queue.Forwards(), half: t.Queue.Half(),
	}
}

// Apply tells the ledger of new records, or of a frame with commands. It returns how many records the commands removed, or an error that
// stops the replica: its ledger would no longer be that of the others (rule Q5).
func (m *Replica) Apply(e segment.Entry, frame []byte) any {
	m.mu.Lock()
	var response any
	if e.Type == segment.Batch && record.Batch(e.Header).Control() {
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
	m.start.Store(m.ledger.Start())
	seen := summarize(m.ledger)
	m.mu.Unlock()
	if l := m.leadership.Load(); l != nil {
		l.notifyFeeds()
		l.ledgerChanged(seen)
	}
	return response
}

// HeadersOnly says that the ledger needs no records.
func (m *Replica) HeadersOnly() bool { return true }

// Recovered is the command that ends all sessions, and has all messages count as delivered before.
func (m *Replica) Recovered() []byte {
	return bytes.Clone(recovered)
}

// Purge is the command by which Kafka's DeleteRecords does what queue.purge does. Messages that consumers hold stay.
func (m *Replica) Purge(below int64) []byte {
	frame, _ := ledger.New().AppendFrame(nil, 0, []ledger.Command{{
		Kind: ledger.Remove, Reason: ledger.ReasonPurged, Ranges: []ledger.Range{{First: 0, Last: uint64(below - 1)}},
	}})
	return frame
}

var recovered, _ = ledger.New().AppendFrame(nil, 0, []ledger.Command{{Kind: ledger.Set, Setting: ledger.Recovered}})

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
	m.start.Store(l.Start())
	return nil
}

// Leads is called in order when the replica begins and ceases to serve as the leader.
func (m *Replica) Leads(p *partition.Partition, leading bool, epoch int32) {
	if old := m.leadership.Swap(nil); old != nil {
		old.end()
		old.notifyFeeds()
	}
	if leading {
		l := newLeadership(m, p, epoch)
		l.initSettings()
		m.leadership.Store(l)
		m.s.register(l)
		var seen ledgerSummary
		l.View(func(state *ledger.Ledger) { seen = summarize(state) })
		l.ledgerChanged(seen) // an earlier leader may have left something to do
	}
}

// View calls f with the ledger, which it must not change nor keep.
func (m *Replica) View(f func(*ledger.Ledger)) {
	m.mu.Lock()
	defer m.mu.Unlock()
	f(m.ledger)
}

// Ledger returns the ledger of a replica that only the calling goroutine uses, as during a replay.
func (m *Replica) Ledger() *ledger.Ledger { return m.ledger }
