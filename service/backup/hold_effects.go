package backup

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/humanize"
	"github.com/balsa-broker/balsa/service/queue/options"
)

// This file asks the leaders what a hold protects, and describes what its end would remove.

const (
	// countTimeout is how long a broker counts. The remaining partitions are reported as unknown.
	countTimeout   = 5 * time.Second
	parallelCounts = 16
)

// heldCount describes some partitions of a restored topic.
type heldCount struct {
	Partitions []int32 `json:"partitions,omitempty"`
	// Records counts the offsets that are older than the retention time. For a queue, see Leaders.RestoredBacklog.
	Records   int64 `json:"records,omitempty"`
	Consumers int   `json:"consumers,omitempty"`
}

func (c *heldCount) add(other heldCount) {
	c.Partitions = append(c.Partitions, other.Partitions...)
	c.Records += other.Records
	c.Consumers += other.Consumers
}

// covers reports whether all partitions were counted. During an election, two brokers may count the same one.
func (c *heldCount) covers(t *meta.Topic) bool {
	return len(slices.Compact(slices.Sorted(slices.Values(c.Partitions)))) == len(t.Partitions)
}

// countHeld returns a count for each topic.
func (h *holds) countHeld(ctx context.Context, topics []*meta.Topic) []heldCount {
	if len(topics) == 0 {
		return nil
	}
	q := request{Action: actionCountHeld}
	for _, t := range topics {
		q.Held = append(q.Held, t.ID)
	}
	ctx, cancel := context.WithTimeout(ctx, 2*countTimeout)
	defer cancel()
	counts := make([]heldCount, len(topics))
	for _, o := range methodRequest.CallAll(ctx, h.env.node, h.env.node.LiveBrokers(), q) {
		for i := range min(len(o.Result.Held), len(counts)) {
			counts[i].add(o.Result.Held[i])
		}
	}
	return counts
}

// serveCountHeld is countHeld for the partitions that this broker leads.
func (h *holds) serveCountHeld(ctx context.Context, topics []meta.TopicID) []heldCount {
	ctx, cancel := context.WithTimeout(ctx, countTimeout)
	defer cancel()
	img, counts := h.env.node.Image(), make([]heldCount, len(topics))
	var workers errgroup.Group
	workers.SetLimit(parallelCounts)
	for i, id := range topics {
		switch t := img.TopicByID(id); {
		case t == nil || ctx.Err() != nil:
		case !t.HasLedger():
			workers.Go(func() error {
				counts[i] = h.countExpired(ctx, img, t)
				return nil
			})
		case h.queues != nil:
			counts[i] = h.countRestored(t)
		}
	}
	_ = workers.Wait() // the workers return no errors
	return counts
}

func (h *holds) countRestored(t *meta.Topic) (c heldCount) {
	_, restored := config.HoldOf(t.Configs)
	for i := range int32(len(t.Partitions)) {
		key := meta.PartitionKey{Topic: t.ID, Partition: i}
		if messages, consumers, leads := h.queues.RestoredBacklog(key, restored); leads {
			c.add(heldCount{[]int32{i}, messages, consumers})
		}
	}
	return c
}

func (h *holds) countExpired(ctx context.Context, img *meta.Image, t *meta.Topic) (c heldCount) {
	settings := h.resumedSettings(img, t)
	if !settings.CleanupDelete || settings.RetentionTime < 0 {
		return c
	}
	oldest := max(h.env.now().Add(-settings.RetentionTime).UnixMilli(), 0)
	for i := int32(0); int(i) < len(t.Partitions) && ctx.Err() == nil; i++ {
		if leader, ok := h.env.node.Leader(t.ID, i); !ok || leader.Node != h.env.node.Self() {
			continue
		}
		if n, ok := h.countBefore(ctx, t.ID, i, oldest); ok {
			c.add(heldCount{Partitions: []int32{i}, Records: n})
		}
	}
	return c
}

// countBefore counts the offsets before the first record that has at least the given timestamp.
func (h *holds) countBefore(ctx context.Context, topic meta.TopicID, id int32, timestamp int64) (n int64, ok bool) {
	if h.env.node.Unwritten(topic, id) {
		return 0, true
	}
	p, ok := h.env.node.Partition(topic, id)
	if !ok {
		return 0, false
	}
	kept, _, _, err := p.OffsetForTime(ctx, timestamp)
	if kept < 0 {
		kept = p.HighWatermark()
	}
	return max(kept-p.LogStart(), 0), err == nil
}

// resumedSettings returns the settings that a topic has without its hold.
func (h *holds) resumedSettings(img *meta.Image, t *meta.Topic) config.Topic {
	overrides := maps.Clone(img.EffectiveConfigs(t))
	delete(overrides, config.RestoreHold)
	c, _ := config.ResolveTopic(overrides, h.env.node.Config()) // the result is usable even with an error
	return c
}

// effectsOfResume describes the topics that can lose something, those with the most records first.
func (h *holds) effectsOfResume(ctx context.Context, img *meta.Image, topics []*meta.Topic) (all []api.ResumeEffect) {
	for i, c := range h.countHeld(ctx, topics) {
		t, describe := topics[i], h.topicEffects
		if t.HasLedger() {
			describe = queueEffects
		}
		if effects := describe(img, t, c); len(effects) > 0 {
			all = append(all, api.ResumeEffect{Topic: t.Name, Records: c.Records, Effect: strings.Join(effects, "; ")})
		}
	}
	slices.SortFunc(all, func(a, b api.ResumeEffect) int {
		return cmp.Or(cmp.Compare(b.Records, a.Records), cmp.Compare(a.Topic, b.Topic))
	})
	return all
}

// amount describes c.Records. It returns "" if there are certainly none.
func (c *heldCount) amount(t *meta.Topic, noun string) string {
	switch {
	case !c.covers(t):
		return "an unknown number of " + noun + "s"
	case c.Records > 0:
		return "up to " + humanize.Plural(c.Records, noun)
	}
	return ""
}

func (h *holds) topicEffects(img *meta.Image, t *meta.Topic, c heldCount) (effects []string) {
	own, settings := img.EffectiveConfigs(t), h.resumedSettings(img, t)
	add := func(name, effect string) {
		value, set := own[name]
		if !set { // the backups of older versions do not record the original default
			value = config.InheritedByTopic(name, h.env.node.Config()) + " (this cluster's default)"
		}
		effects = append(effects, name+"="+value+" "+effect)
	}
	if records := c.amount(t, "record"); records != "" && settings.CleanupDelete && settings.RetentionTime >= 0 {
		add("retention.ms", "deletes "+records)
	}
	if settings.CleanupDelete && settings.RetentionBytes >= 0 {
		add("retention.bytes", "deletes the oldest records of any larger partition")
	}
	if settings.CleanupCompact {
		add("cleanup.policy", "removes old tombstones and replaced values")
	}
	return effects
}

func queueEffects(img *meta.Image, t *meta.Topic, c heldCount) (effects []string) {
	o, fate := options.WithoutHold(img, t), "deleted"
	switch {
	case !o.DeadLetters:
	case !lacksDeadLetterTarget(img, t.Queue.VHost, o):
		fate = "dead-lettered"
	case o.AtMostOnce:
		fate = "lost (the dead-letter target does not exist)"
	default:
		fate = "set aside (the dead-letter target does not exist)"
	}
	switch messages := c.amount(t, "message"); {
	case messages == "":
	case o.Forwarding != nil:
		effects = append(effects, messages+" can be forwarded or dead-lettered")
	case o.TTL >= 0:
		effects = append(effects, fmt.Sprintf("%s can be %s, because the TTL is %d ms", messages, fate, o.TTL))
	default:
		effects = append(effects, fmt.Sprintf("%s can be %s, but only by their own TTL or a limit", messages, fate))
	}
	if t.Hold() == config.HoldAll && !o.RejectPublish && max(o.MaxLength, o.MaxBytes) >= 0 {
		effects = append(effects, fmt.Sprintf("the oldest messages beyond max-length=%d or max-length-bytes=%d are %s",
			o.MaxLength, o.MaxBytes, fate))
	}
	if c.Consumers == 0 && deletedWhenUnused(img, t) {
		effects = append(effects, "the queue has no consumer, and can be deleted with its messages for being unused")
	}
	return effects
}

func lacksDeadLetterTarget(img *meta.Image, vhost string, o *options.Queue) bool {
	if o.DeadLetterExchange != "" {
		return img.Exchange(vhost, o.DeadLetterExchange) == nil
	}
	key := o.DeadLetterKey
	return !o.OwnDLQ && key != nil && img.Queue(vhost, *key) == nil
}
