package share

import (
	"sync"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/partition"
)

// machine keeps the committed ledgers of one replica. The partition applies frames on one goroutine; any goroutine may ask for the lead.
type machine struct {
	s     *Service
	key   meta.PartitionKey
	topic string
	queue bool // the topic is that of an AMQP queue, in which groups have no ledgers

	mu      sync.Mutex // guards the following
	ledgers ledgers
	log     *partition.Partition // nil: this replica does not lead
	epoch   int32
	lead    *lead // nil: no share group has come in this leadership
}

var _ partition.Shares = (*machine)(nil)

// Apply takes in a committed frame.
func (m *machine) Apply(frame []byte) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.ledgers.apply(frame)
}

// Snapshot encodes all ledgers.
func (m *machine) Snapshot() []byte {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.ledgers.snapshot()
}

// Restore replaces all ledgers.
func (m *machine) Restore(state []byte) error {
	restored := ledgers{}
	if len(state) > 0 {
		if err := restored.apply(state); err != nil {
			return err
		}
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.ledgers = restored
	return nil
}

// Leads is called in order when the replica begins and ceases to serve as the leader.
func (m *machine) Leads(p *partition.Partition, leading bool, epoch int32) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.lead != nil {
		m.lead.end()
	}
	m.log, m.epoch, m.lead = nil, epoch, nil
	if leading {
		m.log = p
	}
	if leading && len(m.ledgers) > 0 { // an earlier leader may have left dead letters to write
		m.lead = newLead(m)
	}
}

// leading returns the present lead, and begins one if there is none. It returns nil if this replica does not lead.
func (m *machine) leading() *lead {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.lead == nil && m.log != nil {
		m.lead = newLead(m)
	}
	if m.lead == nil || !m.lead.leads() {
		return nil
	}
	return m.lead
}

// renew puts a new lead in the place of one that has failed, if the leadership goes on.
func (m *machine) renew(failed *lead) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.lead == failed {
		m.lead = newLead(m)
	}
}
