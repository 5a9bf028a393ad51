package meta

import (
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
)

// An operator policy puts upper bounds on queues, in addition to the one ordinary policy that matches each of them. It is
// stored among the ordinary policies, with OperatorPrefix before its name.

// OperatorPrefix begins the stored name of an operator policy.
const OperatorPrefix = "\x00operator\x00"

// operatorKeys are the keys that RabbitMQ allows in an operator policy, and Balsa's limit on delayed messages.
var operatorKeys = []string{
	"delivery-limit", "expires", "max-in-memory-bytes", "max-in-memory-length", "max-length", "max-length-bytes", "message-ttl",
	"overflow", "queue-version", "target-group-size", "max-delayed",
}

// CheckOperator rejects keys that are valid in an ordinary policy but not in an operator policy.
func (p *QueuePolicy) CheckOperator() error {
	values, _ := definition(p.Definition)
	for _, key := range slices.Sorted(maps.Keys(values)) {
		if !slices.Contains(operatorKeys, key) && !slices.Contains(ignoredPolicyKeys, key) {
			return refuse(kerr.InvalidConfig, "an operator policy cannot set %.100q; it can set %s", key, strings.Join(operatorKeys, ", "))
		}
	}
	return nil
}

// OperatorPolicyOf returns the name of the operator policy that matches a queue, or "".
func (i *Image) OperatorPolicyOf(t *Topic) string { return i.matchOf(t).operator }

// OperatorValuesOf returns the definition of the operator policy that matches a queue, or nil. It must not be changed.
func (i *Image) OperatorValuesOf(t *Topic) map[string]any { return i.matchOf(t).bounds }

// bounded returns m with an operator policy applied to it. If both set a key to a number, the lower number applies, and
// a negative number means no limit. For other values the operator policy wins.
func (m match) bounded(operator match) match {
	if operator.name == "" {
		return m
	}
	merged := map[string]any{}
	maps.Copy(merged, m.definition)
	for key, value := range operator.definition {
		own, both := merged[key].(int64)
		bound, isNumber := value.(int64)
		if !both || !isNumber || own < 0 || (bound >= 0 && bound < own) {
			merged[key] = value
		}
	}
	m.operator = strings.TrimPrefix(operator.name, OperatorPrefix)
	m.definition = merged
	m.bounds = operator.definition
	return m
}
