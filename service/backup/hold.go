package backup

import (
	"encoding/json"
	"fmt"
	"reflect"
	"slices"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/humanize"
	"github.com/balsa-broker/balsa/service/coordinator/group"
	"github.com/balsa-broker/balsa/service/queue/options"
)

// This file decides which restored topics and queues are put on hold. See config.RestoreHold.

// deletedWhenUnused reports whether t is a queue that the absence of its clients can delete.
func deletedWhenUnused(img *meta.Image, t *meta.Topic) bool {
	return t.HasLedger() && (t.Queue.AutoDelete || img.MayExpire(t))
}

// mayExpire reports whether anything that is restored for a topic could expire under the given overrides.
func (im *metadataImport) mayExpire(t *meta.Topic, configs map[string]string) bool {
	if !slices.Contains(im.stored(t), true) {
		return deletedWhenUnused(im.backup, t)
	}
	if t.Queue != nil || im.offsetsAtRisk() { // a policy or a message can set a limit
		return true
	}
	c, _ := config.ResolveTopic(configs, im.config) // the result is usable even with an error
	return c.CleanupCompact || (c.CleanupDelete && (c.RetentionTime >= 0 || c.RetentionBytes >= 0))
}

// offsetsAtRisk reports whether the offsets of groups could expire before their consumers return.
func (im *metadataImport) offsetsAtRisk() bool {
	const timeToReturn = 72 * time.Hour
	left := im.config.OffsetsRetention() - im.started.Sub(im.manifest.Time)
	return !im.alone && left < timeToReturn && im.backup.Topic(group.Topic) != nil
}

// comparePolicies notes a policy that applies to a queue only in this cluster, and reports whether it could drop
// restored messages. Such a policy may be the very reason for the restore.
func (im *metadataImport) comparePolicies(t *meta.Topic) (drops bool) {
	name, policy := im.target.PolicyOf(t)
	if _, was := im.backup.PolicyOf(t); len(policy) == 0 || im.renamed || reflect.DeepEqual(policy, was) {
		return false
	}
	definition, _ := json.Marshal(policy) // it was decoded from JSON
	im.otherPolicy = append(im.otherPolicy, fmt.Sprintf("%s (policy %s %.300s)", t.Queue.Name, name, definition))
	was, now := options.WithoutHold(im.backup, t), options.WithoutHold(im.target, t)
	lower := func(now, was int64) bool { return now >= 0 && (was < 0 || now < was) }
	drops = t.HasLedger() && !now.RejectPublish &&
		(lower(now.MaxLength, was.MaxLength) || lower(now.MaxBytes, was.MaxBytes))
	if drops {
		im.limited = append(im.limited, t.Queue.Name)
	}
	return drops
}

// holdFor returns the kind of hold that a restored topic needs. A queue that is restored alone may have sent its
// messages to other queues since the backup. In a restored cluster, those queues are as old as it is.
func (im *metadataImport) holdFor(t *meta.Topic, configs map[string]string) string {
	switch drops := im.comparePolicies(t); {
	case t.Hold() == config.HoldAll && (im.holds || !im.alone): // the backup has a copy from an earlier restore
		return config.HoldAll
	case !im.holds || !im.mayExpire(t, configs):
		return config.HoldNone
	case drops || im.renamed || (im.alone && !im.wholeTeam && t.Queue.Forwards()):
		return config.HoldAll
	}
	return config.HoldExpiry
}

// hold adds the settings that protect a restored topic.
func (im *metadataImport) hold(t *meta.Topic, configs map[string]string) {
	delete(configs, config.RestoreHold)
	switch kind := im.holdFor(t, configs); {
	case kind == config.HoldNone:
	case t.HasLedger():
		// The original cluster's clock may have been ahead.
		restored := max(im.started.UnixMilli(), im.manifest.Time.UnixMilli()+im.manifest.TookMillis)
		configs[config.RestoreHold] = fmt.Sprintf("%s:%d", kind, restored)
	default:
		configs[config.RestoreHold] = kind
	}
}

// noteHold says what is suspended, and how to resume it. The argument only is nil for a whole cluster.
func (p *restorePlan) noteHold(only *meta.Topic) {
	if !p.record.Hold {
		p.note("Retention, TTLs, limits, dead-lettering and the deletion of unused queues apply at once, also to old data.")
	}
	var held []string
	for _, t := range p.topics {
		if t.Topic.Configs[config.RestoreHold] != "" {
			held = append(held, t.Topic.Name)
		}
	}
	switch {
	case len(held) == 0:
	case only == nil:
		command := "balsa backup resume"
		if vhost := p.begin.Team(); vhost != "" {
			command += " --vhost " + humanize.Shell(vhost)
		}
		p.note("These topics and queues are on hold: %s. Retention is suspended, and restored messages, group offsets "+
			"and unused or auto-delete queues do not expire. When the clients are back, run `%s`.",
			someDistinct(held), command)
	case only.HasLedger():
		p.noteQueueHold(only.Queue)
	default:
		p.note("The topic is on hold: no record expires until you run `balsa backup resume --topic %s`.", only.Name)
	}
}

func (p *restorePlan) noteQueueHold(q *meta.Queue) {
	command := "balsa backup resume --queue " + humanize.Shell(q.Name)
	if q.VHost != meta.DefaultVHost {
		command += " --vhost " + humanize.Shell(q.VHost)
	}
	if kind, _ := config.HoldOf(p.begin.Only.Topic.Configs); kind == config.HoldAll {
		p.note("The queue is on hold: it is not deleted when unused, and no restored message expires, or is dropped, "+
			"dead-lettered or forwarded, until you run `%s`.", command)
		return
	}
	p.note("The queue is on hold: neither it nor its restored messages expire until you run `%s`. If it has a "+
		"dead-letter exchange, their TTL starts again with the first new message.", command)
}
