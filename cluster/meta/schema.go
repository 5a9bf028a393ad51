package meta

import (
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/balsa-broker/balsa/config"
)

// HoldsRegistry reports whether the topic is reserved for the built-in schema registry. t may be nil.
func (t *Topic) HoldsRegistry() bool { return t != nil && t.Schema.Registry }

// RegistryRefusal explains why clients cannot write to a topic that holds the registry.
func (t *Topic) RegistryRefusal() string {
	return fmt.Sprintf("topic '%s' holds the schema registry (%s=true), so only the registry writes to it",
		t.Name, config.SchemaRegistry)
}

// CheckDeletion rejects the deletion of the registry's topic. A mirror's copy of it may be deleted like any other copy.
func (t *Topic) CheckDeletion() error {
	if !t.HoldsRegistry() || t.Mirrored() {
		return nil
	}
	return refuse(kerr.PolicyViolation, "topic %s holds the schema registry. To delete it with all its schemas, "+
		"first run `balsa topic alter %[1]s -c %s=false`", t.Name, config.SchemaRegistry)
}

// CheckRegistryTopic checks the settings and the number of partitions that a topic would have, if these settings
// reserve it for the registry. Commands repeat the check, because two valid changes can conflict with each other.
func CheckRegistryTopic(configs map[string]string, partitions int, internal bool) error {
	if !config.HoldsRegistry(configs) {
		return nil
	}
	switch err := config.ValidateRegistry(configs); {
	case internal:
		return refuse(kerr.InvalidConfig, "An internal topic cannot hold the schema registry.")
	case err != nil:
		return refuse(kerr.InvalidConfig, "%v", err)
	case partitions != 1:
		return refuse(kerr.PolicyViolation, "A topic that holds the schema registry (%s=true) must have one "+
			"partition, not %d, so that its changes have one order.", config.SchemaRegistry, partitions)
	}
	return nil
}

// KeepRegistry returns the changes to a topic's settings, extended by the settings that the registry's topic keeps
// implicitly. A request that replaces all settings does not release the topic by omitting them. set is not modified.
func KeepRegistry(was map[string]string, set map[string]*string, replaceAll bool) map[string]*string {
	if !replaceAll || !config.HoldsRegistry(was) {
		return set
	}
	set = cloneMap(set)
	for _, name := range []string{config.SchemaRegistry, "cleanup.policy", "max.message.bytes"} {
		if value, had := was[name]; had && set[name] == nil {
			set[name] = &value
		}
	}
	return set
}
