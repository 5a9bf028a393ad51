package mirror

import (
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
)

// pinnedSettings decide which records a topic keeps and accepts. They become overrides even where both clusters have
// the same default, because the default here may change, or may differ from broker to broker.
var pinnedSettings = []string{
	"cleanup.policy", "delete.retention.ms", "max.message.bytes", "message.timestamp.type", "min.compaction.lag.ms",
	"retention.bytes", "retention.ms",
}

// copySettings returns the overrides with which a topic in this cluster has the effective settings that it has in the
// source (rule M12). The notices name the settings that cannot be copied, except unknown ones with their defaults.
func copySettings(
	source []sourceSetting, m *config.Mirror, b *config.Broker,
) (overrides map[string]string, leftOut []api.MirrorNotice) {
	overrides = map[string]string{}
	for _, from := range source {
		if from.Value == nil || from.Name == config.MirrorName {
			continue
		}
		name, value := from.Name, *from.Value
		if isDeclaration(name) {
			overrides[name] = value
			continue
		}
		if !m.CopiesProperty(name) {
			continue
		}
		reason := ""
		switch s := config.Lookup(config.ScopeTopic, name); {
		case s == nil && from.Source == kmsg.ConfigSourceDefaultConfig:
		case s == nil:
			reason = "Balsa has no such setting"
		case s.NoEffect():
		case s.Check(value) != nil:
			reason = s.Check(value).Error()
		case from.Source == kmsg.ConfigSourceDynamicTopicConfig, slices.Contains(pinnedSettings, name),
			value != config.InheritedByTopic(name, b):
			overrides[name] = value
		}
		if reason != "" {
			leftOut = append(leftOut, api.MirrorNotice{Kind: "setting", Name: name, Reason: reason})
		}
	}
	return overrides, leftOut
}

// isDeclaration reports whether a setting marks a topic as a queue or a stream. Such a setting never changes.
func isDeclaration(name string) bool { return name == meta.QueueConfig || name == meta.StreamConfig }

// settingChanges returns the changes that give a topic the wanted overrides. It keeps the overrides of settings that
// are not copied.
func settingChanges(have, want map[string]string, m *config.Mirror) map[string]*string {
	changes := map[string]*string{}
	for name, value := range want {
		if old, ok := have[name]; !ok || old != value {
			changes[name] = &value
		}
	}
	for name := range have {
		if _, wanted := want[name]; !wanted && m.CopiesProperty(name) {
			changes[name] = nil
		}
	}
	maps.DeleteFunc(changes, func(name string, _ *string) bool { return isDeclaration(name) })
	return changes
}
