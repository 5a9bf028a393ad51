package console

import (
	"cmp"
	"fmt"
	"net/url"
	"slices"

	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/humanize"
	"github.com/balsa-broker/balsa/service/queue/message"
	"github.com/balsa-broker/balsa/service/queue/options"
	"github.com/balsa-broker/balsa/service/queue/router"
)

// maxDeadLetterQueues limits the other queues in which one page looks for dead letters.
const maxDeadLetterQueues = 10

// DeadLetterQueue is a queue or a stream that receives the dead letters of another queue. Its list has only those.
type DeadLetterQueue struct {
	DeadLetterList
	// Stream is the topic of a stream, whose messages are not examined. It is empty for a queue.
	Stream string `json:"stream,omitempty"`
	// Problem says why the messages could not be examined.
	Problem string `json:"problem,omitempty"`
}

// addDeadLetterQueues looks for the dead letters of a queue in the queues to which it sends them.
func (v *visit) addDeadLetterQueues(out *DeadLetters, source QueueRow, count int64) {
	// The list of queues omits those that the visitor may not see.
	source.Topic = v.space().Topic(source.Topic)
	expected, possible := deadLetterTopics(v.c.o.Node().Image(), out.VHost, source)
	expected, possible = v.localTopics(expected), v.localTopics(possible)
	topics := slices.Concat(expected, possible)
	const columns = "name,topic,messages_ready,messages_unacknowledged,messages_delayed"
	rows, err := operations.ListQueues[QueueRow](v.ctx, v.adm, columns, topics)
	out.note(err)
	visible := map[string]QueueRow{}
	for _, q := range rows {
		visible[q.Topic] = q
	}

	// A queue that is merely possible is shown only if it has, or may have, some of the dead letters.
	examined := 0
	for i, topic := range topics {
		q, ok := visible[topic]
		isExpected := i < len(expected)
		switch {
		case ok && !isExpected && q.Ready != nil && q.length() == 0:
		case !ok || examined == maxDeadLetterQueues:
			out.Skipped++
		default:
			examined++
			found := v.deadLetterQueue(out, q, count)
			if isExpected || found.Stream != "" || len(found.Letters) > 0 || found.Unexamined > 0 {
				out.Sent = append(out.Sent, found)
			}
		}
	}
}

func (v *visit) deadLetterQueue(of *DeadLetters, q QueueRow, count int64) DeadLetterQueue {
	out := DeadLetterQueue{Queue: q.Name, Letters: []DeadLetter{}}
	if q.Ready == nil {
		out.Stream = q.Topic
		return out
	}
	found, err := v.peek(of.VHost, q.Name, count)
	if err != nil {
		out.Problem = sentence(fmt.Sprintf("its messages cannot be read: %v", err))
	}
	out.DeadLetterList = v.listDeadLetters(of.VHost, q, found, of.Queue)
	return out
}

// deadLetterTopics returns the topics of the other queues and streams that can receive the dead letters of a queue.
// The known routing keys lead to the expected ones. Other keys, or headers, can lead to the possible ones.
func deadLetterTopics(img *meta.Image, vhost string, source QueueRow) (expected, possible []string) {
	seen := map[string]bool{source.Topic: true}
	unseen := func(targets []router.Target) (topics []string) {
		for _, t := range targets {
			if !seen[t.Topic.Name] {
				seen[t.Topic.Name] = true
				topics = append(topics, t.Topic.Name)
			}
		}
		slices.Sort(topics)
		return topics
	}

	// The queue's own %DLQ% queue keeps its messages even after a policy has set a dead-letter exchange.
	expected = unseen(route(img, vhost, "", options.DerivedName(options.DLQPrefix, source.Name)))
	exchange, key, ok := source.deadLetters()
	if !ok {
		return expected, nil
	}

	// Without a dead-letter routing key, a message keeps its own key, which is often the name of the queue.
	routed := route(img, vhost, exchange, cmp.Or(key, source.Name))
	expected = append(expected, unseen(routed)...)
	if key != "" && len(routed) > 0 && routesByKey(img.Exchange(vhost, exchange)) {
		return expected, nil
	}
	return expected, unseen(router.Reachable(img, vhost, exchange, nil))
}

// route returns the possible targets of a message without headers.
func route(img *meta.Image, vhost, exchange, key string) []router.Target {
	noProperties := []byte{0, 0}
	m := &message.Message{Exchange: exchange, RoutingKey: key, Properties: noProperties}
	return router.Possible(img, vhost, m, nil)
}

// isUnroutable reports whether a queue has a dead-letter exchange that routes none of its dead letters.
func isUnroutable(img *meta.Image, vhost string, source QueueRow) bool {
	exchange, key, ok := source.deadLetters()
	switch {
	case !ok:
		return false
	case exchange == "":
		return key != "" && len(route(img, vhost, "", key)) == 0
	case len(router.Reachable(img, vhost, exchange, nil)) == 0:
		return true
	}

	// An alternate exchange, which an argument or a policy names, may route by headers.
	x := img.Exchange(vhost, exchange)
	if key == "" || !routesByKey(x) {
		return false
	}
	mayHaveAlternate := x.Arguments != "" || img.AlternateExchange(meta.QueueName{VHost: vhost, Name: exchange}) != ""
	return !mayHaveAlternate && len(route(img, vhost, exchange, key)) == 0
}

// deadLetterWarning says what happens to the dead letters of a queue if they can reach no queue, or returns "".
func (v *visit) deadLetterWarning(vhost string, source QueueRow) string {
	img := v.c.o.Node().Image()
	if !isUnroutable(img, vhost, source) {
		return ""
	}
	exchange, key, _ := source.deadLetters()
	problem := "The dead-letter exchange " + humanize.Name(exchange) + " routes to no queue"
	switch {
	case exchange == "":
		problem = "The dead-letter queue " + humanize.Name(key) + " does not exist"
	case img.Exchange(vhost, exchange) == nil:
		problem = "The dead-letter exchange " + humanize.Name(exchange) + " does not exist"
	}
	return problem + ". Until that changes, each dead letter " + fateOf(source) + "."
}

// deadLetterUsers says what happens to the queues that dead-letter to an exchange once it is deleted.
func (v *visit) deadLetterUsers(vhost, exchange string) (warnings []string) {
	var all []QueueRow
	const columns = "name,durable,exclusive,arguments,effective_policy_definition"
	query := url.Values{"columns": {columns}, "plain_topics": {"false"}}
	if err := v.listIn(vhost, "queues", query, &all); err != nil {
		return []string{sentence("it is unknown whether a queue dead-letters to this exchange: " + err.Error())}
	}
	all = slices.DeleteFunc(all, func(q QueueRow) bool {
		target, _, ok := q.deadLetters()
		return !ok || target != exchange
	})
	for _, q := range all[:min(len(all), maxProblems)] {
		warnings = append(warnings, fmt.Sprintf("The queue %s dead-letters to this exchange. Without it, each dead "+
			"letter %s.", humanize.Name(q.Name), fateOf(q)))
	}
	if more := len(all) - maxProblems; more > 0 {
		warnings = append(warnings, "The same holds for "+pluralText(more, "other queue")+".")
	}
	return warnings
}

// routesByKey reports whether the routing key alone determines the targets of an exchange.
func routesByKey(x *meta.Exchange) bool {
	if x == nil || (x.Type != "direct" && x.Type != "topic") {
		return false
	}
	for b := range x.Bindings.All() {
		if b.Exchange != "" || b.Arguments != "" {
			return false
		}
	}
	return true
}
