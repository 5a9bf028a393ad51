package meta

import (
	"errors"
	"fmt"
	"maps"
	"slices"
)

// Arguments of a forwarding queue, which has no consumers and republishes its messages.
const (
	ForwardExchange = "x-forward-exchange"
	ForwardKey      = "x-forward-routing-key"
	// HalfCheck makes the queue hold half messages, which wait for the producer's commit or rollback. Its value names
	// the queue or stream that receives the status checks.
	HalfCheck = "x-half-check"
)

// Forwards reports whether the queue republishes each message when it is due or committed.
func (q *Queue) Forwards() bool { return q != nil && q.Arguments[ForwardExchange] != nil }

// Half reports whether the queue holds half messages.
func (q *Queue) Half() bool { return q != nil && q.Arguments[HalfCheck] != nil }

// RefusesClients reports whether only brokers may write to the queue.
func (q *Queue) RefusesClients() bool { return q != nil && q.BrokerOnly }

// checkCombination rejects arguments that conflict with each other, or that require a missing argument. It returns the
// name of the offending argument.
func (q *Queue) checkCombination() (name string, err error) {
	for _, name := range slices.Sorted(maps.Keys(q.Arguments)) {
		switch a := arguments[name]; {
		case a.needs != "" && q.Arguments[a.needs] == nil:
			return name, fmt.Errorf("there is no %s", a.needs)
		case a.excludes != "" && q.Arguments[a.excludes] != nil:
			return name, fmt.Errorf("it cannot be together with %s", a.excludes)
		case q.Forwards() && a.check != nil && !a.forwarding && !a.initial:
			return name, errors.New("a queue that forwards its messages does not have it")
		}
	}
	key, _ := q.Arguments[ForwardKey].(string)
	switch {
	case q.Arguments[ForwardExchange] == "" && !q.BrokerOnly && (key == "" || key == q.Name):
		return ForwardKey, errors.New("with the default exchange it names another queue, or a stream")
	case q.Arguments[HalfCheck] == "" || q.Arguments[HalfCheck] == q.Name:
		return HalfCheck, errors.New("it names another queue, or a stream")
	case q.Half() && q.Partitions() > 1:
		return "x-partitions", errors.New("a queue of half messages has one partition, so that each decision finds its messages")
	}
	return "", nil
}

// ForwardingPolicy returns the part of a policy's definition that applies to a forwarding queue. Length limits and TTLs
// do not apply, because they would drop messages that were never offered to a consumer.
func ForwardingPolicy(definition map[string]any) map[string]any {
	part := maps.Clone(definition)
	maps.DeleteFunc(part, func(name string, _ any) bool { return !arguments["x-"+name].forwarding })
	return part
}
