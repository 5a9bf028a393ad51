package ledger

import "maps"

// Shrink releases the spare capacity that a busy period has left behind. It does not change the ledger's state.
// Lists that are not empty keep their capacity.
func (l *Ledger) Shrink() {
	l.decoder, l.once, l.ended = nil, nil, nil
	l.ready.shrink()
	l.delayed.shrink()
	l.unsettled.shrink()
	l.republisher.unacked.shrink()
	if len(l.keys.heads) == 0 {
		l.keys = keys{}
	}
	for _, s := range l.sessions {
		for _, c := range s.consumers {
			c.unacked.shrink()
		}
		if len(s.consumers) <= fewConsumers { // a map never releases memory by itself
			s.consumers = maps.Collect(maps.All(s.consumers))
		}
	}
}

// fewConsumers is the size up to which Shrink rebuilds the map of a session's consumers.
const fewConsumers = 8

func (l *pendingList) shrink() {
	l.sort()
	l.late = nil
	if l.n == 0 {
		l.chunks = nil
	}
}

func (u *unsettled) shrink() {
	if u.head == len(u.blocks) {
		*u = unsettled{}
	}
}

func (d *deliveries) shrink() {
	if d.n == 0 {
		*d = deliveries{}
	}
}
