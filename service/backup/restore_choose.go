package backup

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"sort"
	"time"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/segment/remote"
	"github.com/balsa-broker/balsa/service/coordinator/group"
	"github.com/balsa-broker/balsa/service/coordinator/txn"
)

// This file searches the backups for one topic or queue, and for alternatives to the backup of a plan.

// historyTimeout limits each search whose result is only advice, such as that for an earlier topic of the same name.
const historyTimeout = 5 * time.Second

// findTopic returns the newest backup that has the requested topic or queue with all its partitions.
func (pl *planner) findTopic(ctx context.Context, r api.RestoreRequest) (*restorePlan, *meta.Topic, error) {
	source := r.Cluster
	if source == "" && !byID(r) {
		source = pl.env.node.ClusterID()
	}
	objects, err := pl.env.catalog.candidates(ctx, source, r)
	if err != nil {
		return nil, nil, err
	}
	var excluded string          // why a newer backup lacks the topic
	lacking := map[string]bool{} // the images that do not have the topic
	for m, err := range pl.env.catalog.readManifests(ctx, objects) {
		switch {
		case err != nil:
			return nil, nil, err
		case m.err != nil:
			return nil, nil, unreadable(m)
		case tooLate(m, r) || lacking[m.Image.SHA256]:
			continue
		}
		p := newPlan(r, backupContents{manifest: m})
		if p.image, err = m.readImage(ctx, pl.env.store); err != nil {
			return nil, nil, err
		}
		t := findNamed(p.image, r.Topic, r.VHost, r.Queue)
		if t == nil {
			lacking[m.Image.SHA256] = true
			if name := r.Topic + r.Queue; excluded == "" && m.Excluded.covers(name) {
				excluded = fmt.Sprintf("balsa.backup.topics.exclude has excluded %q from backup %s", name, m.ID)
			}
			continue
		}
		if p.table, err = m.readTable(ctx, pl.env.store); err != nil {
			return nil, nil, err
		}
		registry := p.registryTopic(meta.Qualify(meta.QualifierOf(t.Name), pl.env.node.Config().SchemaTopic()))
		if whole := p.restrictTo(t, registry); whole || r.AllowPartial || byID(r) {
			if excluded != "" {
				p.note("An older backup is used, because %s.", excluded)
			}
			older := objects[1+slices.IndexFunc(objects, func(o remote.Object) bool { return o.Name == m.name() }):]
			pl.noteRecords(ctx, p, t, older)
			pl.notePredecessor(ctx, p, t, older)
			return p, t, nil
		}
	}
	advice := "`balsa backup list` shows the backups"
	if last := pl.env.node.Image().Restore; source != "" && last != nil && last.Cluster != source {
		advice += ", and --cluster " + last.Cluster + " searches those from which this cluster was restored"
	} else if source != r.Cluster {
		advice += ", and --cluster searches those of another cluster"
	}
	return nil, nil, fmt.Errorf("no suitable backup contains %q: %s", r.Topic+r.Queue, cmp.Or(excluded, advice))
}

// restrictTo removes the other topics from the plan's table, and reports whether the backup has all partitions of t.
// The argument registry is the topic of the backup's schemas, or nil.
func (p *restorePlan) restrictTo(t, registry *meta.Topic) (whole bool) {
	whole = true
	transactions, unpaused := p.image.Topic(txn.Topic), false
	maps.DeleteFunc(p.table, func(key meta.PartitionKey, e *entry) bool {
		whole = whole && (key.Topic != t.ID || e.Missing == "")
		unpaused = unpaused || (transactions != nil && key.Topic == transactions.ID)
		if log := p.image.Topic(group.Topic); log != nil && key.Topic == log.ID {
			p.groupLogs[key] = e
		}
		if registry != nil && key.Topic == registry.ID {
			p.schemaLog = e
		}
		return key.Topic != t.ID
	})
	if unpaused {
		p.note("The backup could not pause all transactions. One that was ending at that time may be incomplete.")
	}
	return whole
}

// findNamed returns a queue if one is named, and otherwise a topic. It returns nil if there is none.
func findNamed(img *meta.Image, topic, vhost, queue string) *meta.Topic {
	if queue != "" {
		return img.Queue(cmp.Or(vhost, meta.DefaultVHost), queue)
	}
	return img.Topic(meta.Qualify(cmp.Or(vhost, meta.DefaultVHost), topic))
}

// notePredecessor mentions a deleted topic with the name of t. A producer may have created t automatically, and the
// operator then wants the other. The argument older has the manifests before the plan's, newest first.
func (pl *planner) notePredecessor(ctx context.Context, p *restorePlan, t *meta.Topic, older []remote.Object) {
	ctx, cancel := context.WithTimeout(ctx, historyTimeout)
	defer cancel()
	r := p.request
	known := map[string]*meta.Topic{p.manifest.Image.SHA256: t}
	complete := true
	topicIn := func(m *manifest, err error) *meta.Topic {
		if err != nil || m.err != nil {
			complete = false
			return nil
		}
		if _, ok := known[m.Image.SHA256]; !ok {
			img, err := m.readImage(ctx, pl.env.store)
			if err != nil {
				complete = false
				return nil
			}
			known[m.Image.SHA256] = findNamed(img, r.Topic, r.VHost, r.Queue)
		}
		return known[m.Image.SHA256]
	}
	// The backups that have t follow each other.
	before := sort.Search(len(older), func(i int) bool {
		other := topicIn(pl.env.catalog.readManifest(ctx, older[i]))
		return other == nil || other.ID != t.ID
	})
	for m, err := range pl.env.catalog.readManifests(ctx, older[before:]) {
		if other := topicIn(m, err); other != nil && other.ID != t.ID {
			p.note("%q was deleted and created again. To restore the earlier one, name backup %s.",
				r.Topic+r.Queue, m.ID)
			return
		}
	}
	if !complete {
		p.note("Not all earlier backups could be searched. If %q was deleted and created again, use --at.",
			r.Topic+r.Queue)
	}
}

// noteNewer says so if the plan has passed over a newer backup because that is partial.
func (pl *planner) noteNewer(ctx context.Context, p *restorePlan) {
	if byID(p.request) || p.request.AllowPartial {
		return
	}
	objects, err := pl.env.catalog.candidates(ctx, p.manifest.Cluster, p.request)
	if err != nil || len(objects) == 0 || objects[0].Name == p.manifest.name() {
		return
	}
	if m, err := pl.env.catalog.readManifest(ctx, objects[0]); err == nil && m.MissingCount > 0 && m.VHost == "" {
		p.note("Backup %s is newer, but partial. With --allow-partial, such backups are used too.", m.ID)
	}
}

// earlierIntact returns the newest earlier backup that has records for the plan, and needs none of the lost
// objects for them. It returns nil if it finds none. The operator must choose it, because it lacks newer records.
func (pl *planner) earlierIntact(ctx context.Context, p *restorePlan, lost map[string]error) *manifest {
	ctx, cancel := context.WithTimeout(ctx, historyTimeout)
	defer cancel()
	objects, _ := pl.env.catalog.candidates(ctx, p.manifest.Cluster, api.RestoreRequest{At: p.manifest.Time})
	_, found, _ := pl.env.catalog.newest(ctx, objects, func(m *manifest) bool {
		if !m.complete() {
			return false
		}
		t, err := m.readTable(ctx, pl.env.store)
		if only := p.begin.Only; only != nil {
			maps.DeleteFunc(t, func(key meta.PartitionKey, _ *entry) bool { return key.Topic != only.From })
		}
		intact := err == nil && len(t) > 0
		for name := range t.objects(true) {
			intact = intact && lost[name] == nil
		}
		return intact
	})
	return found
}
