// Package options parses the x- arguments of queues and consumers, together with policies, into typed values. The rest
// of the engine uses these values and does not interpret arguments.
package options

import (
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/filter"
	"github.com/balsa-broker/balsa/queue/ledger"
	"github.com/balsa-broker/balsa/queue/router"
)

// Queue are what the arguments and the policy of a queue say of its messages.
type Queue struct {
	Ledger  [ledger.SettingsEnd]int64 // by ledger.Setting; those in ledgerSettings count
	TTL     int64                     // ms; -1: messages have no time to live but their own
	Expires int64                     // ms; -1: a queue that nobody uses stays

	Quorum bool // the queue was declared as a quorum queue

	RejectPublish      bool  // a full queue refuses new messages: overflow=reject-publish. Otherwise it drops the oldest
	DeadLetterRejected bool  // and makes dead letters of them: overflow=reject-publish-dlx
	MaxLength          int64 // of a queue that refuses; -1: none. For one that drops, this is a setting of the ledger
	MaxBytes           int64 // of the bodies of the ready messages; -1: none

	DeadLetters bool // there is a dead-letter exchange
	AtLeastOnce bool // a dead letter is tried until its targets take it: dead-letter-strategy=at-least-once

	Delayed     bool  // Kafka clients may write delayed messages, so each message is looked at. Of others the gateways know
	MaxPriority int64 // higher priorities count as this one; -1: messages have none

	MaxDelayed int64 // further delayed messages are refused

	Filter     *filter.Filter // nil: the queue takes all messages
	Forwarding *Forwarding    // nil: consumers get the messages
	HalfCheck  *HalfCheck     // nil: they are no half messages

	OwnDLQ             bool // the dead letters go to a queue that the broker declares
	DeadLetterExchange string
	DeadLetterKey      *string // x-dead-letter-routing-key; nil: there is none
}

// ledgerSettings are those that follow from a queue's arguments.
var ledgerSettings = []ledger.Setting{
	ledger.DeliveryLimit, ledger.DeadLetters, ledger.MaxLength, ledger.RetryOn, ledger.RetryDelay, ledger.RetryDelayLimit,
	ledger.SingleActive, ledger.NeedsAdmission, ledger.OrderByKey, ledger.Forward, ledger.RetryBackoff, ledger.PendingLimit,
}

// quorumDeliveryLimit is that of a queue that was declared as a quorum queue without a limit. RabbitMQ's other queues have none.
const quorumDeliveryLimit = 20

const (
	// defaultMaxDelayed is x-max-delayed of a queue that names none.
	defaultMaxDelayed = 1_000_000
	// longestRetry is x-delayed-retry-max of a queue with x-retries that names none. It is the end of RocketMQ's table.
	longestRetry = 2 * time.Hour
)

// arguments are those of a queue, with the names of its policy's keys.
type arguments struct {
	queue       string
	own, policy map[string]any
}

// text returns a text. The queue's own argument counts before the policy's.
func (a arguments) text(name string) *string {
	for _, v := range []any{a.own["x-"+name], a.policy[name]} {
		if s, ok := v.(string); ok {
			return &s
		}
	}
	return nil
}

func (a arguments) is(name, value string) bool {
	s := a.text(name)
	return s != nil && *s == value
}

// lowest returns the lower one of the queue's own number and its policy's; -1 if it has none. Negative numbers are none.
func (a arguments) lowest(name string) int64 {
	least := int64(-1)
	for _, v := range []any{a.own["x-"+name], a.policy[name]} {
		if n, ok := v.(int64); ok && n >= 0 && (least < 0 || n < least) {
			least = n
		}
	}
	return least
}

func (a arguments) parse() *Queue {
	l := &Queue{TTL: a.lowest("message-ttl"), Expires: a.lowest("expires"), AtLeastOnce: a.is("dead-letter-strategy", "at-least-once")}
	if exchange := a.text("dead-letter-exchange"); exchange != nil {
		l.DeadLetters, l.DeadLetterExchange, l.DeadLetterKey = true, *exchange, a.text("dead-letter-routing-key")
		l.Ledger[ledger.DeadLetters] = 1
	}
	l.Ledger[ledger.DeliveryLimit] = a.lowest("delivery-limit")
	l.Quorum = a.is("queue-type", "quorum")
	if a.own["x-delivery-limit"] == nil && a.policy["delivery-limit"] == nil && l.Quorum {
		l.Ledger[ledger.DeliveryLimit] = quorumDeliveryLimit
	}
	l.DeadLetterRejected = a.is("overflow", "reject-publish-dlx")
	l.RejectPublish = l.DeadLetterRejected || a.is("overflow", "reject-publish")
	l.MaxLength, l.MaxBytes = a.lowest("max-length"), a.lowest("max-length-bytes")
	l.Ledger[ledger.MaxLength] = l.MaxLength
	if l.RejectPublish {
		l.Ledger[ledger.MaxLength] = -1
	}
	switch of := a.text("delayed-retry-type"); {
	case of == nil:
	case *of == "all":
		l.Ledger[ledger.RetryOn] = ledger.RetryReleased | ledger.RetryModified
	case *of == "returned":
		l.Ledger[ledger.RetryOn] = ledger.RetryReleased
	case *of == "failed":
		l.Ledger[ledger.RetryOn] = ledger.RetryModified
	}
	l.Ledger[ledger.RetryDelay] = max(a.lowest("delayed-retry-min"), 0)
	l.Ledger[ledger.RetryDelayLimit] = max(a.lowest("delayed-retry-max"), 0)
	l.MaxPriority = a.lowest("max-priority")
	flags := FlagsOf(a.own)
	l.Delayed = flags.Delayed
	l.Ledger[ledger.OrderByKey] = boolSetting(flags.OrderByKey)
	l.MaxDelayed = a.number("max-delayed", defaultMaxDelayed)
	l.Filter, _ = router.CompileFilter(a.own) // the declaration was checked
	a.retries(l)
	a.forwarding(l)
	l.Ledger[ledger.NeedsAdmission] = boolSetting(l.MaxPriority > 0 || l.Delayed || flags.OrderByKey || l.Filter != nil)
	l.Ledger[ledger.SingleActive] = boolSetting(flags.SingleActive)
	l.normalize()
	return l
}

// number is least, with a value for a queue that has none.
func (a arguments) number(name string, otherwise int64) int64 {
	if n := a.lowest(name); n >= 0 {
		return n
	}
	return otherwise
}

// retries reads x-retries. Its delays are RocketMQ's, unless the queue names the first one: then they double.
func (a arguments) retries(l *Queue) {
	retries, ok := a.own["x-retries"].(int64)
	if !ok {
		return
	}
	l.Ledger[ledger.DeliveryLimit] = retries
	if a.own["x-delayed-retry-type"] == nil {
		l.Ledger[ledger.RetryOn] = ledger.RetryModified
	}
	l.Ledger[ledger.RetryDelayLimit] = a.number("delayed-retry-max", longestRetry.Milliseconds())
	l.Ledger[ledger.RetryBackoff] = ledger.BackoffRocketMQ
	if a.lowest("delayed-retry-min") >= 0 {
		l.Ledger[ledger.RetryBackoff] = ledger.BackoffExponential
	}
	a.ensureDLQ(l)
}

// forwarding reads the arguments of a queue that passes its messages on. The defaults for half messages are RocketMQ's.
func (a arguments) forwarding(l *Queue) {
	exchange, ok := a.own[meta.ForwardExchange].(string)
	if !ok {
		return
	}
	l.Forwarding = &Forwarding{exchange, a.text("forward-routing-key")}
	l.Delayed, l.AtLeastOnce, l.Ledger[ledger.Forward] = true, true, 1
	a.ensureDLQ(l)
	if queue, ok := a.own[meta.HalfCheck].(string); ok {
		l.HalfCheck = &HalfCheck{
			Queue: queue, Limit: a.number("half-check-limit", 15),
			After:    time.Duration(a.number("half-check-after", 6_000)) * time.Millisecond,
			Interval: time.Duration(a.number("half-check-interval", 30_000)) * time.Millisecond,
		}
	}
}

// ensureDLQ gives a queue without a dead-letter exchange a dead-letter queue of its own.
func (a arguments) ensureDLQ(l *Queue) {
	if !l.DeadLetters {
		*l = *l.WithOwnDLQ(a.queue)
	}
}

// WithOwnDLQ returns the limits of a queue whose dead letters go to a queue that the broker declares.
func (l *Queue) WithOwnDLQ(queue string) *Queue {
	own := *l
	own.DeadLetters, own.AtLeastOnce, own.OwnDLQ, own.DeadLetterExchange, own.DeadLetterKey = true, true, true, "", new(DerivedName(DLQPrefix, queue))
	own.Ledger[ledger.DeadLetters] = 1
	return &own
}

// PendingLimit is the setting ReturnedLimit of a screened ledger. It leaves room for other messages beside the delayed ones. A half queue
// always needs room for decisions.
func (l *Queue) PendingLimit() int64 {
	if l.HalfCheck != nil {
		return ledger.MaxLimit
	}
	return max(l.MaxDelayed+l.MaxDelayed/10, ledger.DefaultLimit)
}

func boolSetting(b bool) int64 {
	if b {
		return 1
	}
	return 0
}

// normalize turns the settings into what a ledger makes of them, so that they can be compared.
func (l *Queue) normalize() {
	state := ledger.New()
	frame, _ := state.AppendFrame(nil, 0, l.Changes(state))
	if _, err := state.Apply(frame); err != nil {
		panic(err) // of a command that was just made
	}
	for _, s := range ledgerSettings {
		l.Ledger[s] = state.Setting(s)
	}
}

// ForQueue returns the limits of a queue, or nil if there is no such queue.
func ForQueue(img *meta.Image, id meta.TopicID) *Queue {
	t := img.TopicsByID[id]
	if t == nil {
		return nil
	}
	var a arguments
	if t.Queue != nil {
		a.queue, a.own = t.Queue.Name, t.Queue.Arguments
		_, a.policy = img.PolicyOf(t)
	}
	if t.Queue.Forwards() {
		a.policy = meta.ForwardingPolicy(a.policy)
	}
	return a.parse()
}

// Changes returns the commands that give a ledger the settings of l. A ledger that is screened stays so.
func (l *Queue) Changes(state *ledger.Ledger) (commands []ledger.Command) {
	wanted := l.Ledger
	wanted[ledger.NeedsAdmission] = max(wanted[ledger.NeedsAdmission], state.Setting(ledger.NeedsAdmission))
	wanted[ledger.PendingLimit] = ledger.DefaultLimit
	if wanted[ledger.NeedsAdmission] != 0 {
		wanted[ledger.MaxLength] = -1 // see shorten
		wanted[ledger.PendingLimit] = l.PendingLimit()
	}
	for _, s := range ledgerSettings {
		if state.Setting(s) != wanted[s] {
			commands = append(commands, ledger.Command{Kind: ledger.Set, Setting: s, Value: wanted[s]})
		}
	}
	return commands
}

// Forwarding says where a queue passes its messages on to.
type Forwarding struct {
	Exchange string
	Key      *string // nil: each message keeps its routing key
}

// HalfCheck says when and where the sender of a half message is asked.
type HalfCheck struct {
	Queue           string
	After, Interval time.Duration
	Limit           int64 // of questions
}

// ExactLimit reports whether the queue refuses exactly the messages that would exceed its limits. As in RabbitMQ, a classic queue does,
// and a quorum queue may accept a few more.
func (l *Queue) ExactLimit() bool {
	return l != nil && l.RejectPublish && !l.Quorum && (l.MaxLength >= 0 || l.MaxBytes >= 0)
}

// Excess returns how many of the counted messages a screened ledger has to drop.
func (l *Queue) Excess(counted int64) int64 {
	if l.MaxLength < 0 || l.RejectPublish {
		return 0
	}
	return counted - l.MaxLength
}

// NormalPriority is the highest priority that a quorum queue without x-max-priority treats as normal, as in RabbitMQ 4.2.
const NormalPriority = 4

// TwoPriorities reports whether the queue delivers messages above normalPriority first. It is screened from the first such message on.
// Below TrustLevel it does not, because the next leader may be an older broker that ignores these priorities.
func (l *Queue) TwoPriorities(img *meta.Image) bool {
	return l != nil && l.Quorum && l.MaxPriority < 0 && l.Forwarding == nil && img.Feature(meta.FeatureBalsa) >= meta.TrustLevel
}

// DeliveryLimit returns how often a queue redelivers a message that has failed, by its arguments, its policy and its
// type. The result is negative if there is no limit.
func DeliveryLimit(img *meta.Image, t *meta.Topic) int64 {
	l := ForQueue(img, t.ID)
	if l == nil {
		return -1
	}
	return l.Ledger[ledger.DeliveryLimit]
}

// ReadsDelays reports whether a queue reads the delay of every message, including x-delay and the headers of Kafka clients.
func ReadsDelays(t *meta.Topic) bool {
	return t.Queue != nil && (FlagsOf(t.Queue.Arguments).Delayed || t.Queue.Forwards())
}

// Flags are the switches that only a queue's declaration can set. They are cheap to read, unlike ForQueue.
type Flags struct {
	Retries      bool // x-retries
	Delayed      bool // x-delayed
	OrderByKey   bool // x-order-by-key
	SingleActive bool // x-single-active-consumer
}

// FlagsOf reads the flags from the stored arguments of a queue.
func FlagsOf(arguments map[string]any) Flags {
	return Flags{
		Retries: arguments["x-retries"] != nil, Delayed: arguments["x-delayed"] == true,
		OrderByKey: arguments["x-order-by-key"] == true, SingleActive: arguments["x-single-active-consumer"] == true,
	}
}
