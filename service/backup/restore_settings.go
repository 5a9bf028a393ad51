package backup

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
)

// This file gives restored topics and clusters the settings that were in effect at the time of the backup.

// brokerSettings has those effective settings of the controller that the metadata may lack, because they can come from
// a configuration file. It has no secrets.
type brokerSettings struct {
	// TopicDefaults has the values that topics inherit, by the names of topic settings, without built-in defaults.
	TopicDefaults           map[string]string `json:"topic_defaults,omitempty"`
	EnforcesACLs            bool              `json:"enforces_acls"`
	OpenWithoutACL          bool              `json:"open_without_acl"`
	OffsetsRetentionMinutes int64             `json:"offsets_retention_minutes"`
}

func settingsOf(b *config.Broker) *brokerSettings {
	authorizer, dryRun := b.Authorizer()
	s := &brokerSettings{
		TopicDefaults: map[string]string{}, EnforcesACLs: authorizer && !dryRun, OpenWithoutACL: b.AllowWithoutACL(),
		OffsetsRetentionMinutes: int64(b.OffsetsRetention() / time.Minute),
	}
	for _, e := range config.DescribeTopic(nil, b) {
		if e.Source != config.SourceDefault && !e.ReadOnly {
			s.TopicDefaults[e.Name] = e.Value
		}
	}
	return s
}

// originalDefaults returns the values that topics inherited at the time of a backup, where they differ from those in
// target. If the backup has no brokerSettings, only its dynamic settings are known.
func originalDefaults(m *manifest, img *meta.Image, target *config.Broker) map[string]string {
	was := map[string]string{}
	if m.Settings == nil {
		dynamic, _ := config.Default().With(img.ClusterConfig, nil) // the result is usable even with an error
		was = settingsOf(dynamic).TopicDefaults
	} else {
		for name := range settingsOf(target).TopicDefaults {
			was[name] = config.Lookup(config.ScopeTopic, name).Default
		}
		maps.Copy(was, m.Settings.TopicDefaults)
	}
	maps.DeleteFunc(was, func(name, value string) bool {
		setting := config.Lookup(config.ScopeTopic, name)
		return setting == nil || setting.Check(value) != nil || value == config.InheritedByTopic(name, target)
	})
	return was
}

// keepDefaults sets those values on a topic that it inherited, and would not inherit in this cluster.
func (im *metadataImport) keepDefaults(configs map[string]string) {
	for name, value := range im.defaults {
		if name == "flush.policy" && config.HoldsRegistry(configs) { // this topic has never inherited it
			continue
		}
		// A tiered topic has a built-in segment size of its own.
		if _, own := configs[name]; !own && !(name == "segment.bytes" && config.Tiered(configs)) {
			configs[name] = value
			im.keptDefaults[name+"="+value] = true
		}
	}
}

// couldLockOut reports whether another cluster's value of a setting could make this cluster unusable for its operator.
func couldLockOut(name string) bool {
	return slices.ContainsFunc([]string{
		"allow.everyone.", "balsa.authorizer.", "balsa.disk.", "balsa.published.", "balsa.ssl.", "listener.name.",
		"max.connections", "sasl.", "ssl.", "super.users",
	}, func(prefix string) bool { return strings.HasPrefix(name, prefix) })
}

// importSettings chooses the dynamic cluster-wide settings to restore. As in the original cluster, they override the
// configuration file, unless that could lock out the operator. This cluster's own dynamic settings stay.
func (im *metadataImport) importSettings() {
	own := map[string]bool{}
	for _, e := range config.DescribeBroker(im.config) {
		own[e.Name] = e.Source != config.SourceDefault
	}
	im.settings = map[string]*string{}
	for _, name := range slices.Sorted(maps.Keys(im.backup.ClusterConfig)) {
		value := im.backup.ClusterConfig[name]
		present, dynamic := im.target.ClusterConfig[name]
		switch {
		case strings.Contains(name, ".replication.throttled."), dynamic && present == value:
		case dynamic, own[name] && couldLockOut(name), strings.HasPrefix(name, "balsa.remote."):
			if setting := config.Lookup(config.ScopeBroker, name); setting != nil && !setting.Sensitive {
				kept, _ := im.config.Get(name)
				name = fmt.Sprintf("%s=%.100s (the backup has %.100s)", name, kept, value)
			}
			im.keptSettings = append(im.keptSettings, name)
		default:
			im.settings[name] = &value
		}
	}
	all := meta.Altered(im.target.ClusterConfig, im.settings, false)
	im.config, _ = im.config.With(all, im.target.BrokerConfig[im.node.Self()]) // usable even with an error
}

// noteSettings describes the settings that a restore cannot keep.
func (p *restorePlan) noteSettings(target *config.Broker) {
	was := p.manifest.Settings
	if was == nil {
		var values []string
		for _, name := range []string{"cleanup.policy", "retention.ms", "retention.bytes"} {
			values = append(values, name+"="+config.InheritedByTopic(name, target))
		}
		p.note("The backup does not record the defaults from the brokers' configuration files. Check that this "+
			"cluster's defaults suit the restored topics: %s.", strings.Join(values, ", "))
	} else if now := settingsOf(target).OffsetsRetentionMinutes; now < was.OffsetsRetentionMinutes {
		p.note("The offsets of idle groups expire sooner here: offsets.retention.minutes is %d, and was %d.",
			now, was.OffsetsRetentionMinutes)
	}
}
