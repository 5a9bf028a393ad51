package meta

import (
	"errors"
	"fmt"
	"maps"
	"slices"
)

// Arguments of a queue that passes its messages on, and has no consumers.
const (
	ForwardExchange = "x-forward-exchange"
	ForwardKey      = "x-forward-routing-key"
	HalfCheck       = "x-half-check" // its messages are half messages. Questions about them go to the queue or stream of this name
)

// Forwards says that the queue passes each message on when its time has come, or when it is committed.
func (q *Queue) Forwards() bool { return q != nil && q.Arguments[ForwardExchange] != nil }

// Half says that the queue holds half messages.
func (q *Queue) Half() bool { return q != nil && q.Arguments[HalfCheck] != nil }

// checkCombination refuses arguments that do not go together. It returns the name of the one that is wrong.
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
	case q.Arguments[ForwardExchange] == "" && (key == "" || key == q.Name):
		return ForwardKey, errors.New("with the default exchange it names another queue, or a stream")
	case q.Arguments[HalfCheck] == "" || q.Arguments[HalfCheck] == q.Name:
		return HalfCheck, errors.New("it names another queue, or a stream")
	case q.Half() && q.Partitions() > 1:
		return "x-partitions", errors.New("a queue of half messages has one partition, so that each decision finds its messages")
	}
	return "", nil
}

// ForwardingPolicy returns the part of a policy's definition that counts for a queue that forwards. A limit or a time to live would lose
// messages that no consumer was ever offered.
func ForwardingPolicy(definition map[string]any) map[string]any {
	part := maps.Clone(definition)
	maps.DeleteFunc(part, func(name string, _ any) bool { return !arguments["x-"+name].forwarding })
	return part
}
