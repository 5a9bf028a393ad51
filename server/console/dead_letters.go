package console

import (
	"cmp"
	"slices"
	"strings"
	"time"

	wire "github.com/balsa-broker/balsa/protocol/amqp"
	"github.com/balsa-broker/balsa/service/queue/options"
)

// DeadLetters lists the dead-lettered messages at the front of a queue, and those that the queue has sent elsewhere.
type DeadLetters struct {
	Partial
	DeadLetterList
	VHost string `json:"vhost"`
	// Target is where this queue dead-letters its own messages, or nil if it drops them.
	Target *DeadLetterTarget `json:"target"`
	Sent   []DeadLetterQueue `json:"sent"`
	// Unroutable is true if Target is known to lead to no queue.
	Unroutable bool `json:"unroutable,omitempty"`
	// Skipped counts the queues that may belong in Sent, but are hidden from the visitor or exceed the limit.
	Skipped int `json:"skipped_queues"`

	fate string
}

// Fate says what happens to a dead letter that reaches no queue. It is the predicate of a sentence.
func (d *DeadLetters) Fate() string { return d.fate }

func fateOf(q QueueRow) string {
	strategy := cmp.Or(q.Arguments["x-dead-letter-strategy"], q.Policy["dead-letter-strategy"])
	switch {
	case q.Arguments["x-forward-exchange"] != nil:
	case strategy == "at-most-once":
		return "is dropped"
	case strategy == "at-least-once", !q.Durable, q.Exclusive, strings.HasPrefix(q.Name, options.DLQPrefix):
		return "stays in this queue while the broker retries"
	}
	return "goes to the queue " + options.DerivedName(options.DLQPrefix, q.Name) + " instead"
}

// DeadLetterList has dead-lettered messages from the front of one queue.
type DeadLetterList struct {
	Queue    string `json:"queue"`
	Examined int    `json:"examined"` // the number of messages read; Letters holds those with an x-death header
	// Unexamined counts the other messages in the queue, including delayed and unacknowledged ones.
	Unexamined int64        `json:"unexamined"`
	Ready      *int64       `json:"ready"` // the number of ready messages in the queue
	Letters    []DeadLetter `json:"dead_letters"`
}

// Receives reports whether the page treats the queue as a dead-letter queue, rather than only as a source.
func (d *DeadLetters) Receives() bool {
	isSource := d.Target != nil || len(d.Sent) > 0
	return !isSource || len(d.Letters) > 0 || strings.HasPrefix(d.Queue, options.DLQPrefix)
}

// Condition returns the SQL condition that selects the dead letters of this queue.
func (d *DeadLetters) Condition() string { return originCondition(d.Queue) }

func originCondition(queue string) string {
	return `"x-last-death-queue" = '` + strings.ReplaceAll(queue, "'", "''") + "'"
}

// DeadLetter is a message with the latest entry of its x-death header.
type DeadLetter struct {
	Offset     int64     `json:"offset"`
	Time       time.Time `json:"time"` // when Origin first dead-lettered the message for this reason
	Reason     string    `json:"reason"`
	Count      int64     `json:"count"`  // how often Origin has dead-lettered the message for this reason
	Origin     string    `json:"origin"` // the queue that dead-lettered the message
	Exchange   string    `json:"exchange"`
	RoutingKey string    `json:"routing_key"` // the routing key with which the message reached Origin
	Body       Content   `json:"body"`
}

// DeadLetterTarget is an exchange, or a queue that is reached through the default exchange.
type DeadLetterTarget struct {
	Exchange string `json:"exchange,omitempty"`
	Queue    string `json:"queue,omitempty"`
}

var deadLetterSorting = sorting[DeadLetter]{
	ascending("offset", func(l DeadLetter) int64 { return l.Offset }),
	descending("time", func(l DeadLetter) int64 { return l.Time.Unix() }),
	ascending("reason", func(l DeadLetter) string { return l.Reason }),
	ascending("origin", func(l DeadLetter) string { return l.Origin }),
	descending("count", func(l DeadLetter) int64 { return l.Count }),
}

var deadLetterReasons = map[string]string{
	"rejected":       "A consumer rejected it.",
	"expired":        "Its time to live ended.",
	"maxlen":         "The queue exceeded its length limit.",
	"delivery_limit": "Its delivery failed too often.",
	"unroutable":     "No queue accepted it when it was forwarded.",
	"unanswered":     "Its sender neither committed it nor rolled it back.",
}

// Explanation returns the reason as a sentence.
func (l DeadLetter) Explanation() string { return deadLetterReasons[l.Reason] }

func readDeadLetters(v *visit) (*DeadLetters, error) {
	out, name := &DeadLetters{VHost: vhostOf(v.query), Sent: []DeadLetterQueue{}}, v.query.Get("queue")
	count, err := number(v.query, "count", 100, 1, 1000)
	if err != nil {
		return nil, err
	}
	found, err := v.peek(out.VHost, name, count)
	if err != nil {
		return nil, err
	}
	q, err := v.queue(out.VHost, name)
	if err != nil {
		return nil, err
	}
	out.DeadLetterList = v.listDeadLetters(out.VHost, q, found, "")
	out.fate = fateOf(q)
	out.Target = q.DeadLetterTarget()
	out.Unroutable = isUnroutable(v.c.o.Node().Image(), out.VHost, q)
	v.addDeadLetterQueues(out, q, count)
	return out, nil
}

// listDeadLetters keeps the peeked messages that the queue origin has dead-lettered, or any queue if origin is empty.
func (v *visit) listDeadLetters(vhost string, q QueueRow, found []peeked, origin string) DeadLetterList {
	out := DeadLetterList{
		Queue: q.Name, Examined: len(found), Unexamined: max(q.length()-int64(len(found)), 0), Ready: q.Ready,
		Letters: []DeadLetter{},
	}
	d := v.queueDecoder(vhost, q.Name)
	for _, m := range found {
		if letter, ok := deadLetterOf(m); ok && (origin == "" || letter.Origin == origin) {
			d.show(&letter.Body, m.payload(), listedBytes)
			out.Letters = append(out.Letters, letter)
		}
	}
	deadLetterSorting.apply(v, out.Letters)
	return out
}

// deadLetterOf parses the x-death header. A publisher can set that header too, so its values may have any type and
// size.
func deadLetterOf(m peeked) (DeadLetter, bool) {
	deaths, _ := m.properties.Headers["x-death"].([]any)
	if len(deaths) == 0 {
		return DeadLetter{}, false
	}
	latest, ok := deaths[0].(wire.Table)
	text := func(value any) string {
		s, _ := value.(string)
		return s[:min(len(s), listedBytes)]
	}
	l := DeadLetter{
		Offset: m.Offset, Reason: text(latest["reason"]), Origin: text(latest["queue"]), Exchange: text(latest["exchange"]),
		Body: contentOf(append([]byte{}, m.Body...), listedBytes),
	}
	l.Count, _ = latest["count"].(int64)
	if at, isTime := latest["time"].(time.Time); isTime {
		l.Time = timeOf(at.UnixMilli())
	}
	if keys, _ := latest["routing-keys"].([]any); len(keys) > 0 {
		l.RoutingKey = text(keys[0])
	}
	return l, ok
}

// DeadLetterTarget returns where the queue sends dead-lettered messages, or nil if it drops them.
func (q QueueRow) DeadLetterTarget() *DeadLetterTarget {
	exchange, key, ok := q.deadLetters()
	has := func(argument string) bool { return q.Arguments[argument] != nil }
	switch {
	case ok && exchange != "":
		return &DeadLetterTarget{Exchange: exchange}
	case ok:
		return &DeadLetterTarget{Queue: cmp.Or(key, q.Name)}
	case slices.ContainsFunc([]string{"x-retries", "x-forward-exchange"}, has):
		return &DeadLetterTarget{Queue: options.DerivedName(options.DLQPrefix, q.Name)}
	}
	return nil
}
