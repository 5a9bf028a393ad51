package config

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// SchemaTopicSetting is the broker setting that names the topic of the schema registry.
const SchemaTopicSetting = "balsa.schema.topic"

const schemaListen = "balsa.schema.listen"

// SchemaRegistry is the topic setting that reserves a topic for the built-in schema registry.
const SchemaRegistry = "balsa.schema.registry"

// The topic settings that make brokers require registered schemas. The names are Confluent's.
const (
	KeyValidation   = "confluent.key.schema.validation"
	ValueValidation = "confluent.value.schema.validation"
	KeyStrategy     = "confluent.key.subject.name.strategy"
	ValueStrategy   = "confluent.value.subject.name.strategy"
)

// SubjectStrategy says under which subject the schema of a key or value must be registered.
type SubjectStrategy uint8

// The strategies, in the order of strategyNames.
const (
	NotValidated SubjectStrategy = iota
	TopicNameStrategy
	RecordNameStrategy
	TopicRecordNameStrategy
)

const strategyPackage = "io.confluent.kafka.serializers.subject."

var strategyNames = []string{"TopicNameStrategy", "RecordNameStrategy", "TopicRecordNameStrategy"}

var schemaSettings = []*Setting{
	brokerRow(SchemaTopicSetting, String, ClusterWide, "_schemas",
		"The topic in which the schema registry stores its schemas. It must be the same on all brokers. Changing it "+
			"does not move any schemas.").with(checkSchemaTopic, "a topic name that does not begin with `__`"),
	brokerRow(schemaListen, String, ReadOnly, "",
		"An additional listen address that serves only the schema registry, without the path prefix /registry. "+
			"Empty disables it.").with(checkSchemaListen, "host:port"),
}

var topicName = regexp.MustCompile(`^[A-Za-z0-9._-]+$`)

func checkSchemaTopic(v string) error {
	const maxLength = 249
	switch {
	case !topicName.MatchString(v) || len(v) > maxLength || v == "." || v == "..":
		return fmt.Errorf("must be a topic name of 1 to %d ASCII letters, digits, '.', '_' and '-'", maxLength)
	case strings.HasPrefix(v, "__"):
		return errors.New("names that begin with __ are reserved for internal topics")
	}
	return nil
}

func checkSchemaListen(v string) error {
	if v == "" {
		return nil
	}
	return checkHostPort(v)
}

func validationRow(name, part string) *Setting {
	return topicRow(name, Boolean, "false", "Whether brokers reject a record whose "+part+" does not name a schema "+
		"that is registered under the topic's subject. A null "+part+" is accepted.").any()
}

func strategyRow(name, part string) *Setting {
	check, words := oneOf(strategyNames...)
	return topicRow(name, String, strategyPackage+strategyNames[0],
		"The subject that the validation of "+part+"s requires: `TOPIC-"+part+"`, the full name of the record, or "+
			"`TOPIC-` followed by that name. The Java package is optional.").
		with(func(v string) error { return check(strings.TrimPrefix(v, strategyPackage)) }, words)
}

// SchemaTopic is the name of the topic in which the schema registry stores its schemas.
func (b *Broker) SchemaTopic() string { return b.v[SchemaTopicSetting] }

// SchemaListen is the address that serves only the schema registry, or "".
func (b *Broker) SchemaListen() string { return b.v[schemaListen] }

// SchemaRules are the restrictions that a topic's schema settings place on producers. The zero value has none.
type SchemaRules struct {
	Registry   bool // only the schema registry writes to the topic
	Key, Value SubjectStrategy
}

// Validates reports whether keys or values must name a registered schema.
func (r SchemaRules) Validates() bool { return r.Key != NotValidated || r.Value != NotValidated }

// SchemaRulesOf returns the rules in a topic's overrides. These settings have no broker defaults.
func SchemaRulesOf(overrides map[string]string) SchemaRules {
	strategy := func(enable, setting string) SubjectStrategy {
		if !isTrue(overrides[enable]) {
			return NotValidated
		}
		name := strings.TrimPrefix(strings.TrimSpace(overrides[setting]), strategyPackage)
		return TopicNameStrategy + SubjectStrategy(max(0, slices.Index(strategyNames, name)))
	}
	return SchemaRules{
		Registry: HoldsRegistry(overrides),
		Key:      strategy(KeyValidation, KeyStrategy),
		Value:    strategy(ValueValidation, ValueStrategy),
	}
}

// HoldsRegistry reports whether a topic's overrides reserve it for the schema registry.
func HoldsRegistry(overrides map[string]string) bool { return isTrue(overrides[SchemaRegistry]) }

// ValidateRegistry rejects overrides under which the registry's topic could lose schemas. The result does not depend on
// any broker's settings. The error is an *Error.
func ValidateRegistry(overrides map[string]string) error {
	if !HoldsRegistry(overrides) {
		return nil
	}
	refuse := func(name, rule string) error {
		return &Error{Name: name, Scope: ScopeTopic, Msg: fmt.Sprintf(
			"A topic that holds the schema registry (%s=true) %s.", SchemaRegistry, rule)}
	}
	switch {
	case has(overrides, "balsa.queue"), has(overrides, "balsa.stream"):
		return refuse(SchemaRegistry, "cannot be declared as a queue or stream")
	case Tiered(overrides):
		return refuse(RemoteStorageEnable, "cannot use tiered storage")
	case !slices.Equal(SplitList(overrides["cleanup.policy"]), []string{"compact"}):
		// The policy must be an override, so that it stays in effect if SchemaRegistry is removed.
		return refuse("cleanup.policy", "must set cleanup.policy=compact, so that no schema expires")
	case has(overrides, "flush.policy") && strings.TrimSpace(overrides["flush.policy"]) != "fsync":
		return refuse("flush.policy", "must have flush.policy=fsync, so that a power failure loses no schema")
	}
	return nil
}
