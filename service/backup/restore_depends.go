package backup

import (
	"cmp"
	"slices"
	"time"

	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
)

// This file names what restored records depend on: the mirror that copied them, their schemas and their half messages.

// noteMirrors gives the restore of a standby the warnings of a failover. The argument only is nil for a whole cluster.
func (p *restorePlan) noteMirrors(only *meta.Topic) {
	for _, name := range p.image.MirrorNames() {
		m := p.image.Mirror(name)
		if !m.Phase.Copies() || (only != nil && (!only.Mirrored() || only.Mirror.Name != name)) {
			continue
		}
		state := "had not finished its first copy"
		if m.CompleteAt != 0 {
			state = "was last known to be complete up to " + time.UnixMilli(m.CompleteAt).UTC().Format(time.RFC3339)
		}
		if m.Paused {
			state += ", and was paused"
		}
		p.note("Warning: mirror %s %s. Later records, offsets, topics and permissions of its source may be missing.",
			name, state)
		lacks := api.Mirror{LeftOutKnown: m.Gaps.Known}
		for t := range p.image.MirrorTopics(name) {
			if t.InFirstCopy(int32(len(t.Partitions)-1)) && len(lacks.LeftOut) < meta.MaxMirrorGaps {
				const reason = "its first copy had not finished"
				lacks.LeftOut = append(lacks.LeftOut, api.MirrorNotice{Kind: api.NoticeRecords, Name: t.Name, Reason: reason})
			}
		}
		for _, g := range m.Gaps.Entries {
			lacks.LeftOut = append(lacks.LeftOut, api.MirrorNotice{Kind: g.Kind, Name: g.Name, Reason: g.Reason})
		}
		lacks.LeftOut = slices.DeleteFunc(lacks.LeftOut, func(n api.MirrorNotice) bool {
			return only != nil && (n.IsTopic() || n.Kind == api.NoticeRecords) && n.Name != only.Name
		})
		p.notes = append(p.notes, operations.MirrorGaps(&api.MirrorResult{Mirror: lacks})...)
	}
}

// registryTopic returns the topic of the backup's schemas, or nil. This cluster serves its own from the named topic.
func (p *restorePlan) registryTopic(served string) *meta.Topic {
	vhost := meta.QualifierOf(served)
	theirs := cmp.Or(p.image.Topic(served), p.image.Topic(meta.Qualify(vhost, config.Default().SchemaTopic())))
	for t := range p.image.TopicsIn(vhost) {
		if t.HoldsRegistry() && !theirs.HoldsRegistry() {
			theirs = t
		}
	}
	return theirs
}

// checkSchemas warns if the records of a single topic were written with another schema registry than the one that
// this cluster serves from the named topic. If it is the same registry, the result is its topic in the backup.
func (p *restorePlan) checkSchemas(img *meta.Image, served string, old *meta.Topic) (shared *meta.Topic) {
	theirs := p.registryTopic(served)

	// Two copies of a registry differ once both accept schemas, as they do after a promotion or a restore.
	made, r := p.manifest.Time.UnixMilli(), img.Restore
	mirrors := func(a, b *meta.Topic) bool {
		return a.Mirror != nil && a.Mirror.SourceID == b.ID && (a.Mirrored() || a.Mirror.PromotedAt > made)
	}
	restored := r != nil && r.Topic == "" && r.Cluster == p.manifest.Cluster && r.BackupTime >= made
	sameHistory := p.manifest.Cluster == img.ClusterID || restored
	switch ours := img.Topic(served); {
	case theirs == nil && p.manifest.Excluded.covers(served) && p.manifest.Cluster != img.ClusterID:
		p.note("Warning: the backup excludes its schema registry, so any schema IDs in the records may name other schemas.")
	case theirs == nil || theirs.ID == old.ID:
	case ours == nil:
		p.note("Warning: the backup has a schema registry, and this cluster has none. If the records have schema IDs, "+
			"also restore the topic %s before any schema is registered here.", theirs.Name)
	case (ours.ID != theirs.ID || !sameHistory) && !mirrors(ours, theirs) && !mirrors(theirs, ours):
		p.note("Warning: this cluster's topic %s is not the schema registry of the backup. Unless it was restored or "+
			"imported from that registry since, any schema IDs in the records may be unknown here or name other "+
			"schemas, so consumers can read wrong values.", served)
	default:
		return theirs
	}
	return nil
}

// noteHalfMessages warns that RocketMQ's half messages name their topic by its ID, which this restore changes.
func (p *restorePlan) noteHalfMessages(img *meta.Image) {
	for t := range img.Topics() {
		if t.Queue.RefusesClients() {
			p.note("RocketMQ transactions that are still open for the deleted topic do not reach the restored one. " +
				"Their messages move to the dead-letter queue of their half queue. " +
				"Deliver the committed ones with `balsa queue redrive --to TOPIC`.")
			return
		}
	}
}
