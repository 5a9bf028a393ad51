package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"time"

	"github.com/google/uuid"

	"github.com/balsa-broker/balsa/api"
	"github.com/balsa-broker/balsa/cluster"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/coordinator/txn"
	"github.com/balsa-broker/balsa/internal/words"
	"github.com/balsa-broker/balsa/remote"
)

// This file chooses the backup for a restore, checks that the restore can succeed, and starts it. It runs on the
// controller.

// A restored log names replicas and producers of the original cluster, which may have allocated more IDs since the
// backup. The restored cluster's counters skip ahead of them (safety rule T10).
const (
	skipReplicaIDs  = 1 << 24
	skipProducerIDs = meta.ProducerIDBlock << 32
)

// restorePlan is a restore that has not begun.
type restorePlan struct {
	manifest *manifest
	image    *meta.Image // of the backup
	table    table       // only the partitions that are restored
	begin    meta.BeginRestore
	bindings []meta.Command
	notes    []string
}

func (p *restorePlan) note(format string, args ...any) {
	p.notes = append(p.notes, fmt.Sprintf(format, args...))
}

func (s *Service) beginRestore(ctx context.Context, r api.RestoreRequest) (*api.Restore, error) {
	if err := checkRequest(r); err != nil {
		return nil, err
	}
	if err := s.users.Acquire(ctx, 1); err != nil {
		return nil, fmt.Errorf("obsolete objects are being deleted from the object store: try again later: %w", err)
	}
	defer s.users.Release(1)
	plan, err := s.planRestore(ctx, r)
	if err != nil {
		return nil, err
	}
	first := api.BackupProgress{Step: "starting", LeftMillis: -1}
	for _, e := range plan.table {
		first.Partitions, first.Bytes = first.Partitions+1, first.Bytes+e.size()
	}
	result := describeRestore(&meta.Restore{RestoreInfo: plan.begin.RestoreInfo, State: meta.RestoreImporting})
	result.Progress, result.Notes = first, plan.notes
	if r.DryRun {
		result.State, result.Started, result.Progress.Step = api.JobPlanned, time.Time{}, ""
		return result, nil
	}
	if err := s.node.Change(ctx, plan.begin)[0]; err != nil {
		return nil, err
	}
	s.log.Info("Restore started", "backup", plan.manifest.ID, "cluster", plan.manifest.Cluster, "topic", result.Topic)
	if err := cmp.Or(s.node.Change(ctx, plan.bindings...)...); err != nil {
		result.Notes = append(result.Notes, fmt.Sprintf("Not all bindings were restored: %v.", err))
	}
	return result, nil
}

func checkRequest(r api.RestoreRequest) error {
	longest := max(len(r.Backup), len(r.Cluster), len(r.Topic), len(r.Queue), len(r.VHost), len(r.As))
	switch {
	case longest > meta.MaxQueueName:
		return fmt.Errorf("a name has at most %d bytes", meta.MaxQueueName)
	case r.Topic != "" && r.Queue != "":
		return errors.New("name either a topic or a queue")
	case r.VHost != "" && r.Queue == "":
		return errors.New("a virtual host applies only to a queue")
	case r.As != "" && r.Topic == "" && r.Queue == "":
		return errors.New("only one topic or queue can be restored under another name")
	case !r.At.IsZero() && r.Backup != "" && r.Backup != api.LatestBackup:
		return errors.New("choose the backup either by its ID or by a time")
	}
	return nil
}

func (s *Service) planRestore(ctx context.Context, r api.RestoreRequest) (*restorePlan, error) {
	if running := s.node.Image().Restore; running.Running() {
		return nil, fmt.Errorf("another restore is running, from backup %s", running.Backup)
	}
	build := s.planCluster
	if r.Topic != "" || r.Queue != "" {
		build = s.planTopic
	}
	plan, err := build(ctx, r)
	err = s.explainExclusion(ctx, r, plan, err)
	if err != nil {
		return nil, err
	}
	m, img := plan.manifest, s.node.Image()
	if err := img.NeedsLevel(plan.image.Feature(meta.FeatureBalsa), "The contents of this backup"); err != nil {
		return nil, err
	}
	info := &plan.begin.RestoreInfo
	info.ID, info.Cluster, info.Backup = fmt.Sprintf("%016x", remote.Random()), m.Cluster, m.ID
	info.BackupTime, info.Started = m.Time.UnixMilli(), s.now().UnixMilli()
	if m.Cluster != img.ClusterID { // rule T10
		plan.begin.NextReplicaID = plan.image.NextReplicaID + skipReplicaIDs
	}
	if _, _, err := meta.Apply(img, img.Version+1, plan.begin); err != nil {
		return nil, err
	}
	if err := plan.checkMissing(r.AllowPartial); err != nil {
		return nil, err
	}
	return plan, s.checkObjects(ctx, plan)
}

// checkMissing removes the partitions that a partial backup lacks from the plan, if that is allowed.
func (p *restorePlan) checkMissing(allowed bool) error {
	var missing []string
	for _, key := range slices.SortedFunc(maps.Keys(p.table), compareKeys) {
		if t := p.image.TopicByID(key.Topic); t == nil {
			return fmt.Errorf("%s: %w: it has a topic that the metadata lacks", p.manifest.Table.Object, errDamaged)
		} else if e := p.table[key]; e.Missing != "" {
			missing = append(missing, fmt.Sprintf("%s-%d (%s)", t.Name, key.Partition, e.Missing))
			delete(p.table, key)
		}
	}
	switch {
	case len(missing) == 0:
	case allowed:
		p.note("The backup lacks %s. A missing partition is created empty.", some(missing))
	default:
		return fmt.Errorf("backup %s is partial: it lacks %s. Choose another backup, or pass --allow-partial",
			p.manifest.ID, some(missing))
	}
	return nil
}

// checkObjects returns an error unless all objects that the restore needs exist (safety rule T10).
func (s *Service) checkObjects(ctx context.Context, p *restorePlan) error {
	found, err := takeInventory(ctx, s.store, p.table.objects(true))
	if err != nil {
		return err
	}
	var lost []string
	for _, use := range p.table.uses() {
		last := slices.MaxFunc(use.extents, func(a, b *extent) int { return cmp.Compare(a.end(), b.end()) })
		if err := found.check(*last); err != nil { // rule T10
			problem := problemsOf(p.image, use.partitions, err)[0]
			lost = append(lost, fmt.Sprintf("%s-%d (%s)", problem.Topic, problem.Partition, problem.Problem))
		}
	}
	if len(lost) > 0 {
		slices.Sort(lost)
		return fmt.Errorf("backup %s cannot be restored, because it lacks objects of %s", p.manifest.ID, some(lost))
	}
	return nil
}

// some joins the first few items of a list.
func some(items []string) string { return words.List(items, 3) }

// candidates returns the manifests that a request allows, newest first. An empty cluster ID means all clusters.
func (s *Service) candidates(ctx context.Context, cluster string, r api.RestoreRequest) ([]remote.Object, error) {
	objects, err := s.listManifests(ctx, cluster)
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

func (s *Service) planCluster(ctx context.Context, r api.RestoreRequest) (*restorePlan, error) {
	// The state of this cluster is checked first, because it is the most likely mistake.
	img := s.node.Image()
	trial := meta.BeginRestore{RestoreInfo: meta.RestoreInfo{ID: "check"}}
	if _, _, err := meta.Apply(img, img.Version+1, trial); err != nil {
		return nil, err
	}
	m, err := s.chooseForCluster(ctx, r)
	if err != nil {
		return nil, err
	}
	p := &restorePlan{manifest: m}
	if p.image, err = m.readImage(ctx, s.store); err != nil {
		return nil, err
	}
	if p.table, err = m.readTable(ctx, s.store); err != nil {
		return nil, err
	}
	p.begin.NextProducerID = p.image.NextProducerID + skipProducerIDs // rule T10
	im := s.newImport(p.image, p.table)
	if _, err := im.topicCommands(""); err != nil {
		return nil, err
	}
	im.settingsCommand()
	p.notes = im.clusterNotes()
	return p, nil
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
		p := &restorePlan{manifest: m}
		if p.image, err = m.readImage(ctx, s.store); err != nil {
			return nil, nil, err
		}
		t := p.image.Topic(r.Topic)
		if r.Queue != "" {
			t = p.image.Queue(cmp.Or(r.VHost, meta.DefaultVHost), r.Queue)
		}
		if t == nil {
			lacking[m.Image.SHA256] = true
			continue
		}
		if p.table, err = m.readTable(ctx, s.store); err != nil {
			return nil, nil, err
		}
		if whole := p.restrictTo(t); whole || r.AllowPartial || byID(r) {
			return p, t, nil
		}
	}
	return nil, nil, fmt.Errorf("no suitable backup contains %q: `balsa backup list` shows the backups",
		r.Topic+r.Queue)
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

func (s *Service) planTopic(ctx context.Context, r api.RestoreRequest) (*restorePlan, error) {
	p, old, err := s.findTopic(ctx, r)
	if err != nil {
		return nil, err
	}
	if old.Internal {
		return nil, fmt.Errorf("%s is an internal topic, which is restored only with the whole cluster", old.Name)
	}
	img, im := s.node.Image(), s.newImport(p.image, p.table)
	im.countOnlyLiveBrokers()
	spec := cluster.TopicSpec{Name: cmp.Or(r.As, old.Name), Partitions: int32(len(old.Partitions))}
	spec.ReplicationFactor, spec.Configs = im.adapt(old)
	taken := img.Topic(spec.Name) != nil
	if old.Queue != nil {
		q := *old.Queue
		q.Name = cmp.Or(r.As, q.Name)
		setting, declaration := q.Config()
		spec.Name, spec.Configs[setting] = img.NewTopicName(q.Key()), declaration
		taken, p.begin.Queue = img.Queue(q.VHost, q.Name) != nil, q.Name
		if q.AutoDelete {
			p.note("The queue is auto-delete. If it had a consumer, it is deleted again unless one attaches at once.")
		}
	}
	if taken {
		return nil, fmt.Errorf("%q exists: delete it first, or restore under another name with --as",
			cmp.Or(p.begin.Queue, spec.Name))
	}
	placed, errs := s.node.CreateTopics(ctx, []cluster.TopicSpec{spec}, true)
	if errs[0] != nil {
		return nil, errs[0]
	}
	create := meta.CreateTopic{
		ID: meta.TopicID(uuid.New()), Name: spec.Name, Configs: spec.Configs, DefaultFactor: old.DefaultFactor,
	}
	for i := range placed[0].Partitions {
		create.Partitions = append(create.Partitions, placed[0].Partitions[i].Nodes())
	}
	p.begin.Topic, p.begin.Only = spec.Name, new(im.restoreTopic("", old, create))
	p.notes = append(p.notes, im.notes()...)
	if r.As == "" {
		p.planBindings(img, old.ID, create.ID)
	}
	return p, nil
}

// planBindings restores the bindings to a topic from those exchanges that still exist.
func (p *restorePlan) planBindings(img *meta.Image, from, to meta.TopicID) {
	var gone []string
	for bind := range p.image.AllBindings() {
		switch {
		case bind.Binding.Topic != from:
		case img.Exchange(bind.Source.VHost, bind.Source.Name) == nil:
			gone = append(gone, bind.Source.Name)
		default:
			bind.Binding.Topic = to
			p.bindings = append(p.bindings, bind)
		}
	}
	if len(gone) > 0 {
		slices.Sort(gone)
		p.note("The bindings from these exchanges are not restored, because the exchanges no longer exist: %s.",
			some(slices.Compact(gone)))
	}
}

func (s *Service) cancelRestore(ctx context.Context) (*api.Restore, error) {
	r := s.node.Image().Restore
	if !r.Running() {
		return nil, errors.New("no restore is running")
	}
	if err := s.advance(ctx, r, meta.RestoreCancelled); err != nil {
		return nil, err
	}
	return s.watch.describe(s.node.Image().Restore), nil
}

func (s *Service) advance(ctx context.Context, r *meta.Restore, to meta.RestoreState) error {
	return s.node.Change(ctx, meta.AdvanceRestore{ID: r.ID, State: to, At: s.now().UnixMilli()})[0]
}
