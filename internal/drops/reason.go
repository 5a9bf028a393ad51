package drops

// Reason says why messages were dropped. A new way to drop a message needs a constant here, and a row in reasons.
type Reason uint8

// The reasons.
const (
	Rejected Reason = iota
	Expired
	MaxLength
	DeliveryLimit
	Filtered
	Purged
	QueueDeleted
	Unroutable
	Refused
	ReplyLost
	DeadLetterRefused
	DeadLetterCycle
	Retention
	Duplicate
	reasonsEnd
)

// Concern says how much attention the drops for a reason need.
type Concern uint8

// The concerns, in rising order.
const (
	Routine  Concern = iota // somebody has asked for the removal of these very messages
	Notable                 // some applications intend it, and for others it is a loss
	Unwanted                // a setting allows it, but the messages have failed to get where they should
)

// reasons describes each Reason. The names appear in JSON, in metrics and in the log, so they never change.
var reasons = [reasonsEnd]struct {
	name    string
	concern Concern
	because string
}{
	Rejected:          {"rejected", Routine, "a consumer rejected them, and there is no dead-letter destination"},
	Expired:           {"expired", Routine, "their TTL ended, and there is no dead-letter exchange"},
	MaxLength:         {"maxlen", Notable, "the queue exceeded its length limit, and has no dead-letter exchange"},
	DeliveryLimit:     {"delivery_limit", Unwanted, "they failed too often, and there is no dead-letter destination"},
	Filtered:          {"filtered", Routine, "they did not match the queue's filter"},
	Purged:            {"purged", Routine, "they were purged or cancelled"},
	QueueDeleted:      {"queue_deleted", Routine, "their queue was deleted"},
	Unroutable:        {"unroutable", Notable, "no binding or queue matched them, and they were not mandatory"},
	Refused:           {"refused", Notable, "they were refused, and their publisher gets no confirms"},
	ReplyLost:         {"reply_lost", Notable, "they were direct replies, and their client was gone or not reading"},
	DeadLetterRefused: {"dead_letter_refused", Unwanted, "their dead-letter target is missing or refused them"},
	DeadLetterCycle:   {"dead_letter_cycle", Unwanted, "dead-lettering would have sent them in a circle"},
	Retention:         {"retention", Routine, "the retention of their topic or stream ended"},
	Duplicate:         {"duplicate", Routine, "the queue had received their IDs before"},
}

// Reasons lists all reasons.
func Reasons() []Reason {
	all := make([]Reason, reasonsEnd)
	for r := range reasonsEnd {
		all[r] = r
	}
	return all
}

func (r Reason) String() string { return reasons[r].name }

// Concern returns how much attention the reason needs.
func (r Reason) Concern() Concern { return reasons[r].concern }

// Because completes the sentence "The messages were dropped because".
func (r Reason) Because() string { return reasons[r].because }
