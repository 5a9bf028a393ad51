package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"sort"
	"time"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/segment/remote"
	"github.com/balsa-broker/balsa/service/coordinator/txn"
)

// This file chooses the backup for a restore.

// historyTimeout limits the search for an earlier topic of the same name.
const historyTimeout = 5 * time.Second

// candidates returns the manifests that a request allows, newest first. An empty cluster ID means all clusters.
func (s *Service) candidates(ctx context.Context, cluster string, r api.RestoreRequest) ([]remote.Object, error) {
	objects, err := s.listWithFormer(ctx, cluster)
	return slices.DeleteFunc(objects, func(o remote.Object) bool {
		id := path.Base(o.Name)
		made, _ := timeOf(id)
		return (byID(r) && id != r.Backup) || (!r.At.IsZero() && made.After(r.At))
	}), err
}

func byID(r api.RestoreRequest) bool { return r.Backup != "" && r.Backup != api.LatestBackup }

// usable reports whether a restore may use a backup that candidates has returned. A backup that cannot be read is an
// error, because silently using an older backup would lose data.
func usable(m *manifest, r api.RestoreRequest) (bool, error) {
	if m.err != nil {
		return false, fmt.Errorf("backup %s cannot be read; name an older backup to use that: %w", m.ID, m.err)
	}
	return r.At.IsZero() || !m.Time.After(r.At), nil
}

// chooseForCluster returns the backup from which a whole cluster is restored.
func (s *Service) chooseForCluster(ctx context.Context, r api.RestoreRequest) (*manifest, error) {
	if byID(r) {
		return s.open(ctx, r.Cluster, r.Backup)
	}
	objects, err := s.candidates(ctx, r.Cluster, r)
	if err != nil {
		return nil, err
	}
	byCluster := map[string][]remote.Object{}
	for _, o := range objects {
		if id := remote.ClusterOf(o.Name); id == r.Cluster || id != s.node.ClusterID() {
			byCluster[id] = append(byCluster[id], o)
		}
	}
	var found []*manifest
	for _, id := range slices.Sorted(maps.Keys(byCluster)) {
		m, err := s.newestUsable(ctx, byCluster[id], r)
		if err != nil {
			return nil, err
		}
		// A cluster that was started for a restore and then abandoned has left empty backups.
		if m != nil && (m.Topics+m.Queues > 0 || len(byCluster) == 1) {
			found = append(found, m)
		}
	}
	switch len(found) {
	case 0:
		return nil, errors.New("the object store has no suitable backup of another cluster: `balsa backup list` " +
			"shows the backups")
	case 1:
		return found[0], nil
	}
	var clusters []string
	for _, m := range found {
		clusters = append(clusters, fmt.Sprintf("%s (last backup %s)", m.Cluster, m.ID))
	}
	return nil, fmt.Errorf("the object store has backups of several clusters: %s. Choose one with --cluster",
		some(clusters))
}

// newestUsable returns the newest complete backup, or the newest of any kind if partial ones are allowed or no backup
// is complete. It returns nil if there is none.
func (s *Service) newestUsable(ctx context.Context, objects []remote.Object, r api.RestoreRequest) (*manifest, error) {
	var partial *manifest
	for m, err := range s.readManifests(ctx, objects) {
		if err != nil {
			return nil, err
		}
		ok, err := usable(m, r)
		if err != nil {
			return nil, err
		}
		if ok && (m.complete() || r.AllowPartial) {
			return m, nil
		}
		if ok {
			partial = cmp.Or(partial, m)
		}
	}
	return partial, nil
}

// findTopic returns the newest backup that has the requested topic or queue with all its partitions.
func (s *Service) findTopic(ctx context.Context, r api.RestoreRequest) (*restorePlan, *meta.Topic, error) {
	source := r.Cluster
	if source == "" && !byID(r) {
		source = s.node.ClusterID()
	}
	objects, err := s.candidates(ctx, source, r)
	if err != nil {
		return nil, nil, err
	}
	lacking := map[string]bool{} // the images that do not have the topic
	for m, err := range s.readManifests(ctx, objects) {
		if err != nil {
			return nil, nil, err
		}
		if ok, err := usable(m, r); err != nil {
			return nil, nil, err
		} else if !ok || lacking[m.Image.SHA256] {
			continue
		}
		p := newPlan(r, backupContents{manifest: m})
		if p.image, err = m.readImage(ctx, s.store); err != nil {
			return nil, nil, err
		}
		t := findNamed(p.image, r.Topic, r.VHost, r.Queue)
		if t == nil {
			lacking[m.Image.SHA256] = true
			continue
		}
		if p.table, err = m.readTable(ctx, s.store); err != nil {
			return nil, nil, err
		}
		if whole := p.restrictTo(t); whole || r.AllowPartial || byID(r) {
			s.notePredecessor(ctx, p, t, objects)
			return p, t, nil
		}
	}
	advice := "`balsa backup list` shows the backups"
	if last := s.node.Image().Restore; source != "" && last != nil && last.Cluster != source {
		advice += ", and --cluster " + last.Cluster + " searches those from which this cluster was restored"
	} else if source != r.Cluster {
		advice += ", and --cluster searches those of another cluster"
	}
	return nil, nil, fmt.Errorf("no suitable backup contains %q: %s", r.Topic+r.Queue, advice)
}

// restrictTo removes the other topics from the plan's table, and reports whether the backup has all partitions of t.
func (p *restorePlan) restrictTo(t *meta.Topic) (whole bool) {
	whole = true
	transactions, unpaused := p.image.Topic(txn.Topic), false
	maps.DeleteFunc(p.table, func(key meta.PartitionKey, e *entry) bool {
		whole = whole && (key.Topic != t.ID || e.Missing == "")
		unpaused = unpaused || (transactions != nil && key.Topic == transactions.ID)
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
	return img.Topic(topic)
}

// notePredecessor mentions a deleted topic with the name of t. A producer may have created t automatically, and the
// operator then wants the other. The argument objects has the manifests from which the plan's was chosen.
func (s *Service) notePredecessor(ctx context.Context, p *restorePlan, t *meta.Topic, objects []remote.Object) {
	ctx, cancel := context.WithTimeout(ctx, historyTimeout)
	defer cancel()
	r := p.request
	older := objects[1+slices.IndexFunc(objects, func(o remote.Object) bool { return o.Name == p.manifest.name() }):]
	known := map[string]*meta.Topic{p.manifest.Image.SHA256: t}
	complete := true
	topicIn := func(m *manifest, err error) *meta.Topic {
		if err != nil || m.err != nil {
			complete = false
			return nil
		}
		if _, ok := known[m.Image.SHA256]; !ok {
			img, err := m.readImage(ctx, s.store)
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
		other := topicIn(s.readManifest(ctx, older[i]))
		return other == nil || other.ID != t.ID
	})
	for m, err := range s.readManifests(ctx, older[before:]) {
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
func (s *Service) noteNewer(ctx context.Context, p *restorePlan) {
	if byID(p.request) || p.request.AllowPartial {
		return
	}
	objects, err := s.candidates(ctx, p.manifest.Cluster, p.request)
	if err != nil || len(objects) == 0 || objects[0].Name == p.manifest.name() {
		return
	}
	if m, err := s.readManifest(ctx, objects[0]); err == nil && m.MissingCount > 0 {
		p.note("Backup %s is newer, but partial. With --allow-partial, such backups are used too.", m.ID)
	}
}

// earlierIntact returns the ID of the newest earlier backup that has records for the plan, and needs none of the lost
// objects for them. It returns "" if it finds none. The operator must choose it, because it lacks newer records.
func (s *Service) earlierIntact(ctx context.Context, p *restorePlan, lost map[string]error) string {
	ctx, cancel := context.WithTimeout(ctx, historyTimeout)
	defer cancel()
	objects, err := s.candidates(ctx, p.manifest.Cluster, api.RestoreRequest{At: p.manifest.Time})
	if err != nil {
		return ""
	}
	for m, err := range s.readManifests(ctx, objects) {
		if err != nil || ctx.Err() != nil {
			break
		}
		if !m.complete() {
			continue
		}
		t, err := m.readTable(ctx, s.store)
		if only := p.begin.Only; only != nil {
			maps.DeleteFunc(t, func(key meta.PartitionKey, _ *entry) bool { return key.Topic != only.From })
		}
		intact := err == nil && len(t) > 0
		for name := range t.objects(true) {
			intact = intact && lost[name] == nil
		}
		if intact {
			return m.ID
		}
	}
	return ""
}
