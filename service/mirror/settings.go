package mirror

import (
	"cmp"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
)

// vitalSettings decide which records a topic keeps and accepts, so a source that hides them is reported.
var vitalSettings = []string{
	"cleanup.policy", "delete.retention.ms", "max.message.bytes", "message.timestamp.type", "min.compaction.lag.ms",
	"retention.bytes", "retention.ms",
}

// keepsAll has the values that delete no records. A copy gets them where the source does not show its own.
var keepsAll = map[string]string{"cleanup.policy": "", "retention.bytes": "-1", "retention.ms": "-1"}

// copySettings returns the overrides with which a topic in this cluster has the effective settings that it has in the
// source (rule M12). The notices name the settings that cannot be copied, except unknown ones with their defaults.
func copySettings(
	source []sourceSetting, m *config.Mirror, b *config.Broker,
) (overrides map[string]string, leftOut []api.MirrorNotice) {
	overrides = map[string]string{}
	for _, name := range hiddenSettings(source, m) {
		reason := "the source does not show it, so the value in this cluster applies"
		if value, ok := keepsAll[name]; ok {
			overrides[name] = value
			reason = "the source does not show it, so it deletes no records unless it is set in this cluster"
		}
		leftOut = append(leftOut, api.MirrorNotice{Kind: "setting", Name: name, Reason: reason})
	}
	// Some defaults depend on these settings, and need no overrides either.
	deciding := map[string]string{
		config.RemoteStorageEnable: strconv.FormatBool(isTiered(source)),
		"retention.ms":             valueOf(source, "retention.ms"),
		"cleanup.policy":           valueOf(source, "cleanup.policy"),
	}
	for _, from := range withTimestampLimits(source) {
		if from.Value == nil || from.Name == config.MirrorName {
			continue
		}
		name, value := from.Name, *from.Value
		if isDeclaration(name) {
			overrides[name] = value
			continue
		}
		tiers := m.Tiering && (name == config.RemoteStorageEnable || strings.HasPrefix(name, "local.retention."))
		if !m.CopiesProperty(name) && !(tiers && isTiered(source)) {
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
		case from.Source == kmsg.ConfigSourceDynamicTopicConfig,
			value != config.InheritedByTopic(name, b) && value != config.InheritedWith(name, deciding, b):
			overrides[name] = value
		}
		if reason != "" {
			leftOut = append(leftOut, api.MirrorNotice{Kind: "setting", Name: name, Reason: reason})
		}
	}
	return overrides, leftOut
}

// valueOf returns the value of a setting, or "" if the source does not show it.
func valueOf(source []sourceSetting, name string) string {
	for i := range source {
		if s := &source[i]; s.Name == name && s.Value != nil {
			return *s.Value
		}
	}
	return ""
}

// shows reports whether the source shows a setting, even with an empty value.
func shows(source []sourceSetting, name string) bool {
	return slices.ContainsFunc(source, func(s sourceSetting) bool { return s.Name == name && s.Value != nil })
}

func hasSetting(source []sourceSetting, name string) bool { return valueOf(source, name) != "" }

func isTiered(source []sourceSetting) bool {
	return valueOf(source, config.RemoteStorageEnable) == "true"
}

// hiddenSettings returns the vital settings that affect a topic, but that the source omits or shows as null.
func hiddenSettings(source []sourceSetting, m *config.Mirror) []string {
	uncompacted := shows(source, "cleanup.policy") && !strings.Contains(valueOf(source, "cleanup.policy"), "compact")
	return slices.DeleteFunc(slices.Clone(vitalSettings), func(name string) bool {
		ofCompaction := name == "delete.retention.ms" || name == "min.compaction.lag.ms"
		return shows(source, name) || !m.CopiesProperty(name) || (ofCompaction && uncompacted)
	})
}

// withTimestampLimits replaces message.timestamp.difference.max.ms by the two settings that succeeded it in Kafka 3.6.
// Until Kafka 4.0, it applies wherever they are unlimited. A source without any of them accepts every timestamp.
func withTimestampLimits(source []sourceSetting) []sourceSetting {
	const legacy, unlimited = "message.timestamp.difference.max.ms", "9223372036854775807"
	difference := cmp.Or(valueOf(source, legacy), unlimited)
	out := slices.DeleteFunc(slices.Clone(source), func(s sourceSetting) bool { return s.Name == legacy })
	for _, name := range []string{"message.timestamp.after.max.ms", "message.timestamp.before.max.ms"} {
		if !shows(source, name) || (valueOf(source, name) == unlimited && difference != unlimited) {
			out = slices.DeleteFunc(out, func(s sourceSetting) bool { return s.Name == name })
			out = append(out, sourceSetting{Name: name, Value: &difference})
		}
	}
	return out
}

// isDeclaration reports whether a setting marks a topic as a queue or a stream. Such a setting never changes.
func isDeclaration(name string) bool { return name == meta.QueueConfig || name == meta.StreamConfig }

// settingChanges returns the changes that give a topic the wanted overrides. It keeps the overrides of settings that
// are not copied, and of those that the source hides.
func settingChanges(have, want map[string]string, hidden []string, m *config.Mirror) map[string]*string {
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
	maps.DeleteFunc(changes, func(name string, _ *string) bool {
		_, set := have[name]
		return isDeclaration(name) || (set && slices.Contains(hidden, name))
	})
	return changes
}

// keepOwnSettings reduces the changes to a former primary's topic to those of effective values (rule M17).
func keepOwnSettings(changes map[string]*string, have map[string]string, source []sourceSetting, b *config.Broker) {
	for name, value := range changes {
		if value != nil && *value != config.InheritedWith(name, have, b) {
			continue
		}
		changes[name] = nil
		// The source's lack of a setting means nothing if it could not copy the setting.
		s := config.Lookup(config.ScopeTopic, name)
		uncopied := !shows(source, name) || s == nil || s.NoEffect() || name == config.SchemaRegistry
		if _, set := have[name]; !set || uncopied {
			delete(changes, name)
		}
	}
}
