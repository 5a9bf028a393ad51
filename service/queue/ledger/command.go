package ledger

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"github.com/balsa-broker/balsa/internal/binfields"
)

// Kind is the type of a Command.
type Kind uint8

const (
	Open              Kind = iota + 1 // begins a session, and ends the broker's older session with the outcome Modified
	Attach                            // adds a consumer, or changes its prefetch; see Command.Once
	Detach                            // removes a consumer, or ends the session; deliveries end with Command.Outcome
	Settle                            // ends a consumer's deliveries, identified by their numbers
	Remove                            // removes records that are not assigned to a consumer, identified by their offsets
	Set                               // changes a setting
	Admit                             // leader only: admits the records from Ledger.Next on; requires NeedsAdmission
	EndDelay                          // leader only: makes a delayed record ready, or discards it
	Reschedule                        // leader only: gives a delayed record a new due time (since balsa.version 8)
	DeadLetterDelayed                 // leader only: dead-letters a delayed record with ReasonUnanswered (since version 8)
	Relocate                          // leader only: replaces a delayed record with its copy at Ledger.Next (since version 8)
)

// Outcome is how a delivery ended. The values are stored in the log and never change.
type Outcome uint8

const (
	Acked    Outcome = iota // settled, and never delivered again
	Released                // requeued at its original position
	Modified                // requeued, and counted toward the delivery limit
	Rejected                // dead-lettered, because a consumer rejected it
	Expired                 // dead-lettered, because its TTL expired before it was sent
)

// Reason is why a record is dead-lettered or removed.
type Reason uint8

const (
	ReasonPurged Reason = iota // settled without dead-lettering
	ReasonRejected
	ReasonExpired
	ReasonMaxLength
	ReasonDeliveryLimit
	ReasonForward    // the record is forwarded, not dead-lettered; see the Forward setting
	ReasonUnanswered // the leader has stopped waiting for the decision on a half message
	ReasonDuplicate  // only in Dropped, because a duplicate is never dead-lettered
)

// Setting identifies what a Set command changes.
type Setting uint8

const (
	// DeliveryLimit is the number of failed deliveries above which a record is dead-lettered. 65,535 or more, the
	// default, means no limit.
	DeliveryLimit Setting = iota + 1
	// If DeadLetters is 1, dead records are assigned to the Republisher. By default they are settled.
	DeadLetters
	// If SingleActive is 1, only the first attached consumer receives records.
	SingleActive
	// If Closed is not 0, the ledger rejects new consumers. See CloseAlways, CloseUnused and CloseEmpty.
	Closed
	// Start rewinds the queue or skips ahead: records below the given offset become settled, and all others become
	// ready.
	Start
	// Recovered reports that the end of the log was lost. All sessions end, and all records count as redelivered.
	Recovered
	// UnackedLimit limits the unacknowledged records of all consumers together.
	UnackedLimit
	// PendingLimit limits the total of requeued, admitted, delayed, blocked and dead records. At the limit, the ledger
	// takes no new records from the backlog.
	PendingLimit
	// MaxLength limits the ready records. Above the limit, the oldest are dead-lettered. A negative value, the default,
	// means no limit.
	MaxLength
	// RetryOn selects the outcomes after which a requeued record is delayed: RetryReleased, RetryModified, or both. By
	// default, requeued records are not delayed.
	RetryOn
	// RetryDelay is the base delay in ms. See RetryBackoff.
	RetryDelay
	// RetryDelayLimit caps the delay, in ms. 0, the default, means no limit.
	RetryDelayLimit
	// If NeedsAdmission is 1, a record is not assigned until an Admit command covers it. This and the following
	// settings need balsa.version 7.
	NeedsAdmission
	// If OrderByKey is 1, each record is blocked until the older records with its key have left the queue.
	OrderByKey
	// If Forward is 1, ready records are assigned to the Republisher instead of consumers.
	Forward
	// RetryBackoff selects how the delay grows with each failure: see BackoffLinear. It needs balsa.version 8.
	RetryBackoff
	// Purged is the offset below which readers of the log get no records. It only rises, never beyond the end of the
	// log, and has no effect on deliveries. It needs balsa.version 19.
	Purged
	// If KeepFailed is 1, a consumer that ends with the outcome Modified fails only its oldest delivery, and a record
	// above the DeliveryLimit is assigned to the Republisher even without DeadLetters. This and the following settings
	// need balsa.version 19.
	KeepFailed
	// TTL is the time to live, in ms, of the records that are stored from now on. A negative value, the default, means
	// none. The ledger only records it for the leader: see TTLs.
	TTL
	// BacklogTTL gives its value to all records, including future ones, unless the ledger has had a TTL before. It is
	// for a ledger that is older than the setting TTL.
	BacklogTTL
	// If Paused is 1, no record is assigned to a consumer. This and the following setting need balsa.version 23.
	Paused
	// Standby makes the ledger follow another cluster, or ends that: see StandbyOn.
	Standby
	// DedupSize is how many IDs the ledger remembers. It discards a record whose Admission repeats one of them. The
	// default is 0. This and the following settings need balsa.version 24.
	DedupSize
	// DedupWindow is the time in ms for which an ID counts after its record has arrived. With 0, the default, it counts
	// until that record is settled.
	DedupWindow
	// Independent is 1 once a partition that was added to its queue need not consult the older ones. The ledger only
	// records it for the leader.
	Independent
	// Replay makes all records from the given offset on ready, as if they had never been admitted. All sessions end.
	// Unlike with Start, the unsettled records below that offset stay.
	Replay

	// SettingsEnd is one above the last setting.
	SettingsEnd
)

// Values of the Standby setting.
const (
	StandbyOff = 0 // the ledger has the last state of its source
	StandbyOn  = 1 // all sessions end, and the records change only with the frames of Image.ChangeTo
	// StandbyFailedOver is StandbyOff after the loss of the source. All records count as redelivered, and those that
	// are not admitted yet need admission.
	StandbyFailedOver = 2
)

// Values of the RetryOn setting, which can be combined.
const (
	RetryReleased = 1
	RetryModified = 2
)

// Values of the RetryBackoff setting.
const (
	BackoffLinear      = 0 // RetryDelay times the number of failures
	BackoffExponential = 1 // RetryDelay, doubled with each failure after the first
	BackoffRocketMQ    = 2 // RocketMQ's table, from 10 s to 2 h; RetryDelay is ignored
)

// Values of the Closed setting. CloseUnused and CloseEmpty can be combined. If a condition is not met, the ledger stays
// open.
const (
	CloseAlways = 1
	CloseUnused = 2 // close only if the ledger has no consumer
	CloseEmpty  = 4 // close only if the ledger has no ready, delayed or dead records
	// CloseBits is the number of bits that the conditions use. The higher bits identify the process that closes the
	// ledger; see Ledger.ClosedBy.
	CloseBits = 3
)

// Session identifies one session between a gateway and a ledger. A broker's later sessions have higher numbers.
type Session struct {
	Broker int32
	Number uint64
}

// Consumer identifies a consumer. The gateway assigns IDs from 1 on, and never reuses one within a session.
type Consumer struct {
	Session
	ID uint64
}

// Republisher is the built-in consumer that receives all dead records. The leader publishes each of these records as a
// dead-lettered message, and settles the record when that message is confirmed. The Republisher is always attached, and
// has no prefetch limit.
var Republisher = Consumer{}

// Range is an inclusive range of delivery numbers or offsets.
type Range struct{ First, Last uint64 }

// Command is one change to a ledger. The comment of each field names the kinds that use it.
type Command struct {
	Kind    Kind
	Session Session // the sending session; in a leader's command, the session of the affected consumer
	Seq     uint64  // the sequence number within the session, 1 for Open; 0 for a leader's command
	// Consumer is the consumer's ID, for Attach, Detach and Settle. In Detach, 0 means the whole session. In Settle, 0
	// means the Republisher.
	Consumer uint64

	Prefetch uint32 // Attach: the limit of unacknowledged records
	// Once makes an Attach assign up to Prefetch records now and none later. This implements basic.get and, with a
	// Prefetch of 0, basic.cancel.
	Once      bool
	Exclusive bool  // Attach: the consumer must be the queue's only consumer
	Priority  int32 // Attach: higher priorities are served first; values other than 0 need balsa.version 7
	// Credited makes an Attach without Once set Limit, the highest delivery number that the consumer may be assigned. With
	// Drain, the credit that this frame cannot use is withdrawn. They need balsa.version 14.
	Credited, Drain bool
	Limit           uint64

	// Annotations are added to the records of a Settle that has no Due. They need balsa.version 14.
	Annotations Annotations

	Outcome Outcome // Settle, Detach
	// Due is a time in Unix ms. For Settle, it is the earliest redelivery, or 0 to use the retry settings. For
	// Reschedule, it is the new due time.
	Due    int64
	Reason Reason  // Remove
	Ranges []Range // Settle: delivery numbers. Remove: offsets. At most MaxRanges

	Setting Setting // Set
	Value   int64   // Set

	// First is an offset. For Admit, it is the first record to admit, and must equal Ledger.Next. For commands on a
	// delayed record, it identifies that record.
	First    int64
	Admitted []Admission // Admit: at most MaxRanges
	Until    int64       // commands on a delayed record: must equal the record's current due time
	Discard  bool        // EndDelay: settle the record instead of making it ready
	// Copy is the offset of the copy, for Relocate. It must equal Ledger.Next. If the original no longer exists, the
	// copy is settled.
	Copy int64
}

// Admission is the leader's decision on one or more consecutive records.
type Admission struct {
	N        uint32 // number of records
	Discard  bool   // settle the records, and ignore the fields below
	Priority uint8  // higher priorities are delivered first
	Due      int64  // the earliest delivery in Unix ms; 0: immediately
	Key      uint64 // the hash of the ordering key, for OrderByKey; 0: no key
	ID       ID     // see the setting DedupSize
	At       int64  // with an ID: the time of the record's arrival in Unix ms
}

const (
	version = 1

	// MaxFrame is the size at which AppendFrame stops adding commands.
	MaxFrame = 1 << 20
	// MaxRanges limits the ranges of a command, so that it fits into a frame.
	MaxRanges = 10_000
)

// ErrCorrupt is returned for data that is invalid or was written by a newer version. Nothing may be applied after it
// (rule Q5).
var ErrCorrupt = errors.New("ledger: invalid or unsupported data")

// A frame is the payload of one log entry. Numbers are varints; those marked with ± are signed.
//
//	frame:       version (1 byte), the leader's time in ms, items
//	session:     1, broker ±, number, seq. The following commands are numbered seq, seq+1, ..., or all 0 if seq is 0
//	open:        2
//	attach:      3, consumer, prefetch, flags (1 byte: 1 once, 2 exclusive, 4 a priority ± follows, 8 a limit
//	             follows, 16 drain)
//	detach:      4, consumer, outcome (1 byte)
//	remove:      5, reason (1 byte), ranges
//	set:         6, setting (1 byte), value ±
//	admit:       7, first, count; for each: 16 * n + (1 discard, 2 priority, 4 due, 8 key), then the flagged
//	             fields: priority (1 byte), due ±, key (8 bytes)
//	end delay:   8 + (1 if it is discarded), offset, until ±
//	reschedule:  10, offset, until ±, due
//	dead-letter: 11, offset, until ±
//	relocate:    12, offset, until ±, the copy's offset
//	admit:       13, as with 7, but with 32 * n, and the flag 16 for: ID (16 bytes), the time of arrival
//	settle:      16 + outcome, consumer, ranges
//	settle:      32 + outcome, consumer, due ±, ranges
//	settle:      48 + outcome, consumer, n - 1. It settles the n numbers after the consumer's last settled one
//	settle:      64 + outcome, consumer, annotations, ranges
//	ranges:      for each: first - (last of the previous range, or 0) ±, 2 * (last - first) + (1 if more follow)
const (
	itemSession    = 1
	itemOpen       = 2
	itemAttach     = 3
	itemDetach     = 4
	itemRemove     = 5
	itemSet        = 6
	itemAdmit      = 7
	itemEndDelay   = 8
	itemDiscard    = 9
	itemReschedule = 10
	itemDeadLetter = 11
	itemRelocate   = 12
	itemAdmitIDs   = 13
	itemSettle     = 16
	itemDelayed    = 32
	itemNext       = 48
	itemAnnotated  = 64

	flagOnce      = 1
	flagExclusive = 2
	flagPriority  = 4
	flagCredited  = 8
	flagDrain     = 16

	admitDiscard  = 1
	admitPriority = 2
	admitDue      = 4
	admitKey      = 8
	admitID       = 16
)

// AppendFrame appends a frame for Apply to dst. The argument `time` is the leader's clock in Unix ms. AppendFrame
// encodes commands until the frame is full, but always at least one, and returns how many it encoded. A frame without
// commands only advances the time, which releases delayed records.
//
// A Settle for a consumer's next deliveries in order takes only three bytes, because it is encoded relative to this
// ledger's state. The frame is also valid for every later state.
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

// AppendCommands encodes commands for a gateway to send to the leader, which decodes them with ReadCommands.
func AppendCommands(dst []byte, commands []Command) []byte {
	var e encoder
	for i := range commands {
		dst = e.append(dst, &commands[i])
	}
	return dst
}

// ReadCommands decodes the output of AppendCommands. It rejects unknown and leader-only commands, so that they are
// never logged.
func ReadCommands(b []byte) ([]Command, error) {
	d := decoder{r: binfields.Reader{Rest: b}}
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

// encoder encodes commands. It tracks the current session and sequence number, so that consecutive commands of a
// session need not repeat them.
type encoder struct {
	session Session
	seq     uint64
	ledger  *Ledger // nil in AppendCommands
}

// follows reports whether c can use the short encoding of Settle. There are two conditions: c settles one range that
// begins directly after the consumer's lastSettled, and lastSettled will not change before c is applied.
//
// A ledger accepts a session's commands once and in order (rule Q1). The second condition therefore holds if this frame
// contains all earlier unapplied commands of the session, and none of them is a Settle for this consumer.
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
	return c.Due == 0 && len(c.Annotations) == 0 && len(c.Ranges) == 1 && c.Ranges[0].First == found.lastSettled+1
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
		b = append(b, flag(c.Once, flagOnce)|flag(c.Exclusive, flagExclusive)|flag(c.Priority != 0, flagPriority)|
			flag(c.Credited, flagCredited)|flag(c.Drain, flagDrain))
		if c.Priority != 0 {
			b = binary.AppendVarint(b, int64(c.Priority))
		}
		if c.Credited {
			b = binary.AppendUvarint(b, c.Limit)
		}
		return b
	case Detach:
		b = binary.AppendUvarint(append(b, itemDetach), c.Consumer)
		return append(b, byte(c.Outcome))
	case Settle:
		if follows {
			b = binary.AppendUvarint(append(b, itemNext+byte(c.Outcome)), c.Consumer)
			return binary.AppendUvarint(b, c.Ranges[0].Last-c.Ranges[0].First)
		}
		if len(c.Annotations) > 0 {
			b = binary.AppendUvarint(append(b, itemAnnotated+byte(c.Outcome)), c.Consumer)
			b = appendAnnotations(b, c.Annotations)
		} else if c.Due == 0 {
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
		return appendAdmit(b, c.First, c.Admitted)
	case EndDelay:
		b = binary.AppendUvarint(append(b, itemEndDelay+flag(c.Discard, 1)), uint64(c.First))
		return binary.AppendVarint(b, c.Until)
	case Reschedule:
		b = binary.AppendUvarint(append(b, itemReschedule), uint64(c.First))
		return binary.AppendUvarint(binary.AppendVarint(b, c.Until), uint64(c.Due))
	case Relocate:
		b = binary.AppendUvarint(append(b, itemRelocate), uint64(c.First))
		return binary.AppendUvarint(binary.AppendVarint(b, c.Until), uint64(c.Copy))
	case DeadLetterDelayed:
		b = binary.AppendUvarint(append(b, itemDeadLetter), uint64(c.First))
		return binary.AppendVarint(b, c.Until)
	}
	panic(fmt.Sprintf("ledger: a command of kind %d", c.Kind))
}

// admitShift returns the number of bits that the flags of each admission have in an item.
func admitShift(item byte) byte { return 4 + flag(item == itemAdmitIDs, 1) }

func appendAdmit(b []byte, first int64, list []Admission) []byte {
	if len(list) == 0 || len(list) > MaxRanges {
		panic(fmt.Sprintf("ledger: a command with %d admissions", len(list)))
	}
	item := byte(itemAdmit)
	if slices.ContainsFunc(list, func(a Admission) bool { return a.ID != ID{} }) {
		item = itemAdmitIDs
	}

	b = binary.AppendUvarint(append(b, item), uint64(first))
	b = binary.AppendUvarint(b, uint64(len(list)))
	for _, a := range list {
		flags := flag(a.Discard, admitDiscard) | flag(a.Priority > 0, admitPriority) | flag(a.Due != 0, admitDue) |
			flag(a.Key != 0, admitKey) | flag(a.ID != ID{}, admitID)
		b = binary.AppendUvarint(b, uint64(a.N)<<admitShift(item)|uint64(flags))
		if a.Priority > 0 {
			b = append(b, a.Priority)
		}
		if a.Due != 0 {
			b = binary.AppendVarint(b, a.Due)
		}
		if a.Key != 0 {
			b = binary.BigEndian.AppendUint64(b, a.Key)
		}
		if flags&admitID != 0 {
			b = binary.AppendUvarint(append(b, a.ID[:]...), uint64(max(a.At, 0)))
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
		more := uint64(flag(i < len(ranges)-1, 1))
		b = binary.AppendUvarint(b, (r.Last-r.First)<<1|more)
		before = r.Last
	}
	return b
}
