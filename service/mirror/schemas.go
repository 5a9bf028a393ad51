package mirror

import (
	"fmt"
	"slices"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/humanize"
)

// usableSettings is copySettings with the cleanup.policy that the topic of a schema registry needs.
func usableSettings(
	source []sourceSetting, m *config.Mirror, b *config.Broker,
) (overrides map[string]string, leftOut []api.MirrorNotice) {
	overrides, leftOut = copySettings(source, m, b)
	if config.HoldsRegistry(overrides) { // even if the mirror excludes this setting
		overrides["cleanup.policy"] = "compact"
	}
	return overrides, leftOut
}

// ownRegistryAdvice says how to copy the source's schemas into a cluster whose own registry is in use.
func ownRegistryAdvice(topic string) string {
	return fmt.Sprintf("Two registries cannot be merged, because their IDs overlap. To replace this cluster's "+
		"schemas, save them with `balsa schema export`, then run `balsa topic alter %s -c %s=false` and "+
		"`balsa topic delete %[1]s`", topic, config.SchemaRegistry)
}

// noteOmittedSchemas reports that the source has a registry's topic which no mirror has copied. The entry blocks
// nothing, because the selected topics may not use schemas.
func (r *round) noteOmittedSchemas(img *meta.Image, topic string) {
	if local := img.Topic(topic); r.source[topic] != nil && !r.selects(topic) && (local == nil || local.Mirror == nil) {
		r.leaveOut(api.NoticeSchemas, topic, "the mirror does not select this topic, so schema IDs in copied records "+
			"are unknown here, or name other schemas")
	}
}

// checkSchemas warns if the copied records would arrive without their schemas.
func (c *checker) checkSchemas() {
	qualify := c.source.names.qualify
	served := qualify(c.service.node.Config().SchemaTopic())
	names := append([]string{served, qualify(config.Default().SchemaTopic())}, c.registries...)
	slices.Sort(names)
	for _, name := range slices.Compact(names) {
		switch local := c.img.Topic(name); {
		case c.all[name] == nil:
		case !c.config.CopiesTopic(name):
			if local != nil && local.Mirror != nil {
				if m := c.img.Mirror(local.Mirror.Name); m != nil && m.SourceClusterID == c.source.id {
					continue // another mirror of this source has it
				}
			}
			c.warn(fmt.Sprintf("Select %s with --topics, and do not exclude it.", humanize.Name(name)),
				"The source's schemas in the topic %s would not be copied, so this cluster's registry could not "+
					"resolve the schema IDs in the copied records.", humanize.Name(name))
		case name != served && c.all[served] == nil && meta.QualifierOf(name) == c.config.VHost:
			c.warn(fmt.Sprintf("Set %s=%s for this cluster.", config.SchemaTopicSetting, humanize.Name(name)),
				"The source's schemas are in the topic %s, but this cluster's registry reads %s.",
				humanize.Name(name), served)
		}
	}
}
