package ledger

import (
	"errors"
	"math"
)

// Reasons for refusing a consumer.
var (
	ErrClosed    = errors.New("the queue is being deleted")
	ErrExclusive = errors.New("the queue has an exclusive consumer")
	ErrConsumers = errors.New("the queue has consumers, so it takes no exclusive one")
	ErrTooMany   = errors.New("the queue has 100,000 consumers, which is the limit")
)

const (
	maxConsumers    = 100_000
	defaultPrefetch = 2_000 // used when a consumer asks for 0
	noDeliveryLimit = 1<<16 - 1
)

// DefaultLimit and MaxLimit are the default and the maximum of the UnackedLimit and PendingLimit settings.
const (
	DefaultLimit = 1_000_000
	MaxLimit     = 16_000_000
)

// Ledger is the state of one queue partition. It is not safe for concurrent use.
//
//	0              Start                                  Next                         End
//	|-- settled ---|--- settled, unacked or pending ------|--- ready, never assigned ---|
//
// Only the unsettled records below Next are stored individually, so a backlog of any length costs no memory.
type Ledger struct {
	time             int64 // the leader's clock in Unix ms; never decreases, but is 0 in a standby
	next             int64
	end              int64
	redeliveredBelow int64 // records below this offset count as redelivered
	purged           int64 // see the setting Purged; a value above 0 implies linked
	admitBelow       int64 // records below this offset need admission even without the setting; see StandbyFailedOver

	standby bool   // implies linked
	copied  Digest // the image that a standby has

	// Settings.
	deliveryLimit  int
	deadLetters    bool
	single         bool
	closed         bool
	unackedLimit   int
	pendingLimit   int
	maxLength      int64 // limit of ready records; -1: none
	retry          retry
	needsAdmission bool
	byKey          bool
	forward        bool
	keepFailed     bool  // implies linked
	paused         bool  // implies linked
	independent    bool  // implies linked
	ttls           *TTLs // a value other than nil implies linked
	extended       bool  // a setting or priority that needs balsa.version 7 was used
	linked         bool  // credit or annotations were used, which need balsa.version 14; implies extended

	sessions    []*session // sorted by broker
	republisher consumer   // holds the dead records
	attached    ranked     // consumers that receive records, in the order in which they attached
	waiting     ranked     // consumers that can take a record; within a priority, the longest waiting is first
	active      *consumer  // see chooseActive
	hadConsumer bool       // the ledger has had a consumer at some time

	ready     pendingList // sorted by priority: see pendingRecord
	delayed   pendingList
	keys      keys
	annotated annotated
	seen      seen // any setting or entry implies linked

	// Derived from the fields above.
	unsettled unsettled
	unacked   int // records held by consumers, not counting the Republisher
	consumers int // the number of consumers in l.attached
	known     int // consumers in all sessions, including canceled ones

	once     []*consumer // consumers that are attached, or have credit, for the current frame only
	ended    []record    // scratch space for l.settle
	removed  int64       // records removed by the current frame
	stored   int64       // the first offset of the records being added; see Delivery.Immediate
	decoder  *decoder
	frames   uint64 // number of frames that this replica has encoded
	closedBy int64  // see ClosedBy
	traffic  struct{ delivered, redelivered, done uint64 }
	dropped  *Dropped // since the last call of TakeDropped; nil if there are none, which keeps an idle queue small
}

// Dropped counts, by Reason, the records that were settled without being acknowledged or republished. Purged records
// count only if their frame also has the setting Purged.
type Dropped [ReasonDuplicate + 1]int64

func (l *Ledger) addDropped(reason Reason, records int64) {
	if l.dropped == nil {
		l.dropped = new(Dropped)
	}
	l.dropped[reason] += records
}

// TakeDropped returns the records that were dropped since the last call.
func (l *Ledger) TakeDropped() Dropped {
	if l.dropped == nil {
		return Dropped{}
	}
	dropped := *l.dropped
	l.dropped = nil
	return dropped
}

// Unsettled counts the records in all states.
func (l *Ledger) Unsettled() int64 { return int64(l.unacked+l.pending()) + l.end - l.next }

// retry holds the settings RetryOn, RetryDelay, RetryDelayLimit and RetryBackoff.
type retry struct{ on, delay, limit, backoff int64 }

// New returns the ledger of an empty log.
func New() *Ledger {
	return &Ledger{
		deliveryLimit: noDeliveryLimit, unackedLimit: DefaultLimit, pendingLimit: DefaultLimit, maxLength: -1,
		stored: math.MaxInt64, attached: ranked{kind: attached}, waiting: ranked{kind: waiting},
	}
}

// Delivery is an unacknowledged record of a consumer.
type Delivery struct {
	Number   uint64 // the consumer's delivery number, counted from 1
	Offset   int64
	Count    uint32 // number of deliveries, including this one
	Failures uint32 // earlier deliveries that count toward the delivery limit
	Reason   Reason // for the Republisher: why the record is dead-lettered
	// Immediate is set if a consumer was already waiting when the record arrived. Such a record is delivered regardless
	// of its TTL.
	Immediate bool
}

// Start returns the lowest offset that is not settled.
func (l *Ledger) Start() int64 {
	if first := l.unsettled.first(); first >= 0 {
		return first
	}
	return l.next
}

func (l *Ledger) Next() int64 { return l.next } // the offset from which no record was ever assigned
func (l *Ledger) End() int64  { return l.end }  // the offset after the last record
func (l *Ledger) Time() int64 { return l.time } // the latest time of a frame, in Unix ms

// Ready counts the records that are available to consumers, including those that the leader has not admitted yet.
func (l *Ledger) Ready() int64 { return int64(l.ready.n) + l.end - l.next }

func (l *Ledger) Unacked() int64    { return int64(l.unacked) }               // records assigned to consumers
func (l *Ledger) Delayed() int64    { return int64(l.delayed.n) }             // records that are not due yet
func (l *Ledger) Blocked() int64    { return int64(l.keys.waiting) }          // records that wait for an older record with their key
func (l *Ledger) Dead() int64       { return int64(l.republisher.unacked.n) } // records assigned to the Republisher
func (l *Ledger) Consumers() int    { return l.consumers }                    // attached consumers that are not canceled
func (l *Ledger) HadConsumer() bool { return l.hadConsumer }
func (l *Ledger) Closed() bool      { return l.closed }

// Traffic returns the number of deliveries, the redeliveries among them, and the acknowledgements since this replica
// was opened.
func (l *Ledger) Traffic() (delivered, redelivered, done uint64) {
	return l.traffic.delivered, l.traffic.redelivered, l.traffic.done
}

// ClosedBy returns the process ID from the command that closed the ledger, or 0 if it is unknown. Snapshots do not
// store it.
func (l *Ledger) ClosedBy() int64 { return l.closedBy }

// recordBytes is the memory of one record, including the spare capacity of lists.
const recordBytes = 32

// Memory estimates the ledger's size in bytes. Records at or above l.next need no memory.
func (l *Ledger) Memory() int64 {
	const perKey, perConsumer = 200, 300
	return recordBytes*int64(l.unacked+l.pending()) + perKey*int64(len(l.keys.heads)) + perConsumer*int64(l.known) +
		int64(l.annotated.size) + perKey*int64(len(l.annotated.byOffset)) + seenBytes*int64(l.IDs())
}

// PromisedMemory estimates by how much Memory grows when the waiting records are admitted.
func (l *Ledger) PromisedMemory() int64 { return recordBytes * l.Promised() }

// Promised returns how many of the waiting records can be admitted.
func (l *Ledger) Promised() int64 {
	return max(min(l.Unadmitted(), int64(l.pendingLimit-l.pending())), 0)
}

// Unadmitted returns how many records are waiting for an Admit. It is 0 while the pending limit is reached, and
// in a standby.
func (l *Ledger) Unadmitted() int64 {
	if !l.Admits() || l.standby || l.pending() >= l.pendingLimit {
		return 0
	}
	return l.end - l.next
}

// Admits reports whether the next record needs an Admit.
func (l *Ledger) Admits() bool { return l.needsAdmission || l.next < l.admitBelow }

// Assigns reports whether ready records are assigned to consumers.
func (l *Ledger) Assigns() bool { return !l.paused && !l.standby }

// EachDelayed calls f for the delayed records in the order of their due times, until f returns false.
func (l *Ledger) EachDelayed(f func(offset, due int64) bool) {
	l.delayed.each(func(r *pendingRecord) bool { return f(r.offset, r.due) })
}

// Delayed describes a delayed record. Key is 0 unless the record is the oldest one of a key.
type Delayed struct {
	Offset, Due int64
	Key         uint64
}

// DelayedFrom returns up to limit delayed records, by due time and then by offset, beginning with the given ones.
func (l *Ledger) DelayedFrom(due, offset int64, limit int) (list []Delayed) {
	first, i, _ := l.delayed.locate(due, offset)
	for _, chunk := range l.delayed.chunks[first:] {
		for _, r := range chunk[i:] {
			if len(list) == limit {
				return list
			}
			list = append(list, Delayed{r.offset, r.due, l.keys.heads[r.offset]})
		}
		i = 0
	}
	return list
}

// LastDue returns the latest due time of a delayed record, or 0.
func (l *Ledger) LastDue() int64 {
	if l.delayed.n == 0 {
		return 0
	}
	l.delayed.sort()
	last := l.delayed.chunks[len(l.delayed.chunks)-1]
	return last[len(last)-1].due
}

// HasKey reports whether an admitted record with the key has not left the queue yet.
func (l *Ledger) HasKey(key uint64) bool {
	_, has := l.keys.blocked[key]
	return has
}

// DelayedUntil reports whether the record at the given offset is delayed and has exactly the given due time.
func (l *Ledger) DelayedUntil(offset, due int64) bool {
	_, _, ok := l.delayed.locate(due, offset)
	return ok
}

// NextDue returns the earliest due time of a delayed record. The record is released by the first frame whose time is
// not earlier.
func (l *Ledger) NextDue() (ms int64, ok bool) {
	if l.delayed.n == 0 {
		return 0, false
	}
	return l.delayed.first().due, true
}

// Session returns the number of a broker's latest session, the number of its last command, and whether it is open.
func (l *Ledger) Session(broker int32) (number, last uint64, open bool) {
	if s := l.session(broker); s != nil {
		return s.number, s.last, s.open
	}
	return 0, 0, false
}

// EachSession calls f with the latest session of each broker.
func (l *Ledger) EachSession(f func(s Session, open bool)) {
	for _, s := range l.sessions {
		f(Session{Broker: s.broker, Number: s.number}, s.open)
	}
}

// CheckAttach returns the reason why an Attach would be refused now, or nil. The argument `once` is set for a
// basic.get, which is never exclusive and is allowed even if there is an exclusive consumer.
func (l *Ledger) CheckAttach(exclusive, once bool) error {
	switch {
	case l.closed:
		return ErrClosed
	case l.known >= maxConsumers:
		return ErrTooMany
	case once:
		return nil
	case l.attached.first() != nil && l.attached.first().exclusive:
		return ErrExclusive
	case exclusive && l.consumers > 0:
		return ErrConsumers
	}
	return nil
}

// Attached reports whether c receives records. If its Attach was refused, CheckAttach gives the reason.
func (l *Ledger) Attached(c Consumer) bool {
	found := l.consumer(c)
	return found != nil && found.prefetch > 0
}

// CreditUsed returns the number of the last delivery to a consumer with credit. It returns 0 for other consumers.
func (l *Ledger) CreditUsed(c Consumer) uint64 {
	if found := l.consumer(c); found != nil && found.credited {
		return found.last
	}
	return 0
}

// EachConsumer calls f for each consumer of a broker's latest session, including canceled ones that still hold records.
func (l *Ledger) EachConsumer(broker int32, f func(id uint64)) {
	if s := l.session(broker); s != nil {
		for _, c := range s.sorted() {
			f(c.id)
		}
	}
}

// HasConsumers reports whether EachConsumer would find a consumer.
func (l *Ledger) HasConsumers(broker int32) bool {
	s := l.session(broker)
	return s != nil && len(s.consumers) > 0
}

// HasUnacked reports whether a consumer of a broker has unacknowledged records.
func (l *Ledger) HasUnacked(broker int32) bool {
	if s := l.session(broker); s != nil && l.unacked > 0 {
		for _, c := range s.consumers {
			if c.unacked.n > 0 {
				return true
			}
		}
	}
	return false
}

// DrainAssigned calls f for each consumer of a broker's session that was assigned records since the last call.
func (l *Ledger) DrainAssigned(broker int32, f func(id uint64)) {
	s := l.session(broker)
	for s != nil && s.fresh.first != nil {
		c := s.fresh.first
		s.fresh.drop(c)
		f(c.id)
	}
}

// EachUnacked calls f, in order, for c's unacknowledged records whose delivery numbers are greater than the argument
// `after`. It stops when f returns false.
func (l *Ledger) EachUnacked(c Consumer, after uint64, f func(Delivery) bool) {
	found := l.consumer(c)
	if found == nil || after >= found.last {
		return
	}
	found.unacked.each(after+1, func(d *delivery) bool {
		return f(Delivery{
			Number: d.number, Offset: d.offset, Count: d.count, Failures: uint32(d.failures),
			Reason: d.mark.reason(), Immediate: d.mark.isImmediate(),
		})
	})
}

// OldestReady returns the first n ready records whose offsets are less than the argument `below`, as ranges for a
// Remove command. It may return fewer, because a command has a limited number of ranges. Call it again after that
// command is applied.
func (l *Ledger) OldestReady(n, below int64) (ranges []Range) {
	l.ready.each(func(r *pendingRecord) bool {
		if n <= 0 || r.offset >= below {
			return false
		}
		offset := uint64(r.offset)
		if last := len(ranges) - 1; last >= 0 && ranges[last].Last+1 == offset {
			ranges[last].Last = offset
		} else if len(ranges) == MaxRanges-1 {
			n = 0
			return false
		} else {
			ranges = append(ranges, Range{offset, offset})
		}
		n--
		return true
	})
	if behind := min(l.next+n, l.end, below); behind > l.next {
		ranges = append(ranges, Range{uint64(l.next), uint64(behind - 1)})
	}
	return ranges
}
