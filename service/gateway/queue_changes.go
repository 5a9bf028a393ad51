package gateway

import (
	"context"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
)

// GrowQueue adds partitions to a queue or stream. It needs the same permission as Kafka's request does.
func (s *Session) GrowQueue(ctx context.Context, vhost, name string, r api.GrowRequest) error {
	partitionsIn := func(img *meta.Image) int {
		if t := img.Queue(vhost, name); t != nil {
			return len(t.Partitions)
		}
		return 0
	}
	grow := func(dryRun bool) error {
		return s.g.o.Queues.GrowQueue(ctx, vhost, name, s.client.Owner, r.Partitions, dryRun)
	}

	x := queueChange("grow queue", kmsg.ACLOperationAlter, vhost, name)
	x.check = func() error { return grow(true) }
	if !r.DryRun {
		x.partitions = max(int(r.Partitions)-partitionsIn(s.g.o.Image()), 0)
		x.audit = fmt.Sprintf("grew queue %s to %d partitions", name, r.Partitions)
		x.watched = func(img *meta.Image) any { return partitionsIn(img) }
	}
	return s.apply(ctx, x, func() error { return grow(r.DryRun) })
}

// RewindQueue makes a queue deliver its retained messages again. Like resetting a group's offsets, it needs Read.
func (s *Session) RewindQueue(
	ctx context.Context, vhost, name string, r api.RewindRequest,
) (done api.RewindResult, err error) {
	x := queueChange("rewind queue", kmsg.ACLOperationRead, vhost, name)
	x.watched = nil
	if !r.DryRun {
		x.audit = fmt.Sprintf("rewound queue %s to %s", name, r.Since.UTC().Format(time.RFC3339))
	}

	err = s.apply(ctx, x, func() error {
		done, err = s.g.o.Queues.RewindQueue(ctx, vhost, name, s.client.Owner, r)
		return err
	})
	return done, err
}
