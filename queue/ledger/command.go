package ledger

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/balsa-broker/balsa/internal/fields"
)

// Kind says what a Command does.
type Kind uint8

const (
	Open              Kind = iota + 1 // begins a session. Records that an older session of the same broker holds return, as Failed
	Attach                            // adds a consumer, or changes how many records it may hold. See Command.Once
	Detach                            // removes a consumer, or ends the session if Command.Consumer is 0. What it holds returns with Command.Outcome
	Settle                            // ends deliveries of a consumer, named by their numbers
	Remove                            // settles records that no consumer holds, named by their offsets: returned ones, and those from Next on
	Set                               // changes a setting
	Admit                             // by the leader: what to do with the records from Next on. Only for a ledger with the setting Screened
	EndDelay                          // by the leader: ends the delay of a record, or removes it
	Reschedule                        // by the leader: gives a delayed record another time. It needs balsa.version 8
	DeadLetterDelayed                 // by the leader: a delayed record dies, with ReasonUnanswered. It needs balsa.version 8
	Relocate                          // by the leader: the record at Next takes the place of a delayed one, or is settled if there is none. It needs balsa.version 8
)

// Outcome is how a delivery ended. The values are stored in the log and never change.
type Outcome uint8

const (
	Acked    Outcome = iota // the record is settled: it is never delivered again
	Released                // ready again, at its old place
	Modified                // the same, and the failure counts for the delivery limit
	Rejected                // dead, because a consumer rejected it
	Expired                 // dead, because its time to live had passed before it was sent to the consumer
)

// Reason is why a record is dead, or why the leader removes it.
type Reason uint8

const (
	ReasonPurged        Reason = iota // it is settled at once, without a dead letter
	ReasonRejected                    // the others make a record dead
	ReasonExpired                     //
	ReasonMaxLength                   //
	ReasonDeliveryLimit               //
	ReasonForward                     // it is not dead: the Worker passes it on (setting Forward)
	ReasonUnanswered                  // the leader has given up waiting for a decision about it
)

// Setting names what a Set command changes.
type Setting uint8

const (
	DeliveryLimit   Setting = iota + 1 // a record that failed more often is dead; 65,535 and more: no limit. At first there is none
	DeadLetters                        // 1: dead records are assigned to the Worker; 0, as at first: they are settled
	SingleActive                       // 1: only the consumer that was attached first gets records; 0: all do
	Closed                             // 0: the ledger takes consumers; otherwise see CloseAlways, CloseUnused and CloseEmpty
	Start                              // records below this offset are settled, all others ready: a rewind, or a skip
	Recovered                          // the end of the log was lost: all sessions end, and all records count as delivered before
	UnackedLimit                       // how many records all consumers together may hold; 1,000,000 at first
	PendingLimit                       // no new record is assigned while as many are returned or dead; 1,000,000 at first
	MaxLength                          // while more records are ready, the oldest one dies; negative, as at first: there is no limit
	RetryOn                            // which returned records are delayed: see RetryReturned and RetryFailed. At first none are
	RetryDelay                         // for so long, in ms, times the failures of the record
	RetryDelayLimit                    // but no longer than this, in ms. 0, as at first: there is no limit
	NeedsAdmission                     // 1: no record is assigned before an Admit says how. These settings and commands need balsa.version 7
	OrderByKey                         // 1: of the records with the same key only the oldest can be ready, held or delayed. The others wait behind it
	Forward                            // 1: records that are ready go to the Worker, not to consumers
	RetryBackoff                       // how the delay grows with each failure: see GrowLinear. This setting needs balsa.version 8

	SettingsEnd // above all of them
)

// Values of the setting RetryOf. They can be added up.
const (
	RetryReleased = 1
	RetryModified = 2
)

// Values of the setting RetryGrowth.
const (
	BackoffLinear      = 0 // RetryDelay times the failures
	BackoffExponential = 1 // RetryDelay after the first failure, and twice as long after each further one
	BackoffRocketMQ    = 2 // RocketMQ's table, from 10 s to 2 h. RetryDelay does not count
)

// Values of the setting Closed. The last two can be added up. A ledger that does not meet the condition stays open.
const (
	CloseAlways = 1
	CloseUnused = 2 // only if it has no consumer
	CloseEmpty  = 4 // only if it has no record but those that consumers hold
	// CloseBits are the bits of the conditions. The ones above them name who closes the ledger, for Closer.
	CloseBits = 3
)

// Session is one run of a gateway with one ledger. A broker's later sessions have higher numbers.
type Session struct {
	Broker int32
	Number uint64
}

// Consumer names a consumer. The gateway gives the IDs, from 1 on, and uses none twice in a session.
type Consumer struct {
	Session
	ID uint64
}

// Republisher is the consumer that gets all dead records. It runs at the leader, which settles them in the Worker's name when their dead
// letters are confirmed. It is always attached, and may hold any number of records.
var Republisher = Consumer{}

// Range is a range of delivery numbers or offsets. Both ends belong to it.
type Range struct{ First, Last uint64 }

// Command changes a ledger. A gateway numbers the commands of its session; the leader's own have no number.
type Command struct {
	Kind     Kind
	Session  Session // whose command it is. For one of the leader: whose consumer it is about
	Seq      uint64  // 1 is the session's Open, 2 the next command. 0: the leader's own
	Consumer uint64  // Attach, Detach, Settle: the consumer's ID. 0: the whole session (Detach), or the Worker (Settle by the leader)

	Prefetch  uint32 // Attach: how many records the consumer may hold
	Once      bool   // Attach: it gets up to Prefetch records now, and none later (basic.get). With Prefetch 0 this is basic.cancel
	Exclusive bool   // Attach: refused beside another consumer, and refuses others
	Priority  int32  // Attach: while a consumer with a higher one wants records, others get none. Other values than 0 need balsa.version 7

	Outcome Outcome // Settle, Detach
	Due     int64   // Settle with Returned or Failed: not delivered before this time, in ms since 1970. 0: as the settings say. Defer: the new time
	Reason  Reason  // Remove
	Ranges  []Range // Settle: delivery numbers. Remove: offsets. At most MaxRanges

	Setting Setting // Set
	Value   int64   // Set

	First    int64       // Admit: the offset of the first record, which must be Next. Hasten, Defer, GiveUp, Move: the delayed record
	Admitted []Admission // Admit: at most MaxRanges
	Until    int64       // Hasten, Defer, GiveUp, Move: the time until which the record is delayed. With another one it is not found
	Discard  bool        // Hasten: the record is settled, otherwise it is ready
	Copy     int64       // Move: the offset of the copy, which must be Next
}

// Admission says what to do with one record, or several that follow each other.
type Admission struct {
	N        uint32 // how many records
	Discard  bool   // they are settled; the other fields do not count
	Priority uint8  // records with a higher one come first
	Due      int64  // not delivered before this time, in ms since 1970; 0: at once
	Key      uint64 // for the setting ByKey: equal for equal keys; 0: no key
}

const (
	version = 1

	// MaxFrame is the size at which AppendFrame takes no further command.
	MaxFrame = 1 << 20
	// MaxRanges is how many ranges a command may have. Such a command fits into a frame.
	MaxRanges = 10_000
)

// ErrCorrupt is returned for bytes that no version of this package has written, or a later one. Nothing may be applied after it
// (rule Q5).
var ErrCorrupt = errors.New("ledger: not understood")

// A frame is what one log entry does to a ledger. Numbers are varints; those marked with ± are signed.
//
//	frame:    version (1 byte), the leader's time in ms, items
//	session:  1, broker ±, number, seq. The commands behind it have the numbers seq, seq+1 and so on, or all 0 if seq is 0
//	open:     2
//	attach:   3, consumer, prefetch, flags (1 byte: 1 once, 2 exclusive, 4 a priority ± follows)
//	detach:   4, consumer, outcome (1 byte)
//	remove:   5, reason (1 byte), ranges
//	set:      6, setting (1 byte), value ±
//	admit:    7, first, how many; for each: 16 * n + (1 discard, 2 priority, 4 due, 8 key), then those that it names: 1 byte, ± time, 8 bytes
//	hasten:   8 + (1 if it is discarded), offset, until ±
//	defer:    10, offset, until ±, due
//	give up:  11, offset, until ±
//	move:     12, offset, until ±, the copy's offset
//	settle:   16 + outcome, consumer, ranges
//	settle:   32 + outcome, consumer, due ±, ranges
//	settle:   48 + outcome, consumer, n - 1. The n numbers behind the last one that the session has settled for this consumer
//	ranges:   for each: first - (last of the range before, or 0) ±, then 2 * (last - first) + (1 if another range follows)
const (
	itemSession = 1
	itemOpen    = 2
	itemAttach  = 3
	itemDetach  = 4
	itemRemove  = 5
	itemSet     = 6
	itemAdmit   = 7
	itemHasten  = 8
	itemDiscard = 9
	itemDefer   = 10
	itemGiveUp  = 11
	itemMove    = 12
	itemSettle  = 16
	itemDelayed = 32
	itemNext    = 48

	flagOnce      = 1
	flagExclusive = 2
	flagPriority  = 4

	admitDiscard  = 1
	admitPriority = 2
	admitDue      = 4
	admitKey      = 8
)

// AppendFrame appends a frame to dst, for Apply. time is the leader's, in ms since 1970. It takes commands until the frame is full, and
// returns how many it took: at least one. A frame without commands only brings the time, which makes delayed records ready.
//
// It writes settlements in order in three bytes each, by what this ledger has applied. The frame fits every later state, too.
func (l *Ledger) AppendFrame(dst []byte, time int64, commands []Command) (frame []byte, n int) {
	begin := len(dst)
	dst = append(dst, version)
	dst = binary.AppendUvarint(dst, uint64(max(time, 0)))
	l.frames++
	e := encoder{ledger: l}
	for n < len(commands) && (n == 0 || len(dst)-begin < MaxFrame) {
		dst = e.append(dst, &commands[n])
		n++
	}
	return dst, n
}

// AppendCommands appends all commands to dst, for ReadCommands: a gateway sends them so to the leader.
func AppendCommands(dst []byte, commands []Command) []byte {
	var e encoder
	for i := range commands {
		dst = e.append(dst, &commands[i])
	}
	return dst
}

// ReadCommands reads what AppendCommands wrote. It refuses what a ledger does not understand, and what only the leader may do, so that
// no such command is logged.
func ReadCommands(b []byte) ([]Command, error) {
	d := decoder{r: fields.Reader{Rest: b}}
	var commands []Command
	for d.next() {
		c := d.c
		if (c.Seq == 1) != (c.Kind == Open) || c.Seq == 0 || c.Kind > Settle || d.follows || c.Kind == Settle && (c.Consumer == 0 || c.Outcome > Rejected) {
			return nil, fmt.Errorf("%w: a command that a gateway may not send", ErrCorrupt)
		}
		c.Ranges = append([]Range(nil), c.Ranges...)
		commands = append(commands, c)
	}
	return commands, d.err
}

// encoder remembers the session and the number that the next command has if nothing says otherwise.
type encoder struct {
	session Session
	seq     uint64
	ledger  *Ledger // nil: the commands are for ReadCommands
}

// follows says whether c settles one range that begins behind the mark of its consumer, and whether the mark will stand there when c is
// applied. It does, because a ledger accepts each command of a session once and in order (rule Q1): the frame has all commands of the
// session that were not applied and come before c, and none of them settles for the same consumer.
func (e *encoder) follows(c *Command) bool {
	if e.ledger == nil || c.Seq == 0 {
		return false
	}
	s, frame := e.ledger.session(c.Session.Broker), e.ledger.frames
	if s == nil || !s.open || s.number != c.Session.Number {
		return false
	}
	if s.frame != frame {
		s.frame, s.framed = frame, s.last
	}
	if c.Seq != s.framed+1 {
		return false
	}
	s.framed++
	if c.Kind != Settle {
		return false
	}
	found := s.consumers[c.Consumer]
	if found == nil || found.frame == frame {
		return false
	}
	found.frame = frame
	return c.Due == 0 && len(c.Ranges) == 1 && c.Ranges[0].First == found.mark+1
}

func (e *encoder) append(b []byte, c *Command) []byte {
	if c.Session != e.session || c.Seq != e.seq {
		e.session, e.seq = c.Session, c.Seq
		b = binary.AppendVarint(append(b, itemSession), int64(c.Session.Broker))
		b = binary.AppendUvarint(b, c.Session.Number)
		b = binary.AppendUvarint(b, c.Seq)
	}
	if e.seq > 0 {
		e.seq++
	}
	follows := e.follows(c)
	switch c.Kind {
	case Open:
		return append(b, itemOpen)
	case Attach:
		b = binary.AppendUvarint(append(b, itemAttach), c.Consumer)
		b = binary.AppendUvarint(b, uint64(c.Prefetch))
		flags := byte(0)
		if c.Once {
			flags |= flagOnce
		}
		if c.Exclusive {
			flags |= flagExclusive
		}
		if c.Priority != 0 {
			return binary.AppendVarint(append(b, flags|flagPriority), int64(c.Priority))
		}
		return append(b, flags)
	case Detach:
		b = binary.AppendUvarint(append(b, itemDetach), c.Consumer)
		return append(b, byte(c.Outcome))
	case Settle:
		if follows {
			b = binary.AppendUvarint(append(b, itemNext+byte(c.Outcome)), c.Consumer)
			return binary.AppendUvarint(b, c.Ranges[0].Last-c.Ranges[0].First)
		}
		if c.Due == 0 {
			b = binary.AppendUvarint(append(b, itemSettle+byte(c.Outcome)), c.Consumer)
		} else {
			b = binary.AppendUvarint(append(b, itemDelayed+byte(c.Outcome)), c.Consumer)
			b = binary.AppendVarint(b, c.Due)
		}
		return appendRanges(b, c.Ranges)
	case Remove:
		return appendRanges(append(b, itemRemove, byte(c.Reason)), c.Ranges)
	case Set:
		return binary.AppendVarint(append(b, itemSet, byte(c.Setting)), c.Value)
	case Admit:
		return appendAdmissions(binary.AppendUvarint(append(b, itemAdmit), uint64(c.First)), c.Admitted)
	case EndDelay:
		b = binary.AppendUvarint(append(b, itemHasten+flag(c.Discard, 1)), uint64(c.First))
		return binary.AppendVarint(b, c.Until)
	case Reschedule:
		b = binary.AppendUvarint(append(b, itemDefer), uint64(c.First))
		return binary.AppendUvarint(binary.AppendVarint(b, c.Until), uint64(c.Due))
	case Relocate:
		b = binary.AppendUvarint(append(b, itemMove), uint64(c.First))
		return binary.AppendUvarint(binary.AppendVarint(b, c.Until), uint64(c.Copy))
	case DeadLetterDelayed:
		b = binary.AppendUvarint(append(b, itemGiveUp), uint64(c.First))
		return binary.AppendVarint(b, c.Until)
	}
	panic(fmt.Sprintf("ledger: a command of kind %d", c.Kind))
}

func appendAdmissions(b []byte, list []Admission) []byte {
	if len(list) == 0 || len(list) > MaxRanges {
		panic(fmt.Sprintf("ledger: a command with %d admissions", len(list)))
	}
	b = binary.AppendUvarint(b, uint64(len(list)))
	for _, a := range list {
		b = binary.AppendUvarint(b, uint64(a.N)<<4|uint64(flag(a.Discard, admitDiscard)|flag(a.Priority > 0, admitPriority)|flag(a.Due != 0, admitDue)|flag(a.Key != 0, admitKey)))
		if a.Priority > 0 {
			b = append(b, a.Priority)
		}
		if a.Due != 0 {
			b = binary.AppendVarint(b, a.Due)
		}
		if a.Key != 0 {
			b = binary.BigEndian.AppendUint64(b, a.Key)
		}
	}
	return b
}

func appendRanges(b []byte, ranges []Range) []byte {
	if len(ranges) == 0 || len(ranges) > MaxRanges {
		panic(fmt.Sprintf("ledger: a command with %d ranges", len(ranges)))
	}
	before := uint64(0)
	for i, r := range ranges {
		b = binary.AppendVarint(b, int64(r.First-before))
		more := uint64(0)
		if i < len(ranges)-1 {
			more = 1
		}
		b = binary.AppendUvarint(b, (r.Last-r.First)<<1|more)
		before = r.Last
	}
	return b
}

// decoder reads items. next puts the next command into c, whose Ranges are good until the call after.
type decoder struct {
	r       fields.Reader
	c       Command
	session Session
	seq     uint64
	ranges  []Range
	list    []Admission
	follows bool // c.Ranges is one range, and counts from the mark of the consumer
	err     error
}

// next returns false at the end, and when d.err says what is wrong.
func (d *decoder) next() bool {
	for len(d.r.Rest) > 0 {
		item := d.r.Byte()
		if item == itemSession {
			broker := d.r.Varint()
			d.session = Session{Broker: int32(broker), Number: d.r.Uvarint()}
			d.seq = d.r.Uvarint()
			if int64(d.session.Broker) != broker {
				d.r.Fail()
			}
			if d.r.Bad {
				break
			}
			continue
		}
		d.c, d.follows = Command{Session: d.session, Seq: d.seq}, false
		if d.seq > 0 {
			d.seq++
		}
		if !d.command(item) || d.r.Bad {
			break
		}
		return true
	}
	if d.r.Bad {
		d.err = fmt.Errorf("%w: a short or wrong command", ErrCorrupt)
	}
	return false
}

func (d *decoder) command(item byte) bool {
	c, r := &d.c, &d.r
	switch item {
	case itemOpen:
		c.Kind = Open
	case itemAttach:
		c.Kind, c.Consumer = Attach, r.Uvarint()
		prefetch, flags := r.Uvarint(), r.Byte()
		c.Prefetch, c.Once, c.Exclusive = uint32(prefetch), flags&flagOnce != 0, flags&flagExclusive != 0
		if flags&flagPriority != 0 {
			priority := r.Varint()
			c.Priority = int32(priority)
			d.must(int64(c.Priority) == priority && priority != 0)
		}
		d.must(uint64(c.Prefetch) == prefetch && flags <= flagOnce|flagExclusive|flagPriority && c.Consumer > 0)
	case itemDetach:
		c.Kind, c.Consumer, c.Outcome = Detach, r.Uvarint(), Outcome(r.Byte())
		d.must(c.Outcome == Released || c.Outcome == Modified)
	case itemRemove:
		c.Kind, c.Reason = Remove, Reason(r.Byte())
		d.must(c.Reason <= ReasonDeliveryLimit)
		d.readRanges()
	case itemSet:
		c.Kind, c.Setting, c.Value = Set, Setting(r.Byte()), r.Varint()
		d.must(c.Setting > 0 && c.Setting < SettingsEnd)
	case itemAdmit:
		c.Kind, c.First = Admit, d.offset()
		d.readAdmissions()
	case itemHasten, itemDiscard:
		c.Kind, c.Discard, c.First, c.Until = EndDelay, item == itemDiscard, d.offset(), r.Varint()
	case itemDefer:
		c.Kind, c.First = Reschedule, d.offset()
		c.Until, c.Due = r.Varint(), d.offset()
	case itemMove:
		c.Kind, c.First = Relocate, d.offset()
		c.Until, c.Copy = r.Varint(), d.offset()
	case itemGiveUp:
		c.Kind, c.First, c.Until = DeadLetterDelayed, d.offset(), r.Varint()
	default:
		c.Kind = Settle
		switch {
		case item >= itemSettle && item <= itemSettle+byte(Expired):
			c.Outcome, c.Consumer = Outcome(item-itemSettle), r.Uvarint()
		case item >= itemDelayed && item <= itemDelayed+byte(Expired):
			c.Outcome, c.Consumer, c.Due = Outcome(item-itemDelayed), r.Uvarint(), r.Varint()
		case item >= itemNext && item <= itemNext+byte(Expired):
			c.Outcome, c.Consumer = Outcome(item-itemNext), r.Uvarint()
			d.ranges = append(d.ranges[:0], Range{1, r.Uvarint() + 1})
			c.Ranges, d.follows = d.ranges, true
			return true
		default:
			d.err = fmt.Errorf("%w: command %d", ErrCorrupt, item)
			return false
		}
		d.readRanges()
	}
	return true
}

func (d *decoder) offset() int64 {
	offset := d.r.Uvarint()
	d.must(offset <= most)
	return int64(offset)
}

func (d *decoder) readAdmissions() {
	n := d.r.Uvarint()
	d.must(n > 0 && n <= MaxRanges)
	d.list = d.list[:0]
	for ; n > 0 && !d.r.Bad; n-- {
		head := d.r.Uvarint()
		a := Admission{N: uint32(head >> 4), Discard: head&admitDiscard != 0}
		d.must(uint64(a.N) == head>>4 && a.N > 0)
		if head&admitPriority != 0 {
			a.Priority = d.r.Byte()
		}
		if head&admitDue != 0 {
			a.Due = d.r.Varint()
		}
		if head&admitKey != 0 {
			a.Key = d.r.Uint64()
		}
		d.list = append(d.list, a)
	}
	d.c.Admitted = d.list
}

func (d *decoder) must(ok bool) {
	if !ok {
		d.r.Fail()
	}
}

func (d *decoder) readRanges() {
	d.ranges = d.ranges[:0]
	before := uint64(0)
	for {
		first := before + uint64(d.r.Varint())
		n := d.r.Uvarint()
		before = first + n>>1
		if d.r.Bad || before < first || len(d.ranges) == MaxRanges {
			d.r.Fail()
			return
		}
		d.ranges = append(d.ranges, Range{first, before})
		if n&1 == 0 {
			d.c.Ranges = d.ranges
			return
		}
	}
}
