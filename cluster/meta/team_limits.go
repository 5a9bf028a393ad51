package meta

import (
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/balsa-broker/balsa/internal/humanize"
)

// The limits of a team, for the whole cluster. Like MaxConnectionsLimit, they are parameters of the component
// VHostLimit. They need TeamsLevel, and DefaultVHost cannot have them.
const (
	MaxStorageLimit      = "max-storage-bytes" // of one replica of each partition
	MaxPartitionsLimit   = "max-partitions"
	MaxProducerRateLimit = "max-producer-byte-rate"
	MaxConsumerRateLimit = "max-consumer-byte-rate"
)

// NoLimit is the value of a limit that is not set.
const NoLimit = -1

// TeamLimits are the limits of a virtual host that apply to all protocols.
type TeamLimits struct{ Storage, Partitions, Connections, ProducerRate, ConsumerRate int64 }

// NoTeamLimits are the limits of a virtual host that has none.
var NoTeamLimits = TeamLimits{NoLimit, NoLimit, NoLimit, NoLimit, NoLimit}

// TeamLimits returns the limits of a virtual host.
func (i *Image) TeamLimits(vhost string) TeamLimits {
	if vhost == DefaultVHost || i.Parameters == nil || i.Feature(FeatureBalsa) < TeamsLevel {
		return NoTeamLimits
	}

	get := func(name string, least int64) int64 {
		value := i.Parameters.Get(ParameterKey{Component: VHostLimit, VHost: vhost, Name: name})
		if value == "" {
			return NoLimit
		}
		if n, err := strconv.ParseInt(value, 10, 64); err == nil && n >= least {
			return n
		}
		return NoLimit
	}
	return TeamLimits{
		Storage: get(MaxStorageLimit, 0), Partitions: get(MaxPartitionsLimit, 0),
		Connections:  get(MaxConnectionsLimit, 0),
		ProducerRate: get(MaxProducerRateLimit, 1), ConsumerRate: get(MaxConsumerRateLimit, 1),
	}
}

// checkTeamLimit refuses a parameter that sets a limit which would have no effect.
func (i *Image) checkTeamLimit(p Parameter) error {
	isRate := p.Name == MaxProducerRateLimit || p.Name == MaxConsumerRateLimit
	switch {
	case p.Component == VHostLimit && i.Feature(FeatureBalsa) >= BoundsLevel && p.VHost == DefaultVHost &&
		slices.Contains(MetadataLimits(), p.Name):
		return refuse(kerr.InvalidRequest, "vhost '%s' cannot have the limit %s", DefaultVHost, p.Name)
	case p.Component != VHostLimit || (!isRate && p.Name != MaxStorageLimit && p.Name != MaxPartitionsLimit):
		return nil
	case p.VHost == DefaultVHost:
		return refuse(kerr.InvalidRequest, "vhost '%s' cannot have the limit %s", DefaultVHost, p.Name)
	case isRate && p.Value == "0":
		return refuse(kerr.InvalidRequest, "the limit %s must be greater than 0", p.Name)
	}
	return i.NeedsLevel(TeamsLevel, "Limits of storage, partitions and rates for a virtual host")
}

// PartitionCountIn returns the number of partitions that a virtual host owns, with those of its queues.
func (i *Image) PartitionCountIn(vhost string) int { return i.topics.partitionsIn.Get(vhost) }

func (s *topicTable) countPartitions(t *Topic, by int) {
	if t == nil || t.Internal {
		return
	}
	vhost := t.VHost()
	if n := s.partitionsIn.Get(vhost) + by*len(t.Partitions); n > 0 {
		s.partitionsIn.Set(vhost, n)
	} else {
		s.partitionsIn.Delete(vhost)
	}
}

// checkTeamPartitions checks that the owner of a topic may have more partitions. It is part of applying a command, so
// that no route and no race can evade it.
func (i *Image) checkTeamPartitions(t *Topic, more int) error {
	vhost := t.VHost()
	limit := i.TeamLimits(vhost).Partitions
	if limit == NoLimit && vhost != DefaultVHost && i.Feature(FeatureBalsa) >= BoundsLevel {
		limit = int64(i.boundOf(vhost, MaxPartitionsLimit, defaultTeamPartitions))
	}
	if limit == NoLimit || i.isRestoring(vhost) {
		return nil
	}
	if have := i.PartitionCountIn(vhost); int64(have+more) > limit {
		return refuse(kerr.PolicyViolation, "vhost '%s' has %s, %d more would exceed its limit of %d (%s)",
			vhost, humanize.Plural(have, "partition"), more, limit, MaxPartitionsLimit)
	}
	return nil
}
