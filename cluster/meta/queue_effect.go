package meta

// This file tells which arguments and policy keys are stored without having an effect, so that tools can mark them.

import (
	"maps"
	"slices"
)

// Exchange types and exchange arguments that have an effect, besides the four types of AMQP 0-9-1.
const (
	DelayedExchange = "x-delayed-message"
	HashExchange    = "x-consistent-hash"
	RandomExchange  = "x-local-random"

	AlternateArgument    = "alternate-exchange" // also a key of policies
	DelayedTypeArgument  = "x-delayed-type"
	HashHeaderArgument   = "hash-header"
	HashPropertyArgument = "hash-property"
)

// ignoredPolicyKeys are accepted in a policy with any value, and have no effect. In RabbitMQ they control mirroring
// (version 3) and the placement and storage of replicas. Balsa replicates every durable queue according to its own
// settings.
var ignoredPolicyKeys = []string{
	"ha-mode", "ha-params", "ha-sync-mode", "ha-sync-batch-size", "ha-promote-on-shutdown", "ha-promote-on-failure",
	"target-group-size", "initial-cluster-size", "stream-filter-size-bytes",
}

// QueueArgumentNames returns the sorted names of all known arguments of queues and streams.
func QueueArgumentNames() []string { return slices.Sorted(maps.Keys(arguments)) }

// ExchangeArgumentNames returns the sorted names of all known arguments of exchanges.
func ExchangeArgumentNames() []string {
	return []string{AlternateArgument, HashHeaderArgument, HashPropertyArgument, DelayedTypeArgument}
}

// NoEffect lists the settings that have no effect on a queue or stream: first its arguments, then the keys of its
// policy.
func (i *Image) NoEffect(t *Topic) []string {
	q := t.Queue
	if q == nil {
		return nil
	}
	_, policy := i.PolicyOf(t)
	return append(
		namesWhere(q.Arguments, func(name string, value any) bool { return !q.actsOn(name, value) }),
		namesWhere(policy, func(key string, value any) bool { return !q.actsOn("x-"+key, value) })...,
	)
}

// actsOn reports whether an argument changes the behavior of the queue.
func (q *Queue) actsOn(name string, value any) bool {
	a := arguments[name]
	switch {
	case a.ignored, a.lenient && a.check(value) != nil:
		return false
	case q.Stream:
		return a.stream
	case q.Forwards():
		return a.forwarding || name == "x-quorum-initial-group-size"
	}
	return a.queue
}

// ExchangeNoEffect lists the arguments that have no effect on an exchange of the given type.
func ExchangeNoEffect(kind string, arguments map[string]any) []string {
	hashes := kind == HashExchange || (kind == DelayedExchange && arguments[DelayedTypeArgument] == HashExchange)
	return namesWhere(arguments, func(name string, _ any) bool {
		switch name {
		case AlternateArgument:
			return false
		case DelayedTypeArgument:
			return kind != DelayedExchange
		case HashHeaderArgument, HashPropertyArgument:
			return !hashes
		}
		return true
	})
}

// PolicyNoEffect lists the keys of a policy's definition that have no effect on any queue, stream or exchange.
func PolicyNoEffect(definition map[string]any) []string {
	return namesWhere(definition, func(key string, _ any) bool {
		return slices.Contains(ignoredPolicyKeys, key) || arguments["x-"+key].ignored
	})
}

// namesWhere returns the sorted names of the entries that match, or nil if there are none.
func namesWhere(entries map[string]any, match func(name string, value any) bool) (names []string) {
	for _, name := range slices.Sorted(maps.Keys(entries)) {
		if match(name, entries[name]) {
			names = append(names, name)
		}
	}
	return names
}
