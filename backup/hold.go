package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/balsa-broker/balsa/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/words"
	"github.com/balsa-broker/balsa/queue/options"
)

// This file puts restored topics and queues on hold, and resumes them. See config.RestoreHold.

// holdFor returns the hold of a restored topic. A queue that is restored alone may have sent its messages to other
// queues since the backup. In a restored cluster, those queues are as old as it is.
func holdFor(t *meta.Topic, alone bool) string {
	if (alone && t.HasLedger()) || t.Hold() == config.HoldAll {
		return config.HoldAll
	}
	return config.HoldExpiry
}

// hold adds the settings that protect a restored topic.
func (im *metadataImport) hold(t *meta.Topic, configs map[string]string) {
	switch {
	case !im.holds:
		if im.alone {
			delete(configs, config.RestoreHold)
		}
	case canHold(im.target):
		configs[config.RestoreHold] = holdFor(t, im.alone)
	case !t.HasLedger():
		configs["retention.ms"], configs["retention.bytes"] = "-1", "-1"
	}
}

func canHold(img *meta.Image) bool { return img.Feature(meta.FeatureBalsa) >= meta.RestoreHoldLevel }

// planHold says what is suspended, and how to resume it. The argument only is nil for a whole cluster.
func (p *restorePlan) planHold(img *meta.Image, only *meta.Topic) error {
	switch {
	case !p.record.Hold:
		p.note("Retention, TTLs, dead-lettering and the deletion of unused queues apply at once, also to old records.")
	case !canHold(img):
		return p.planWithoutHold(img, only)
	case only == nil:
		p.note("Retention, compaction, message TTLs, checks of half messages, and the deletion of group offsets and " +
			"of unused or auto-delete queues are on hold. When the clients are back, run `balsa backup resume`.")
	case only.HasLedger():
		flags := "--queue " + words.Shell(only.Queue.Name)
		if only.Queue.VHost != meta.DefaultVHost {
			flags += " --vhost " + words.Shell(only.Queue.VHost)
		}
		p.note("The queue is on hold: it is not deleted when unused, and no message expires, or is dropped, "+
			"dead-lettered or forwarded, until you run `balsa backup resume %s`.", flags)
	default:
		p.note("Retention and compaction are on hold until you run `balsa backup resume --topic %s`.", only.Name)
	}
	return nil
}

// planWithoutHold is planHold during an upgrade. It refuses a queue that is declared to remove messages by itself.
func (p *restorePlan) planWithoutHold(img *meta.Image, only *meta.Topic) error {
	for _, c := range p.topics {
		t := p.image.TopicByID(c.From)
		if !t.HasLedger() {
			continue
		}
		if o := options.ForQueue(p.image, t.ID); t.Queue.AutoDelete || o.TTL >= 0 || o.Expires >= 0 || o.DeadLetters {
			return fmt.Errorf("queue %q could expire or dead-letter its messages at once; pass --no-hold to accept "+
				"that. %w", t.Queue.Name, img.NeedsLevel(meta.RestoreHoldLevel, "Holds"))
		}
	}
	if only == nil || only.HasLedger() {
		p.note("Messages with a TTL of their own may expire at once, because holds need balsa.version %d.",
			meta.RestoreHoldLevel)
	}
	if only == nil || !only.HasLedger() {
		p.note("Restored topics get retention.ms=-1 and retention.bytes=-1, so that no record expires. " +
			"Set their limits again with `balsa config set`.")
	}
	return nil
}

func heldTopics(img *meta.Image) (held []*meta.Topic) {
	for t := range img.Topics() {
		if t.OnHold() {
			held = append(held, t)
		}
	}
	return held
}

// ResumeRestored ends the hold of restored topics and queues. It needs no object store.
func (s *Service) ResumeRestored(ctx context.Context, r api.ResumeRequest) (*api.Resumed, error) {
	if err := checkRequest(api.RestoreRequest{Topic: r.Topic, Queue: r.Queue, VHost: r.VHost}); err != nil {
		return nil, err
	}
	img, err := s.node.LatestImage(ctx)
	if err != nil {
		return nil, err
	}
	named := findNamed(img, r.Topic, r.VHost, r.Queue)
	switch {
	case named == nil && r.Topic+r.Queue != "":
		return nil, fmt.Errorf("%q does not exist", r.Topic+r.Queue)
	case named == nil && img.Restore.Running():
		return nil, errors.New("a restore is running: wait for it with `balsa backup status --wait`, or name a topic")
	}
	result := &api.Resumed{Topics: []string{}, DryRun: r.DryRun}
	var commands []meta.Command
	for _, t := range heldTopics(img) {
		switch {
		case named == nil && t.Hold() == config.HoldAll:
			result.Skipped = append(result.Skipped, t.Name)
		case named == nil || named.ID == t.ID:
			result.Topics = append(result.Topics, t.Name)
			unset := map[string]*string{config.RestoreHold: nil}
			commands = append(commands, meta.SetTopicConfigs{Topic: t.ID, Set: unset})
		}
	}
	slices.Sort(result.Topics)
	slices.Sort(result.Skipped)
	if r.DryRun {
		return result, nil
	}
	if err := cmp.Or(s.node.Change(ctx, commands...)...); err != nil {
		return nil, fmt.Errorf("not everything was resumed: try again: %w", err)
	}
	return result, s.node.Everywhere(ctx)
}
