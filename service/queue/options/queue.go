// Package options parses the x- arguments of queues and consumers, together with policies, into typed values. The rest
// of the engine uses these values and does not interpret arguments.
package options

import (
	"math"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/boolean"
	"github.com/balsa-broker/balsa/internal/filter"
	"github.com/balsa-broker/balsa/service/queue/ledger"
	"github.com/balsa-broker/balsa/service/queue/message"
	"github.com/balsa-broker/balsa/service/queue/router"
)

// Queue holds the effective options of a queue, from its arguments and its policy. It is immutable.
type Queue struct {
	Ledger  [ledger.SettingsEnd]int64 // the wanted ledger settings; only those in ledgerSettings are used
	TTL     int64                     // x-message-ttl in ms, or -1
	Expires int64                     // x-expires in ms, or -1

	// If LogsTTL is set, a message has the lower of OwnTTL and the PolicyTTL at its arrival, which the ledger records.
	// Otherwise the cluster's feature level is too low for that, and TTL applies to all messages.
	LogsTTL           bool
	OwnTTL, PolicyTTL int64 // in ms, or -1

	DefaultLimit bool // nobody has chosen the delivery limit, so it must not drop a message

	// A restore sets these (see config.RestoreHold), and so does a mirror.
	OnHold      bool  // neither the queue nor its restored messages expire
	Restored    int64 // on hold, the messages that were stored up to this time in Unix ms count as restored
	NoRepublish bool  // messages wait to be dead-lettered or forwarded

	Quorum bool // the queue was declared as a quorum queue

	RejectPublish      bool  // a full queue refuses new messages instead of dropping the oldest
	DeadLetterRejected bool  // refused messages are also dead-lettered (reject-publish-dlx)
	MaxLength          int64 // x-max-length of one partition, or -1
	MaxBytes           int64 // x-max-length-bytes of one partition, or -1; counts the bodies of ready messages

	DeadLetters bool // the queue has a dead-letter exchange
	// Without either strategy, a message that the targets do not accept goes to the queue's own %DLQ% queue.
	AtLeastOnce bool // dead-lettering is retried until the targets have the message
	AtMostOnce  bool // a message that the targets do not accept is dropped

	Delayed     bool  // the leader honours x-delay, even in records from Kafka clients
	MaxPriority int64 // x-max-priority, or -1

	MaxDelayed int64 // x-max-delayed

	Filter     *filter.Filter // nil if the queue accepts all messages
	Forwarding *Forwarding    // nil unless the queue forwards its messages
	HalfCheck  *HalfCheck     // nil unless the queue is a half queue

	OwnDLQ             bool // messages are dead-lettered to a queue that the broker declares
	DeadLetterExchange string
	DeadLetterKey      *string // nil if messages keep their routing keys
}

// ledgerSettings are the ledger settings that a queue's options determine.
var ledgerSettings = []ledger.Setting{
	ledger.DeliveryLimit, ledger.DeadLetters, ledger.MaxLength, ledger.RetryOn, ledger.RetryDelay, ledger.RetryDelayLimit,
	ledger.SingleActive, ledger.NeedsAdmission, ledger.OrderByKey, ledger.Forward, ledger.RetryBackoff, ledger.PendingLimit,
	ledger.KeepFailed, ledger.TTL, ledger.Paused, ledger.DedupSize, ledger.DedupWindow,
}

// quorumDeliveryLimit is the default delivery limit of a quorum queue. As in RabbitMQ, other queues have none.
const quorumDeliveryLimit = 20

const (
	// defaultMaxDelayed is the default of x-max-delayed.
	defaultMaxDelayed = 1_000_000
	// defaultCacheSize is the default of x-cache-size.
	defaultCacheSize = 100_000
	// longestRetry is the default of x-delayed-retry-max in a queue with x-retries. It is RocketMQ's longest retry
	// delay.
	longestRetry = 2 * time.Hour
)

// arguments holds a queue's own arguments and its policy. A policy key is the argument's name without "x-".
type arguments struct {
	queue        string
	own, policy  map[string]any
	operator     map[string]any // the operator policy, whose values the field policy includes
	partitions   int64
	keeps        bool // the cluster has reached meta.KeptLevel
	deduplicates bool
}

// text returns a string option, or nil. The queue's argument overrides the policy.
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

// lowest returns the lower of the queue's and the policy's value, or -1 if neither is set. Negative values are ignored.
func (a arguments) lowest(name string) int64 {
	return Lowest(limitOf(a.own["x-"+name]), limitOf(a.policy[name]))
}

// limitOf returns the value of an argument or a policy's key, or -1 if it is negative or no number.
func limitOf(value any) int64 {
	if n, ok := value.(int64); ok {
		return max(n, -1)
	}
	return -1
}

// Lowest returns the lower of two limits, each of which is -1 if it is not set.
func Lowest(a, b int64) int64 {
	if a < 0 || b < 0 {
		return max(a, b)
	}
	return min(a, b)
}

// lengthLimit returns a length limit for one partition. The limit of an operator policy is divided among the
// partitions, so that a client cannot multiply it. Other limits are not, because the partitions do not fill evenly.
func (a arguments) lengthLimit(name string) int64 {
	bound := limitOf(a.operator[name])
	if bound > 0 && a.partitions > 1 && a.keeps {
		bound = max(bound/a.partitions, 1)
	}
	return Lowest(a.lowest(name), bound)
}

// overflow returns x-overflow. As in RabbitMQ, the policy overrides the argument in a quorum queue.
func (a arguments) overflow(quorum bool) string {
	if policy, ok := a.policy["overflow"].(string); ok && quorum && a.keeps {
		return policy
	}
	if given := a.text("overflow"); given != nil {
		return *given
	}
	return "drop-head"
}

func (a arguments) parse() *Queue {
	l := &Queue{
		TTL: a.lowest("message-ttl"), Expires: a.lowest("expires"),
		LogsTTL: a.keeps, OwnTTL: limitOf(a.own["x-message-ttl"]), PolicyTTL: limitOf(a.policy["message-ttl"]),
		AtLeastOnce: a.is("dead-letter-strategy", "at-least-once"),
		AtMostOnce:  a.is("dead-letter-strategy", "at-most-once"),
	}
	if exchange := a.text("dead-letter-exchange"); exchange != nil {
		l.DeadLetters, l.DeadLetterExchange, l.DeadLetterKey = true, *exchange, a.text("dead-letter-routing-key")
		l.Ledger[ledger.DeadLetters] = 1
	}
	l.Ledger[ledger.DeliveryLimit] = a.lowest("delivery-limit")
	l.Quorum = a.is("queue-type", "quorum")
	if a.own["x-delivery-limit"] == nil && a.policy["delivery-limit"] == nil && l.Quorum {
		l.Ledger[ledger.DeliveryLimit] = quorumDeliveryLimit
		l.DefaultLimit = a.own["x-retries"] == nil
	}
	overflow := a.overflow(l.Quorum)
	l.DeadLetterRejected = overflow == "reject-publish-dlx"
	l.RejectPublish = l.DeadLetterRejected || overflow == "reject-publish"
	l.MaxLength, l.MaxBytes = a.lengthLimit("max-length"), a.lengthLimit("max-length-bytes")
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
	l.Ledger[ledger.OrderByKey] = boolean.Number[int64](flags.OrderByKey)
	l.MaxDelayed = a.number("max-delayed", defaultMaxDelayed)
	l.Filter, _ = router.CompileFilter(a.own) // validated when the queue was declared
	a.retries(l)
	a.forwarding(l)
	if a.deduplicates {
		l.Ledger[ledger.DedupSize] = min(max(a.number("cache-size", defaultCacheSize), 1), meta.MaxCacheSize)
		l.Ledger[ledger.DedupWindow] = a.number("cache-ttl", 0)
	}
	needsAdmission := l.MaxPriority > 0 || l.Delayed || flags.OrderByKey || l.Filter != nil || a.deduplicates
	l.Ledger[ledger.NeedsAdmission] = boolean.Number[int64](needsAdmission)
	l.Ledger[ledger.SingleActive] = boolean.Number[int64](flags.SingleActive)

	// An explicit delivery limit means what it means in RabbitMQ: no message is delivered more often.
	l.Ledger[ledger.KeepFailed] = boolean.Number[int64](a.keeps && (l.DefaultLimit || flags.Retries))
	l.Ledger[ledger.TTL] = -1
	if l.LogsTTL {
		l.Ledger[ledger.TTL] = l.PolicyTTL
	}
	l.normalize()
	return l
}

// number returns the result of a.lowest, or the given default if the option is not set.
func (a arguments) number(name string, otherwise int64) int64 {
	if n := a.lowest(name); n >= 0 {
		return n
	}
	return otherwise
}

// retries reads x-retries. By default, the retry delays are those of RocketMQ. If x-delayed-retry-min is set, it is the
// first delay, and each further delay is twice as long.
func (a arguments) retries(l *Queue) {
	retries, ok := a.own["x-retries"].(int64)
	if !ok {
		return
	}
	l.Ledger[ledger.DeliveryLimit] = Lowest(retries, limitOf(a.policy["delivery-limit"]))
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

// forwarding reads the arguments of a forwarding queue. The defaults for half messages are RocketMQ's.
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

// ensureDLQ gives a queue its own dead-letter queue if it has no dead-letter exchange.
func (a arguments) ensureDLQ(l *Queue) {
	if !l.DeadLetters {
		*l = *l.WithOwnDLQ(a.queue)
	}
}

// WithOwnDLQ returns a copy of the options that dead-letters to the queue's own %DLQ% queue.
func (l *Queue) WithOwnDLQ(queue string) *Queue {
	own := *l
	own.DeadLetters, own.AtLeastOnce, own.OwnDLQ, own.DeadLetterExchange, own.DeadLetterKey = true, true, true, "", new(DerivedName(DLQPrefix, queue))
	own.Ledger[ledger.DeadLetters] = 1
	return &own
}

// MayUseOwnDLQ reports whether the queue can send messages to its own %DLQ% queue.
func (l *Queue) MayUseOwnDLQ() bool {
	return l.OwnDLQ || l.DefaultLimit || (l.DeadLetters && !l.AtLeastOnce && !l.AtMostOnce)
}

// PendingLimit returns the value of ledger.PendingLimit for a queue that needs admission. The value is above
// x-max-delayed, to leave room for messages that are not delayed. A half queue gets the highest possible value, because
// it must always accept commits and rollbacks.
func (l *Queue) PendingLimit() int64 {
	if l.HalfCheck != nil {
		return ledger.MaxLimit
	}
	return max(l.MaxDelayed+l.MaxDelayed/10, ledger.DefaultLimit)
}

// normalize replaces the values in l.Ledger with the values that a ledger would store for them, so that Changes can
// compare them with a ledger's settings.
func (l *Queue) normalize() {
	state := ledger.New()
	frame, _ := state.AppendFrame(nil, 0, l.Changes(state))
	if _, err := state.Apply(frame); err != nil {
		panic(err) // a frame that was just encoded is valid
	}
	for _, s := range ledgerSettings {
		l.Ledger[s] = state.Setting(s)
	}
}

// ForQueue parses the options of a queue. It returns nil if the topic does not exist.
func ForQueue(img *meta.Image, id meta.TopicID) *Queue {
	t := img.TopicByID(id)
	if t == nil {
		return nil
	}
	l := WithoutHold(img, t)
	if kind, restored := config.HoldOf(t.Configs); kind != config.HoldNone {
		l.OnHold, l.Restored, l.NoRepublish = true, restored, kind == config.HoldAll
	}
	if t.Paused() && img.Feature(meta.FeatureBalsa) >= meta.StandbyLevel {
		l.Ledger[ledger.Paused], l.Expires = 1, -1 // its consumers are often stopped meanwhile
	}
	if t.Mirrored() { // the ledger may not be a standby yet, because the queue is empty or its consumers are finishing
		l.OnHold, l.Restored, l.NoRepublish = true, math.MaxInt64, true
		l.Ledger[ledger.Paused] = 1
	}
	if l.NoRepublish && !l.RejectPublish {
		l.MaxLength, l.MaxBytes, l.Ledger[ledger.MaxLength] = -1, -1, -1
	}
	return l
}

// WithoutHold returns the options of a queue that is not on hold, under the policies of img.
func WithoutHold(img *meta.Image, t *meta.Topic) *Queue { return argumentsOf(img, t).parse() }

// MessageTTL returns the field TTL of ForQueue, without the cost of parsing the other options.
func MessageTTL(img *meta.Image, t *meta.Topic) int64 {
	return argumentsOf(img, t).lowest("message-ttl")
}

// DeduplicationID returns the text by which a queue recognizes a duplicate of a message, or "".
func DeduplicationID(img *meta.Image, t *meta.Topic, m *message.Message) string {
	if !img.Deduplicates(t) {
		return ""
	}
	return m.DeduplicationID(argumentsOf(img, t).lowest("cache-ttl") > 0)
}

func argumentsOf(img *meta.Image, t *meta.Topic) (a arguments) {
	if t.Queue != nil {
		a.queue, a.own = t.Queue.Name, t.Queue.Arguments
		_, a.policy = img.PolicyOf(t)
		a.operator = img.OperatorValuesOf(t)
	}
	if t.Queue.Forwards() {
		a.policy, a.operator = meta.ForwardingPolicy(a.policy), nil
	}
	a.partitions = int64(len(t.Partitions))
	a.deduplicates = img.Deduplicates(t)
	a.keeps = img.Feature(meta.FeatureBalsa) >= meta.KeptLevel
	return a
}

// Changes returns the commands that give a ledger the wanted settings. NeedsAdmission is never switched off.
func (l *Queue) Changes(state *ledger.Ledger) (commands []ledger.Command) {
	wanted := l.Ledger
	wanted[ledger.NeedsAdmission] = max(wanted[ledger.NeedsAdmission], state.Setting(ledger.NeedsAdmission))
	wanted[ledger.PendingLimit] = ledger.DefaultLimit
	if wanted[ledger.NeedsAdmission] != 0 {
		wanted[ledger.MaxLength] = -1 // the leader enforces the length limit instead of the ledger
		wanted[ledger.PendingLimit] = l.PendingLimit()
	}
	for _, s := range ledgerSettings {
		unusedIDs := s == ledger.DedupSize && wanted[s] == 0 && state.IDs() > 0 && !state.Standby()
		if state.Setting(s) != wanted[s] || unusedIDs {
			commands = append(commands, ledger.Command{Kind: ledger.Set, Setting: s, Value: wanted[s]})
		}
	}
	return commands
}

// Forwarding is the destination to which a queue forwards its messages.
type Forwarding struct {
	Exchange string
	Key      *string // nil if messages keep their routing keys
}

// HalfCheck says when and through which queue the sender of an undecided half message is asked for its decision.
type HalfCheck struct {
	Queue           string
	After, Interval time.Duration
	Limit           int64 // the maximum number of checks
}

// ExactLimit reports whether the queue refuses exactly the messages that would exceed its limits. As in RabbitMQ, a classic queue does,
// and a quorum queue may accept a few more.
func (l *Queue) ExactLimit() bool {
	return l != nil && l.RejectPublish && !l.Quorum && (l.MaxLength >= 0 || l.MaxBytes >= 0)
}

// Excess returns how many messages the leader must drop to enforce x-max-length, given the number of messages that
// count against the limit.
func (l *Queue) Excess(counted int64) int64 {
	if l.MaxLength < 0 || l.RejectPublish {
		return 0
	}
	return counted - l.MaxLength
}

// NormalPriority is the highest priority that a quorum queue without x-max-priority treats as normal, as in RabbitMQ 4.2.
const NormalPriority = 4

// TwoPriorities reports whether the queue delivers messages above NormalPriority first. Such a queue turns on admission
// when the first of these messages arrives.
func (l *Queue) TwoPriorities() bool {
	return l != nil && l.Quorum && l.MaxPriority < 0 && l.Forwarding == nil
}

// DeliveryLimit returns how many times a queue redelivers a failed message, according to the queue's arguments, policy
// and type. The result is negative if there is no limit.
func DeliveryLimit(img *meta.Image, t *meta.Topic) int64 {
	l := ForQueue(img, t.ID)
	if l == nil {
		return -1
	}
	return l.Ledger[ledger.DeliveryLimit]
}

// ReadsDelays reports whether a queue honours the header x-delay of every message.
func ReadsDelays(t *meta.Topic) bool {
	return t.Queue != nil && (FlagsOf(t.Queue.Arguments).Delayed || t.Queue.Forwards())
}

// Flags are the options that only a queue's declaration can set, not a policy. FlagsOf is much cheaper than ForQueue.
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
