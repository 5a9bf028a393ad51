package console

import (
	"fmt"
	"math"
	"net/url"
	"time"

	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/internal/humanize"
)

// growQueue adds partitions to a queue or stream.
func growQueue(v *visit, in url.Values) (*Change, error) {
	vhost, name := vhostOf(in), in.Get("queue")
	total, err := number(in, "partitions", 0, 1, math.MaxInt32)
	if err != nil {
		return nil, err
	}
	grow := func(dryRun bool) error {
		err := v.adm.API().GrowQueue(v.ctx, vhost, name, api.GrowRequest{Partitions: int32(total), DryRun: dryRun})
		return missingIn(err, vhost, "queue", name)
	}

	partitions := humanize.Plural(int(total), "partition")
	return &Change{
		Says: fmt.Sprintf("Give the queue %s%s %s.", humanize.Name(name), inVHost(vhost), partitions),
		Warnings: []string{
			"Partitions cannot be removed. Messages are ordered only within a partition, " +
				"unless the queue orders by key.",
		},
		Command: v.command("queue grow", []string{name},
			append(vhostFlags(vhost), "--partitions", fmt.Sprint(total))...),
		back: link("queue", "vhost", vhost, "queue", name),
		do: func() (string, error) {
			return fmt.Sprintf("The queue %s has %s now.", humanize.Name(name), partitions), grow(false)
		},
	}, grow(true)
}

// rewindQueue makes a queue deliver its retained messages again.
func rewindQueue(v *visit, in url.Values) (*Change, error) {
	vhost, name := vhostOf(in), in.Get("queue")
	since, err := pin(v, func() (time.Time, error) { return momentOf(in.Get("since")) })
	if err != nil {
		return nil, err
	}
	rewind := func(dryRun bool) (*api.RewindResult, error) {
		done, err := v.adm.API().RewindQueue(v.ctx, vhost, name, api.RewindRequest{Since: since, DryRun: dryRun})
		return done, missingIn(err, vhost, "queue", name)
	}
	preview, err := rewind(true)
	if err != nil {
		return nil, err
	}

	c := &Change{
		Says: fmt.Sprintf("Deliver again from the queue %s%s: %s.", humanize.Name(name), inVHost(vhost),
			operations.RewoundMessages(preview)),
		Command: v.command("queue rewind", []string{name},
			append(vhostFlags(vhost), "--since", since.UTC().Format(time.RFC3339))...),
		back: link("queue", "vhost", vhost, "queue", name),
		do: func() (string, error) {
			done, err := rewind(false)
			if err != nil {
				return "", err
			}
			return fmt.Sprintf("The queue %s delivers again: %s.", humanize.Name(name),
				operations.RewoundMessages(done)), nil
		},
	}
	if preview.Truncated {
		c.Warnings = []string{sentence(operations.RewindTruncated)}
	}
	return c, nil
}
