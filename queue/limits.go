package queue

import (
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/filter"
	"github.com/balsa-broker/balsa/queue/ledger"
	"github.com/balsa-broker/balsa/queue/router"
)

// limits are what the arguments and the policy of a queue say of its messages.
type limits struct {
	ledger  [ledger.SettingsEnd]int64 // by ledger.Setting; those in ledgerSettings count
	ttl     int64                     // ms; -1: messages have no time to live but their own
	expires int64                     // ms; -1: a queue that nobody uses stays

	quorum bool // the queue was declared as a quorum queue

	refuses    bool  // a full queue refuses new messages: overflow=reject-publish. Otherwise it drops the oldest
	refusedDie bool  // and makes dead letters of them: overflow=reject-publish-dlx
	maxLength  int64 // of a queue that refuses; -1: none. For one that drops, this is a setting of the ledger
	maxBytes   int64 // of the bodies of the ready messages; -1: none

	letters bool // there is a dead-letter exchange
	exact   bool // a dead letter is tried until its targets take it: dead-letter-strategy=at-least-once

	delayed     bool  // Kafka clients may write delayed messages, so each message is looked at. Of others the gateways know
	maxPriority int64 // higher priorities count as this one; -1: messages have none

	maxDelayed int64 // further delayed messages are refused

	filter     *filter.Filter // nil: the queue takes all messages
	forwarding *forwarding    // nil: consumers get the messages
	checking   *checking      // nil: they are no half messages

	ownLetters bool // the dead letters go to a queue that the broker declares
	exchange   string
	key        *string // x-dead-letter-routing-key; nil: there is none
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

// least returns the lower one of the queue's own number and its policy's; -1 if it has none. Negative numbers are none.
func (a arguments) least(name string) int64 {
	least := int64(-1)
	for _, v := range []any{a.own["x-"+name], a.policy[name]} {
		if n, ok := v.(int64); ok && n >= 0 && (least < 0 || n < least) {
			least = n
		}
	}
	return least
}

func (a arguments) limits() *limits {
	l := &limits{ttl: a.least("message-ttl"), expires: a.least("expires"), exact: a.is("dead-letter-strategy", "at-least-once")}
	if exchange := a.text("dead-letter-exchange"); exchange != nil {
		l.letters, l.exchange, l.key = true, *exchange, a.text("dead-letter-routing-key")
		l.ledger[ledger.DeadLetters] = 1
	}
	l.ledger[ledger.DeliveryLimit] = a.least("delivery-limit")
	l.quorum = a.is("queue-type", "quorum")
	if a.own["x-delivery-limit"] == nil && a.policy["delivery-limit"] == nil && l.quorum {
		l.ledger[ledger.DeliveryLimit] = quorumDeliveryLimit
	}
	l.refusedDie = a.is("overflow", "reject-publish-dlx")
	l.refuses = l.refusedDie || a.is("overflow", "reject-publish")
	l.maxLength, l.maxBytes = a.least("max-length"), a.least("max-length-bytes")
	l.ledger[ledger.MaxLength] = l.maxLength
	if l.refuses {
		l.ledger[ledger.MaxLength] = -1
	}
	switch of := a.text("delayed-retry-type"); {
	case of == nil:
	case *of == "all":
		l.ledger[ledger.RetryOn] = ledger.RetryReleased | ledger.RetryModified
	case *of == "returned":
		l.ledger[ledger.RetryOn] = ledger.RetryReleased
	case *of == "failed":
		l.ledger[ledger.RetryOn] = ledger.RetryModified
	}
	l.ledger[ledger.RetryDelay] = max(a.least("delayed-retry-min"), 0)
	l.ledger[ledger.RetryDelayLimit] = max(a.least("delayed-retry-max"), 0)
	l.maxPriority = a.least("max-priority")
	l.delayed = a.own["x-delayed"] == true
	byKey := a.own["x-order-by-key"] == true
	l.ledger[ledger.OrderByKey] = number(byKey)
	l.maxDelayed = a.number("max-delayed", defaultMaxDelayed)
	l.filter, _ = router.CompileFilter(a.own) // the declaration was checked
	a.retries(l)
	a.forwarding(l)
	l.ledger[ledger.NeedsAdmission] = number(l.maxPriority > 0 || l.delayed || byKey || l.filter != nil)
	l.ledger[ledger.SingleActive] = number(a.own["x-single-active-consumer"] == true)
	l.asKept()
	return l
}

// number is least, with a value for a queue that has none.
func (a arguments) number(name string, otherwise int64) int64 {
	if n := a.least(name); n >= 0 {
		return n
	}
	return otherwise
}

// retries reads x-retries. Its delays are RocketMQ's, unless the queue names the first one: then they double.
func (a arguments) retries(l *limits) {
	retries, ok := a.own["x-retries"].(int64)
	if !ok {
		return
	}
	l.ledger[ledger.DeliveryLimit] = retries
	if a.own["x-delayed-retry-type"] == nil {
		l.ledger[ledger.RetryOn] = ledger.RetryModified
	}
	l.ledger[ledger.RetryDelayLimit] = a.number("delayed-retry-max", longestRetry.Milliseconds())
	l.ledger[ledger.RetryBackoff] = ledger.BackoffRocketMQ
	if a.least("delayed-retry-min") >= 0 {
		l.ledger[ledger.RetryBackoff] = ledger.BackoffExponential
	}
	a.keepLetters(l)
}

// forwarding reads the arguments of a queue that passes its messages on. The defaults for half messages are RocketMQ's.
func (a arguments) forwarding(l *limits) {
	exchange, ok := a.own[meta.ForwardExchange].(string)
	if !ok {
		return
	}
	l.forwarding = &forwarding{exchange, a.text("forward-routing-key")}
	l.delayed, l.exact, l.ledger[ledger.Forward] = true, true, 1
	a.keepLetters(l)
	if queue, ok := a.own[meta.HalfCheck].(string); ok {
		l.checking = &checking{
			queue: queue, limit: a.number("half-check-limit", 15),
			after:    time.Duration(a.number("half-check-after", 6_000)) * time.Millisecond,
			interval: time.Duration(a.number("half-check-interval", 30_000)) * time.Millisecond,
		}
	}
}

// keepLetters gives a queue without a dead-letter exchange a dead-letter queue of its own.
func (a arguments) keepLetters(l *limits) {
	if !l.letters {
		*l = *l.withOwnLetters(a.queue)
	}
}

// withOwnLetters returns the limits of a queue whose dead letters go to a queue that the broker declares.
func (l *limits) withOwnLetters(queue string) *limits {
	own := *l
	own.letters, own.exact, own.ownLetters, own.exchange, own.key = true, true, true, "", new(ownName(deadPrefix, queue))
	own.ledger[ledger.DeadLetters] = 1
	return &own
}

// returnedLimit is the setting ReturnedLimit of a screened ledger. It leaves room for other messages beside the delayed ones. A half queue
// always needs room for decisions.
func (l *limits) returnedLimit() int64 {
	if l.checking != nil {
		return ledger.MaxLimit
	}
	return max(l.maxDelayed+l.maxDelayed/10, ledger.DefaultLimit)
}

func number(b bool) int64 {
	if b {
		return 1
	}
	return 0
}

// asKept turns the settings into what a ledger makes of them, so that they can be compared.
func (l *limits) asKept() {
	book := ledger.New()
	frame, _ := book.AppendFrame(nil, 0, l.changes(book))
	if _, err := book.Apply(frame); err != nil {
		panic(err) // of a command that was just made
	}
	for _, s := range ledgerSettings {
		l.ledger[s] = book.Setting(s)
	}
}

// limitsOf returns the limits of a queue, or nil if there is no such queue.
func limitsOf(img *meta.Image, key meta.PartitionKey) *limits {
	t := img.TopicsByID[key.Topic]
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
	return a.limits()
}

// limits returns the limits of the queue. It returns nil if the queue is being deleted, or if l is nil.
func (l *lead) limits() *limits {
	if l == nil {
		return nil
	}
	if known := l.tending.limits.Load(); known != nil {
		return known
	}
	return limitsOf(l.s.node.Image(), l.key) // this leadership has just begun
}

// changes returns the commands that give a ledger the settings of l. A ledger that is screened stays so.
func (l *limits) changes(book *ledger.Ledger) (commands []ledger.Command) {
	wanted := l.ledger
	wanted[ledger.NeedsAdmission] = max(wanted[ledger.NeedsAdmission], book.Setting(ledger.NeedsAdmission))
	wanted[ledger.PendingLimit] = ledger.DefaultLimit
	if wanted[ledger.NeedsAdmission] != 0 {
		wanted[ledger.MaxLength] = -1 // see shorten
		wanted[ledger.PendingLimit] = l.returnedLimit()
	}
	for _, s := range ledgerSettings {
		if book.Setting(s) != wanted[s] {
			commands = append(commands, ledger.Command{Kind: ledger.Set, Setting: s, Value: wanted[s]})
		}
	}
	return commands
}
