package pop

// state is the replicated state of a message that is not settled.
type state struct {
	// due is the cluster's time, in Unix milliseconds, until which the message is invisible. It is 0 for a message that
	// has only waited for earlier ones of its lane.
	due int64
	// lane is a hash of the message group. It is 0 if the message has no order.
	lane uint64
	// holder is the push consumer for which due is extended, or 0.
	holder     HolderID
	deliveries uint16
}

// change is the new state of a message.
type change struct {
	offset  int64
	settled bool
	state
}

// shrinkFrom is the size from which the map of a ledger is replaced when it becomes empty. A map never shrinks.
const shrinkFrom = 1024

// ledger is the replicated state of one group in one partition. It is not safe for concurrent use.
//
//	0              start                         next
//	|-- settled ---|--- settled, or in open -----|--- never read ---
type ledger struct {
	id    uint64 // of its group.Anchor
	group string
	next  int64
	open  map[int64]state // by offset
	grown bool            // open has had shrinkFrom entries
}

// write applies a change. Replicas apply the log with it, so its behavior must never change (rule Q5).
func (l *ledger) write(c change) {
	if c.settled {
		delete(l.open, c.offset)
		if l.grown && len(l.open) == 0 {
			l.open, l.grown = nil, false
		}
		return
	}

	if l.open == nil {
		l.open = map[int64]state{}
	}
	l.open[c.offset] = c.state
	l.grown = l.grown || len(l.open) >= shrinkFrom
}

// start returns the lowest offset that is not settled.
func (l *ledger) start() int64 {
	start := l.next
	for offset := range l.open {
		start = min(start, offset)
	}
	return start
}
