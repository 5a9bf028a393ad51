package meta

// As in RabbitMQ, a queue skips a policy with a key that belongs to another type of queue, and gets the next one. Below
// KeptLevel, only a policy's ApplyTo decides.

import (
	"cmp"
	"maps"
	"slices"
)

// mirroringKeys are the keys that only the classic queues of RabbitMQ have.
var mirroringKeys = []string{
	"ha-mode", "ha-params", "ha-sync-mode", "ha-promote-on-shutdown", "ha-promote-on-failure", "queue-master-locator",
	"queue-mode",
}

// foreignKeys lists, for each kind of queue, the keys for which RabbitMQ 4.2 skips a policy.
var foreignKeys = map[string][]string{
	"classic_queues": {
		"dead-letter-strategy", "delivery-limit", "initial-cluster-size", "max-age", "max-in-memory-bytes",
		"max-in-memory-length", "stream-max-segment-size-bytes", "target-group-size",
	},
	"quorum_queues": append([]string{
		"initial-cluster-size", "max-age", "stream-max-segment-size-bytes",
	}, mirroringKeys...),
	"streams": append([]string{
		"dead-letter-exchange", "dead-letter-routing-key", "dead-letter-strategy", "delivery-limit", "expires",
		"max-in-memory-bytes", "max-in-memory-length", "max-length", "message-ttl", "overflow", "target-group-size",
	}, mirroringKeys...),
}

// LimitingKeys are the keys of a policy that can delete messages.
var LimitingKeys = []string{"delivery-limit", "expires", "max-age", "max-length", "max-length-bytes", "message-ttl"}

// foreignKey returns a key for which a kind of queue skips the policy, or "".
func (p *QueuePolicy) foreignKey(kind string) string {
	for _, key := range foreignKeys[kind] {
		if _, has := p.values[key]; has {
			return key
		}
	}
	return ""
}

// SkippedKey returns the key for which a queue skips a policy that would otherwise match it, or "".
func (i *Image) SkippedKey(t *Topic, policy QueueName) string {
	s, ok := i.subjectOf(t)
	p := i.Policies.Get(policy)
	if !ok || !s.typed || p == nil || policy.VHost != s.VHost || !p.selects(s) {
		return ""
	}
	return p.foreignKey(s.kind)
}

// PolicyLostAtKeptLevel returns the name of a policy that a queue skips from KeptLevel on, if that changes how the
// queue behaves. Otherwise it returns "".
func (i *Image) PolicyLostAtKeptLevel(t *Topic) string {
	s, ok := i.subjectOf(t)
	if !ok {
		return ""
	}
	s.rocketMQ = i.servesRocketMQ(t) // as at that level
	s.typed = false
	before := i.Policies.of(s)
	s.typed = true
	after := i.Policies.of(s)

	// Values with an effect are numbers and strings, so they are comparable.
	differs := func(key string) bool {
		return t.Queue.actsOn("x-"+key, int64(1)) && before.definition[key] != after.definition[key]
	}
	keys := slices.AppendSeq(slices.Collect(maps.Keys(before.definition)), maps.Keys(after.definition))
	switch {
	case !slices.ContainsFunc(keys, differs):
		return ""
	case before.name != after.name:
		return before.name
	}
	return before.operator
}

// OverflowReplacedAtKeptLevel returns the name of a policy whose overflow makes a quorum queue drop its oldest messages
// from KeptLevel on, although its own x-overflow refuses new ones. Otherwise it returns "".
func (i *Image) OverflowReplacedAtKeptLevel(t *Topic) string {
	if !t.HasLedger() || t.Queue.Type() != "quorum" {
		return ""
	}
	name, definition := i.PolicyOf(t)
	own, given := t.Queue.Arguments["x-overflow"].(string)
	if !given || own == "drop-head" || definition["overflow"] != "drop-head" {
		return ""
	}
	return cmp.Or(name, i.OperatorPolicyOf(t))
}

// LimitDividedAtKeptLevel returns the name of an operator policy whose length limit applies to each partition of a
// queue below KeptLevel, and to all of them together from then on. Otherwise it returns "".
func (i *Image) LimitDividedAtKeptLevel(t *Topic) string {
	if len(t.Partitions) == 1 || !t.HasLedger() {
		return ""
	}
	for _, key := range []string{"max-length", "max-length-bytes"} {
		if limit, _ := i.OperatorValuesOf(t)[key].(int64); limit > 0 {
			return i.OperatorPolicyOf(t)
		}
	}
	return ""
}
