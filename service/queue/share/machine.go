package share

import (
	"sync"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/partition"
)

// machine holds the committed ledgers of one replica. The partition applies frames on one goroutine, and any goroutine
// may call m.leading.
type machine struct {
	s     *Service
	key   meta.PartitionKey
	topic string
	queue bool // the topic belongs to an AMQP queue, so groups have no ledgers here

	mu      sync.Mutex // guards the following fields
	ledgers ledgers
	guest   Guest
	log     *partition.Partition // nil unless this replica leads
	epoch   int32
	lead    *leadership // nil until a share group uses the partition in this epoch
}

var _ partition.Shares = (*machine)(nil)

// Apply applies a committed frame.
func (m *machine) Apply(frame []byte) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.ledgers.apply(frame, m.guest)
}

// Snapshot encodes all ledgers.
func (m *machine) Snapshot() []byte {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.ledgers.snapshot(m.guest)
}

// Restore replaces all ledgers.
func (m *machine) Restore(state []byte) error {
	restored := ledgers{}
	guest := m.s.newGuest(m.key)
	if len(state) > 0 {
		if err := restored.apply(state, guest); err != nil {
			return err
		}
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.ledgers = restored
	m.guest = guest
	return nil
}

// Leads is called, in order, when the replica starts and stops serving as the leader.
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
	if leading && m.hasLedgers() { // the previous leader may have left records to dead-letter
		m.lead = newLeadership(m)
	}
}

// hasLedgers must be called with m.mu held.
func (m *machine) hasLedgers() bool { return len(m.ledgers) > 0 || !m.guest.Empty() }

// leading returns m.lead, creating it if necessary. It returns nil if this replica is not the leader.
func (m *machine) leading() *leadership {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.lead == nil && m.log != nil {
		m.lead = newLeadership(m)
	}
	if m.lead == nil || !m.lead.leads() {
		return nil
	}
	return m.lead
}

// renew rebuilds m.lead after a frame has failed, if the replica is still the leader in the same epoch.
func (m *machine) renew(failed *leadership) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.lead == failed {
		m.lead = newLeadership(m)
	}
}
