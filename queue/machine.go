package queue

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

// machine is the state machine of one partition of a queue: it keeps the ledger of this replica. The partition applies entries on one
// goroutine; while the replica leads, the engine reads the ledger beside it.
type machine struct {
	s     *Service
	key   meta.PartitionKey
	queue string // the topic's name

	autoDelete bool // the queue goes with its last consumer
	forwards   bool // it passes its messages on
	half       bool // they are half messages

	mu     sync.Mutex // guards ledger
	ledger *ledger.Ledger
	start  atomic.Int64 // the ledger's

	recovered atomic.Int64         // when the command of Recovered was applied last, in ns since 1970
	lead      atomic.Pointer[lead] // nil: this replica does not lead
}

var _ partition.Ledger = (*machine)(nil)

func newMachine(s *Service, t *meta.Topic, p int32) *machine {
	return &machine{
		s: s, key: meta.PartitionKey{Topic: t.ID, Partition: p}, queue: t.Name, ledger: ledger.New(), autoDelete: t.Queue != nil && t.Queue.AutoDelete,
		forwards: t.Queue.Forwards(), half: t.Queue.Half(),
	}
}

// Apply tells the ledger of new records, or of a frame with commands. It returns how many records the commands removed, or an error that
// stops the replica: its ledger would no longer be that of the others (rule Q5).
func (m *machine) Apply(e segment.Entry, frame []byte) any {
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
	seen := glance(m.ledger)
	m.mu.Unlock()
	if l := m.lead.Load(); l != nil {
		l.changed()
		l.glanced(seen)
	}
	return response
}

// HeadersOnly says that the ledger needs no records.
func (m *machine) HeadersOnly() bool { return true }

// Recovered is the command that ends all sessions, and has all messages count as delivered before.
func (m *machine) Recovered() []byte {
	return bytes.Clone(recovered)
}

// Purge is the command by which Kafka's DeleteRecords does what queue.purge does. Messages that consumers hold stay.
func (m *machine) Purge(below int64) []byte {
	frame, _ := ledger.New().AppendFrame(nil, 0, []ledger.Command{{
		Kind: ledger.Remove, Reason: ledger.ReasonPurged, Ranges: []ledger.Range{{First: 0, Last: uint64(below - 1)}},
	}})
	return frame
}

var recovered, _ = ledger.New().AppendFrame(nil, 0, []ledger.Command{{Kind: ledger.Set, Setting: ledger.Recovered}})

// Start is the lowest offset that is not settled.
func (m *machine) Start() int64 { return m.start.Load() }

func (m *machine) Snapshot() []byte {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.ledger.Snapshot()
}

func (m *machine) Restore(state []byte) error {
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
func (m *machine) Leads(p *partition.Partition, leading bool, epoch int32) {
	if old := m.lead.Swap(nil); old != nil {
		old.end()
		old.changed()
	}
	if leading {
		l := newLead(m, p, epoch)
		l.beginSettings()
		m.lead.Store(l)
		m.s.begin(l)
		var seen apparent
		l.view(func(book *ledger.Ledger) { seen = glance(book) })
		l.glanced(seen) // an earlier leader may have left something to do
	}
}

// view calls f with the ledger, which it must not change nor keep.
func (m *machine) view(f func(*ledger.Ledger)) {
	m.mu.Lock()
	defer m.mu.Unlock()
	f(m.ledger)
}
