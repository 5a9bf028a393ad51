package mirror

import (
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
)

// checkOwners finds the topics of teams that do not exist here. It is for a mirror that copies no definitions, and so
// creates no virtual host.
func (c *checker) checkOwners() {
	var homeless []string
	for _, t := range c.topics {
		if !c.img.HasVHost(meta.QualifierOf(t.name)) {
			homeless = append(homeless, t.name)
		}
	}
	if len(homeless) > 0 {
		c.lacks(api.NoticeTopic, homeless, "Create them with balsa vhost create, or use --exclude-topics.",
			"The virtual hosts of these topics do not exist in this cluster, so they would not be copied: %s.",
			firstNames(homeless))
	}
}

// checkTeamPartitions compares the partitions that each team would receive with its limit.
func (c *checker) checkTeamPartitions() {
	needed := map[string]int{}
	for _, t := range c.topics {
		if c.img.Topic(t.name) == nil {
			needed[meta.QualifierOf(t.name)] += len(t.leaders)
		}
	}

	for _, vhost := range sortedKeys(needed) {
		limit, total := c.img.TeamLimits(vhost).Partitions, c.img.PartitionCountIn(vhost)+needed[vhost]
		if limit != meta.NoLimit && int64(total) > limit {
			c.problem("Raise it with balsa quota set partitions=N --vhost VHOST, or select fewer topics.",
				"The virtual host %s would have %d partitions, and its limit is %d (%s).",
				vhost, total, limit, meta.MaxPartitionsLimit)
		}
	}
}
