package topology

import (
	"context"
	"time"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/service/queue/options"
	"github.com/balsa-broker/balsa/service/queue/refusal"
	"github.com/balsa-broker/balsa/service/queue/rpc"
)

// RewindQueue makes a queue deliver the messages again that it has stored since a time.
func (s *Topology) RewindQueue(
	ctx context.Context, vhost, name, owner string, r api.RewindRequest,
) (api.RewindResult, error) {
	img := s.Node.Image()
	topic, err := Lookup(img, vhost, name, owner)
	if err != nil {
		return api.RewindResult{}, err
	}
	if err := s.checkRewindable(img, topic, name); err != nil {
		return api.RewindResult{}, err
	}

	// Check all partitions before the first is changed.
	limits := options.ForQueue(img, topic.ID)
	preview, err := s.rewindAll(ctx, topic, r.Since, true, func(p rpc.Rewound) error {
		return checkRewound(name, limits, p)
	})
	if err != nil || r.DryRun {
		return preview, err
	}
	return s.rewindAll(ctx, topic, r.Since, false, func(rpc.Rewound) error { return nil })
}

// rewindAll visits the partitions in ascending order, so that each finds the keys of its ancestors unsettled again.
func (s *Topology) rewindAll(
	ctx context.Context, t *meta.Topic, since time.Time, preview bool, check func(rpc.Rewound) error,
) (all api.RewindResult, _ error) {
	for i := range int32(len(t.Partitions)) {
		p, err := s.rpc.Rewind(ctx, meta.PartitionKey{Topic: t.ID, Partition: i}, since.UnixMilli(), preview)
		if err != nil && !preview {
			return all, refusal.Errorf(refusal.Uncertain,
				"queue '%s' may be rewound only in part; repeat the request: %v", Name(t), rpc.Explain(err, Name(t)))
		}
		if err != nil {
			return all, rpc.Explain(err, Name(t))
		}
		if err := check(p); err != nil {
			return all, err
		}

		all.Messages += p.Messages
		all.Truncated = all.Truncated || p.Truncated
		if first := time.UnixMilli(p.First).UTC(); p.Messages > 0 && (all.First.IsZero() || first.Before(all.First)) {
			all.First = first
		}
	}
	return all, nil
}

func (s *Topology) checkRewindable(img *meta.Image, t *meta.Topic, name string) error {
	if !t.HasLedger() {
		return refusal.Errorf(refusal.Unsupported,
			"stream '%s' cannot be rewound: each of its readers has its own position", name)
	}
	if err := img.NeedsLevel(meta.GrowthLevel, "Rewinds"); err != nil {
		return refusal.Of(err)
	}

	settings, _ := config.ResolveTopic(t.Configs, s.Node.Config()) // the result is usable even after an error
	switch {
	case t.Queue.Forwards() || t.Temporary():
		return refusal.Errorf(refusal.Unsupported,
			"queue '%s' cannot be rewound, because it is temporary or forwards its messages", name)
	case settings.RetentionTime == 0:
		return refusal.Errorf(refusal.Invalid, "queue '%s' deletes its acknowledged messages; to keep them for a "+
			"later rewind, set retention.ms of its topic %s", name, t.Name)
	}
	return refusal.IfMirrored(t)
}

// checkRewound refuses a rewind after which a limit would drop or dead-letter messages.
func checkRewound(name string, limits *options.Queue, p rpc.Rewound) error {
	exceedsLength := limits.MaxLength >= 0 && p.Messages+p.Waiting > limits.MaxLength
	switch {
	case p.Messages == 0:
	case p.Expired:
		return refusal.Errorf(refusal.Invalid,
			"the first messages of queue '%s' would expire at once; choose a time within their TTL", name)
	case !limits.RejectPublish && (exceedsLength || limits.MaxBytes >= 0):
		return refusal.Errorf(refusal.Invalid, "queue '%s' could exceed its length limit and drop messages; choose a "+
			"later time, or set a policy with overflow=reject-publish first", name)
	}
	return nil
}
