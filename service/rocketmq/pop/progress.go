package pop

import (
	"time"

	"github.com/balsa-broker/balsa/internal/iolock"
	"github.com/balsa-broker/balsa/service/queue/share"
)

// progress is the state of one group at a partition's leader.
type progress struct {
	l     *leader
	group string
	users int // guarded by l.mu

	anchoring iolock.Mutex // held during a report to the coordinator

	mu        iolock.Mutex // guards the following fields, and is held while messages are read
	schedule  *schedule    // nil if the group has no ledger
	gateways  []int32      // the gateways that wait for a change of the ledger
	crowded   bool         // they wait for room in it
	reported  time.Time    // when the last report to the coordinator ended
	checked   time.Time    // the resets before this time are applied, unless the coordinator has failed
	reporting bool         // a report is scheduled
	renewals  renewals
}

// flush submits the changes of the ledger. It must be called before p.mu is released.
func (p *progress) flush() (committed share.Wait) {
	for _, item := range p.schedule.takeItems() {
		committed = p.l.Submit(func() []byte { return item })
	}
	return committed
}

// wake tells the gateways that another attempt may find a message. p.mu must be held.
func (p *progress) wake() {
	for _, gateway := range p.gateways {
		p.l.s.o.Waker.Wake(p.l.key, gateway)
	}
	p.gateways, p.crowded = p.gateways[:0], false
}

// replace drops the ledger, and creates the given empty one unless it is nil. p.mu must be held.
func (p *progress) replace(next *ledger) {
	old := p.schedule
	p.schedule, p.renewals = nil, renewals{}
	if next != nil {
		p.schedule = newSchedule(next)
	}

	p.l.Submit(func() (item []byte) {
		if old != nil {
			delete(p.l.logged, old.id)
			item = appendCommand(item, commandDrop, old.id)
		}
		if next != nil {
			p.l.logged[next.id] = true
			item = append(item, wholeItems(next)[0]...)
		}
		return item
	})
	p.wake()
}
