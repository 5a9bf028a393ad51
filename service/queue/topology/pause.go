package topology

import (
	"context"

	"github.com/balsa-broker/balsa/cluster/admin"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/service/queue/refusal"
	"github.com/balsa-broker/balsa/service/queue/rpc"
)

// PauseQueue suspends or resumes the deliveries of a queue. It returns when all ledgers of the queue have followed.
func (s *Topology) PauseQueue(ctx context.Context, vhost, name, owner string, paused bool) error {
	topic, err := Lookup(s.Node.Image(), vhost, name, owner)
	if err != nil {
		return err
	}
	if !topic.HasLedger() {
		return refusal.Errorf(refusal.Unsupported,
			"stream '%s' in vhost '%s' cannot be paused: each of its readers has its own position", name, vhost)
	}
	if err := refusal.IfMirrored(topic); err != nil {
		return err
	}

	// The setting is what lasts.
	set := map[string]*string{config.QueuePaused: nil}
	if paused {
		set[config.QueuePaused] = new("true")
	}
	if err := s.Node.Admin.AlterConfigs(ctx, admin.ResourceTopic, topic.Name, set, false); err != nil {
		return refusal.Of(err)
	}

	// Every leader must know the setting, also if an earlier request has stored it.
	if err := s.Node.Lease.Everywhere(ctx); err != nil {
		return refusal.Of(err)
	}
	if s.Node.Image().Feature(meta.FeatureBalsa) < meta.StandbyLevel {
		return nil // nothing was paused
	}
	return refusal.Of(s.rpc.EachLedger(ctx, topic, func(rpc.Status) {}, rpc.OpFollowPause))
}
