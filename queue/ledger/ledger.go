package ledger

import (
	"errors"
	"math"
)

// Why a consumer is refused.
var (
	ErrClosed    = errors.New("the queue is being deleted")
	ErrExclusive = errors.New("the queue has an exclusive consumer")
	ErrConsumers = errors.New("the queue has consumers, so it takes no exclusive one")
	ErrTooMany   = errors.New("the queue has 100,000 consumers, which is the limit")
)

const (
	maxConsumers    = 100_000
	defaultPrefetch = 2_000 // of a consumer that asks for 0
	noDeliveryLimit = 1<<16 - 1
)

// The settings HeldLimit and ReturnedLimit begin at DefaultLimit, and cannot exceed MaxLimit.
const (
	DefaultLimit = 1_000_000
	MaxLimit     = 16_000_000
)

// Ledger is the state of one queue partition. It is used by one goroutine at a time.
//
//	0              Start                                  Next                         End
//	|-- settled ---|--- settled, held, returned, dead ----|--- ready, never assigned ---|
//
// A record below Next that is neither held nor returned nor dead is settled. So a backlog of any length costs no memory.
type Ledger struct {
	time int64 // the leader's, in ms. It never falls
	next int64
	end  int64
	seen int64 // records below it count as delivered before

	// Settings.
	deliveryLimit int
	deadLetters   bool
	single        bool
	closed        bool
	heldLimit     int
	returnedLimit int
	maxLength     int64 // of ready records; -1: none
	retry         retry
	screened      bool
	byKey         bool
	forward       bool
	more          bool // it has used a setting or a priority that needs balsa.version 7

	sessions []*session // by broker
	worker   consumer   // holds the dead records
	attached ranked     // consumers that get records, as they came
	waiting  ranked     // consumers that may hold more records. The first of a priority has waited longest
	active   *consumer  // see choose
	used     bool       // it had a consumer

	ready   returnedList // by priority: see returned.due
	delayed returnedList
	keys    keys

	// Sums of the above.
	unsettled unsettled
	held      int // by consumers; the dead records of the worker are not among them
	consumers int // in the list attached
	known     int // in all sessions

	once    []*consumer // those attached for the present frame only
	ended   []record    // scratch memory of settle
	removed int64       // by the present frame
	stored  int64       // records from here on are being stored: see Delivery.Prompt
	decoder decoder
	frames  uint64 // that this replica has written
	closer  int64  // see Closer
	traffic struct{ delivered, done uint64 }
}

// retry says how returned records are delayed: the settings RetryOf, RetryDelay, RetryDelayLimit and RetryGrowth.
type retry struct{ of, delay, limit, growth int64 }

// New returns the ledger of a log without records.
func New() *Ledger {
	return &Ledger{
		deliveryLimit: noDeliveryLimit, heldLimit: DefaultLimit, returnedLimit: DefaultLimit, maxLength: -1,
		stored: math.MaxInt64, attached: ranked{kind: attached}, waiting: ranked{kind: waiting},
	}
}

// Delivery is a record that a consumer holds.
type Delivery struct {
	Number    uint64 // counts the records that were assigned to this consumer
	Offset    int64
	Count     uint32 // 1: it was never delivered before
	Failures  uint32 // how many of the deliveries before failed: those that count for the delivery limit
	Reason    Reason // of the Worker's records: why it is dead
	Immediate bool   // a consumer waited for it when it was stored: it does not expire, whatever its time to live
}

// Start is the lowest offset that is not settled.
func (l *Ledger) Start() int64 {
	if first := l.unsettled.first(); first >= 0 {
		return first
	}
	return l.next
}

func (l *Ledger) Next() int64 { return l.next } // no record from here on was ever assigned
func (l *Ledger) End() int64  { return l.end }  // behind the last record
func (l *Ledger) Time() int64 { return l.time } // the latest time of a frame, in ms since 1970

// Ready counts the records that any consumer can get. Records that the leader has not admitted yet are among them.
func (l *Ledger) Ready() int64 { return int64(l.ready.n) + l.end - l.next }

func (l *Ledger) Unacked() int64    { return int64(l.held) }             // records that consumers hold, the Worker not among them
func (l *Ledger) Delayed() int64    { return int64(l.delayed.n) }        // records whose time has not come
func (l *Ledger) Blocked() int64    { return int64(l.keys.waiting) }     // records that wait for an older one of their key
func (l *Ledger) Dead() int64       { return int64(l.worker.held.held) } // records that the Worker holds
func (l *Ledger) Consumers() int    { return l.consumers }               // attached ones. Those that only settle what they hold do not count
func (l *Ledger) HadConsumer() bool { return l.used }                    // it has had a consumer
func (l *Ledger) Closed() bool      { return l.closed }                  // it takes no consumer

// Traffic counts the deliveries to consumers, and the records that they have settled as Done, since this replica was opened.
func (l *Ledger) Traffic() (delivered, done uint64) { return l.traffic.delivered, l.traffic.done }

// ClosedBy tells who has closed the ledger, as the command said. It is 0 if that is not known: checkpoints do not have it.
func (l *Ledger) ClosedBy() int64 { return l.closer }

// Memory is about how many bytes the ledger takes. A record that was never assigned takes none.
func (l *Ledger) Memory() int64 {
	const perRecord, perKey, perConsumer = 32, 200, 300 // with the room that lists have left
	return perRecord*int64(l.held+l.returned()) + perKey*int64(len(l.keys.heads)) + perConsumer*int64(l.known)
}

// Unadmitted returns how many records from Next on wait for an Admit. It is 0 while the ledger takes none, because too many are returned.
func (l *Ledger) Unadmitted() int64 {
	if !l.screened || l.returned() >= l.returnedLimit {
		return 0
	}
	return l.end - l.next
}

// EachDelayed calls f for the records whose time has not come, by their times, until it returns false.
func (l *Ledger) EachDelayed(f func(offset, due int64) bool) {
	l.delayed.each(func(r *returned) bool { return f(r.offset, r.due) })
}

// DelayedUntil says whether the record at an offset is delayed until this time.
func (l *Ledger) DelayedUntil(offset, due int64) bool {
	_, _, ok := l.delayed.locate(due, offset)
	return ok
}

// NextDue returns when the next delayed record becomes ready. It does so with the first frame that has this time.
func (l *Ledger) NextDue() (ms int64, ok bool) {
	if l.delayed.n == 0 {
		return 0, false
	}
	return l.delayed.first().due, true
}

// Session returns the latest session of a broker: its number, its last command, and whether it takes more.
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

// CheckAttach says whether an Attach would be accepted now, and if not, why. A basic.get is never exclusive, and minds no exclusive consumer.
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

// Attached says whether c gets records. After its Attach was applied, Admits tells why it does not.
func (l *Ledger) Attached(c Consumer) bool {
	found := l.consumer(c)
	return found != nil && found.prefetch > 0
}

// EachConsumer calls f for each consumer of a broker's latest session, also for those that only settle what they hold.
func (l *Ledger) EachConsumer(broker int32, f func(id uint64)) {
	if s := l.session(broker); s != nil {
		for _, c := range s.sorted() {
			f(c.id)
		}
	}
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

// EachUnacked calls f for the records that c holds, in the order of their delivery numbers, from the first number above after. It ends when f
// returns false.
func (l *Ledger) EachUnacked(c Consumer, after uint64, f func(Delivery) bool) {
	found := l.consumer(c)
	if found == nil || after >= found.last {
		return
	}
	found.held.each(after+1, func(d *delivery) bool {
		return f(Delivery{Number: d.number, Offset: d.offset, Count: d.count, Failures: uint32(d.failures), Reason: d.mark.reason(), Immediate: d.mark.prompt()})
	})
}

// OldestReady returns the first ready records: n at most, and none from offset below on. They are ranges for a Remove command, so there may be
// fewer: call it again when that is applied.
func (l *Ledger) OldestReady(n, below int64) (ranges []Range) {
	l.ready.each(func(r *returned) bool {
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
