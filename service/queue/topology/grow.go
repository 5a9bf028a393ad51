package topology

import (
	"context"

	"github.com/balsa-broker/balsa/internal/humanize"
	"github.com/balsa-broker/balsa/service/queue/refusal"
)

// GrowQueue gives a queue or stream this number of partitions, or only checks that it could. It succeeds if the queue
// has them already.
func (s *Topology) GrowQueue(ctx context.Context, vhost, name, owner string, partitions int32, dryRun bool) error {
	topic, err := Lookup(s.Node.Image(), vhost, name, owner)
	if err != nil {
		return err
	}
	if err := refusal.IfMirrored(topic); err != nil {
		return err
	}

	have := len(topic.Partitions)
	if int(partitions) < have {
		return refusal.Errorf(refusal.Invalid, "queue '%s' has %s, and none can be removed", name,
			humanize.Plural(have, "partition"))
	}
	if int(partitions) > have {
		err = s.Node.Admin.CreatePartitions(ctx, topic.Name, partitions, nil, dryRun)
	}
	if err != nil || dryRun {
		return refusal.Of(err)
	}
	return refusal.Of(s.Node.Lease.Everywhere(ctx))
}
