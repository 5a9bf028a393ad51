package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/retry"
	"github.com/balsa-broker/balsa/service/queue/leader"
)

// holds ends the holds of restored topics and queues: on request, and when a queue no longer needs its hold. The holds
// themselves are settings in the metadata.
type holds struct {
	env    *env
	queues *leader.Leaders // may be nil
}

// heldTopics returns the topics and queues on hold, in the order of their names.
func heldTopics(img *meta.Image) (held []*meta.Topic) {
	for t := range img.Topics() {
		if t.OnHold() {
			held = append(held, t)
		}
	}
	return held
}

func (h *holds) resume(ctx context.Context, r api.ResumeRequest) (*api.Resumed, error) {
	if err := checkRequest(api.RestoreRequest{Topic: r.Topic, Queue: r.Queue, VHost: r.VHost}); err != nil {
		return nil, err
	}
	img, err := h.env.node.Metadata.LatestImage(ctx)
	if err != nil {
		return nil, err
	}
	named := findNamed(img, r.Topic, r.VHost, r.Queue)
	switch {
	case named == nil && r.Topic+r.Queue != "":
		return nil, fmt.Errorf("%q does not exist", r.Topic+r.Queue)
	case r.VHost != "" && !img.HasVHost(r.VHost):
		return nil, fmt.Errorf("the virtual host %q does not exist", r.VHost)
	case named == nil && img.Restore.Running():
		return nil, errors.New("a restore is running: wait for it with `balsa backup status --wait`, or name a topic")
	}
	result := &api.Resumed{Topics: []string{}, DryRun: r.DryRun}
	var selected []*meta.Topic
	for _, t := range heldTopics(img) {
		switch {
		case named == nil && r.VHost != "" && t.VHost() != r.VHost:
		case named == nil && t.HasLedger() && t.Hold() == config.HoldAll:
			result.Skipped = append(result.Skipped, t.Name)
		case named == nil || named.ID == t.ID:
			result.Topics = append(result.Topics, t.Name)
			selected = append(selected, t)
		}
	}
	if r.DryRun {
		result.Effects = h.effectsOfResume(ctx, img, selected)
		return result, nil
	}
	if err := h.end(ctx, selected); err != nil {
		return nil, fmt.Errorf("not everything was resumed: try again: %w", err)
	}
	return result, h.env.node.Lease.Everywhere(ctx)
}

func (h *holds) end(ctx context.Context, topics []*meta.Topic) error {
	var commands []meta.Command
	for _, t := range topics {
		commands = append(commands, meta.SetTopicConfigs{Topic: t.ID, Set: map[string]*string{config.RestoreHold: nil}})
	}
	return cmp.Or(h.env.node.Metadata.Change(ctx, commands...)...)
}

// watch runs on the controller. It checks less often as the last restore gets older.
func (h *holds) watch(ctx context.Context) {
	const shortestPause, longestPause = 5 * time.Second, 5 * time.Minute
	var checked time.Time
	for retry.Sleep(ctx, shortestPause) == nil {
		img := h.env.node.Image()
		r := img.Restore
		if r == nil || r.Running() ||
			time.Since(checked) < min(h.env.now().Sub(time.UnixMilli(r.Finished))/10, longestPause) {
			continue
		}
		checked = time.Now()
		if err := h.resumeDrained(ctx, img); err != nil && ctx.Err() == nil {
			h.env.log.Warn("Restored queues could not be resumed, which is retried", "err", err)
		}
	}
}

// resumeDrained ends the hold of the queues that have no restored message left, unless that could delete them.
func (h *holds) resumeDrained(ctx context.Context, img *meta.Image) error {
	queues := slices.DeleteFunc(heldTopics(img), func(t *meta.Topic) bool {
		_, restored := config.HoldOf(t.Configs)
		return !t.HasLedger() || restored == math.MaxInt64 // an operator has set it
	})
	var drained []*meta.Topic
	for i, c := range h.countHeld(ctx, queues) {
		if t := queues[i]; c.covers(t) && c.Records == 0 && (c.Consumers > 0 || !deletedWhenUnused(img, t)) {
			drained = append(drained, t)
		}
	}
	if len(drained) == 0 {
		return nil
	}
	h.env.log.Info("Resuming the queues that have no restored message left", "queues", len(drained))
	return h.end(ctx, drained)
}
