package backup

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/google/uuid"

	"github.com/balsa-broker/balsa/cluster/admin"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/humanize"
	"github.com/balsa-broker/balsa/segment/remote"
)

// planner turns the request for a restore into a checked restorePlan, on the controller.
type planner struct {
	env      *env
	damage   *damageTracker
	claims   *Claims
	registry Registry // may be nil
}

// A restored log names replicas and producers of the original cluster, which may have allocated more IDs since the
// backup. The restored cluster's counters skip ahead of them (safety rule T10).
const (
	skipReplicaIDs  = 1 << 24
	skipProducerIDs = meta.ProducerIDBlock << 32
)

// restorePlan is a restore that has not begun.
type restorePlan struct {
	backupContents // its table has only the partitions that are restored
	request        api.RestoreRequest

	acls      []meta.ACL // for a single topic, as are factors, bindings and offsets
	factors   []meta.Parameter
	bindings  []meta.Command
	offsets   bool
	groupLogs table  // from which the offsets of a single topic are read
	schemaLog *entry // of the registry in the backup of a single topic, or nil
	begin     meta.BeginRestore
	record    restoreRecord

	topics  []meta.RestoreTopic // a whole cluster places them again when it creates them
	missing []api.BackupProblem
	notes   []string
}

func newPlan(r api.RestoreRequest, b backupContents) *restorePlan {
	return &restorePlan{backupContents: b, request: r, groupLogs: table{}, record: restoreRecord{Hold: !r.NoHold}}
}

func (p *restorePlan) note(format string, args ...any) {
	p.notes = append(p.notes, fmt.Sprintf(format, args...))
}

// some joins the first few items of a list.
func some(items []string) string { return humanize.List(items, 3) }

// someDistinct is some for an unsorted list with repetitions.
func someDistinct(items []string) string {
	return some(slices.Compact(slices.Sorted(slices.Values(items))))
}

func (pl *planner) plan(ctx context.Context, r api.RestoreRequest) (*restorePlan, error) {
	if running := pl.env.node.Image().Restore; running.Running() {
		return nil, fmt.Errorf("another restore is running, from backup %s", running.Backup)
	}
	build := pl.planCluster
	if r.Topic != "" || r.Queue != "" {
		build = pl.planTopic
	} else if r.VHost != "" {
		build = pl.planTeam
	}
	plan, err := build(ctx, r)
	if err != nil {
		return nil, err
	}
	m, img := plan.manifest, pl.env.node.Image()
	if err := img.NeedsLevel(plan.image.Feature(meta.FeatureBalsa), "The contents of this backup"); err != nil {
		return nil, err
	}
	info := &plan.begin.RestoreInfo
	info.ID, info.Cluster, info.Backup = fmt.Sprintf("%016x", remote.Random()), m.Cluster, m.ID
	info.BackupTime, info.Started = m.Time.UnixMilli(), pl.env.now().UnixMilli()
	if m.Cluster != img.ClusterID { // rule T10
		plan.begin.NextReplicaID = plan.image.NextReplicaID + skipReplicaIDs
	}
	if _, _, err := meta.Apply(img, img.Version+1, plan.begin); err != nil {
		return nil, err
	}
	if err := plan.checkMissing(r.AllowPartial); err != nil {
		return nil, err
	}
	pl.noteNewer(ctx, plan)
	if err := pl.checkRoom(ctx, plan); err != nil {
		return nil, err
	}
	// The objects are checked only after they are claimed (safety rule T12).
	claims, err := pl.claims.claim(ctx, plan)
	if err == nil {
		err = pl.checkObjects(ctx, plan)
	}
	if err != nil {
		pl.env.store.Withdraw(ctx, claims)
	}
	return plan, err
}

func (pl *planner) planCluster(ctx context.Context, r api.RestoreRequest) (*restorePlan, error) {
	// The state of this cluster is checked first, because it is the most likely mistake.
	img := pl.env.node.Image()
	trial := meta.BeginRestore{ID: "check"}
	if _, _, err := meta.Apply(img, img.Version+1, trial); err != nil {
		return nil, err
	}
	m, err := pl.env.catalog.chooseForCluster(ctx, r)
	if err != nil {
		return nil, err
	}
	if m.VHost != "" {
		return nil, fmt.Errorf("backup %s has only one virtual host: add --vhost %s", m.ID, humanize.Shell(m.VHost))
	}
	b, err := pl.env.catalog.readContents(ctx, m)
	if err != nil {
		return nil, err
	}
	p := newPlan(r, b)
	if m.empty() {
		p.note("Warning: this backup has no topics and no queues. `balsa backup list` shows the others.")
	}
	if x := m.Excluded; x.Count > 0 {
		p.note("These topics and queues are not restored, because balsa.backup.topics.exclude has excluded them from "+
			"the backup (%d in total): %s.", x.Count, humanize.List(x.Names, maxListed))
	}
	p.begin.NextProducerID = p.image.NextProducerID + skipProducerIDs // rule T10
	im := newImport(pl.env.node, b, importOptions{holds: p.record.Hold, started: pl.env.now()})
	if p.topics, err = im.topicCommands(""); err != nil {
		return nil, err
	}
	p.notes = append(p.notes, im.clusterNotes()...)
	p.noteSettings(im.config)
	if err := cmp.Or(p.checkSecurity(img, im.config), p.checkLogins(img), p.planUsers(img)); err != nil {
		return nil, err
	}
	p.planOffsets()
	p.noteMirrors(nil)
	p.noteHold(nil)
	return p, nil
}

func (pl *planner) planTopic(ctx context.Context, r api.RestoreRequest) (*restorePlan, error) {
	p, old, err := pl.findTopic(ctx, r)
	if err != nil {
		return nil, err
	}
	if old.Internal {
		return nil, fmt.Errorf("%s is an internal topic, which is restored only with the whole cluster", old.Name)
	}
	o := importOptions{alone: true, renamed: p.renames(), holds: p.record.Hold, started: pl.env.now()}
	img, im := pl.env.node.Image(), newImport(pl.env.node, p.backupContents, o)
	spec := admin.TopicSpec{Name: cmp.Or(r.As, old.Name), Partitions: int32(len(old.Partitions))}
	spec.ReplicationFactor, spec.Configs = im.adapt(old)
	if spec.Name != old.Name && meta.PlainName(spec.Name) != im.config.SchemaTopic() {
		delete(spec.Configs, config.SchemaRegistry) // The copy is an ordinary topic.
	}
	restored := &meta.Topic{ID: meta.TopicID(uuid.New()), Name: spec.Name}
	taken := img.Topic(spec.Name) != nil
	if old.Queue != nil {
		q := *old.Queue
		q.Name = cmp.Or(r.As, q.Name)
		if r.Topic != "" { // then As is a stored name
			q.Name = strings.TrimPrefix(q.Name, meta.Qualify(q.VHost, ""))
		}
		setting, declaration := q.Config()
		spec.Name, spec.Configs[setting] = img.NewTopicName(q.Key()), declaration
		taken, p.begin.Queue = img.Queue(q.VHost, q.Name) != nil, q.Name
		restored.Name, restored.Queue = spec.Name, &q
	}
	if taken {
		return nil, fmt.Errorf("%q exists: delete it first, or restore under another name with --as",
			cmp.Or(p.begin.Queue, spec.Name))
	}
	placed, errs := pl.env.node.Admin.CreateTopics(ctx, []admin.TopicSpec{spec}, true)
	if errs[0] != nil {
		return nil, errs[0]
	}
	create := meta.CreateTopic{ID: restored.ID, Name: spec.Name, Configs: spec.Configs}
	for i := range placed[0].Partitions {
		create.Partitions = append(create.Partitions, placed[0].Partitions[i].Nodes())
	}
	im.planGrowth(old, &create)
	p.factors = im.ownFactors
	p.begin.Topic, p.begin.Only = spec.Name, &meta.RestoreTopic{Topic: create, From: old.ID, Stored: im.stored(old)}
	p.notes = append(p.notes, im.notes()...)
	p.topics = []meta.RestoreTopic{*p.begin.Only}
	if p.manifest.Cluster != img.ClusterID {
		if err := p.checkSecurity(img, im.config); err != nil {
			return nil, err
		}
	}
	p.planSurroundings(img, im.config, old, restored)
	served := meta.Qualify(meta.QualifierOf(old.Name), im.config.SchemaTopic())
	if shared := p.checkSchemas(img, served, old); shared != nil {
		pl.noteDeletedSchemas(ctx, p, shared, old)
	}
	return p, nil
}

func (p *restorePlan) renames() bool {
	r := p.request
	return r.As != "" && r.As != r.Topic+r.Queue
}

// planSurroundings plans what belongs to a single topic apart from its log.
func (p *restorePlan) planSurroundings(img *meta.Image, settings *config.Broker, old, restored *meta.Topic) {
	if !p.renames() {
		p.planBindings(img, old.ID, restored.ID)
		p.noteHalfMessages(img)
	} else {
		p.record.Selection = "--topic " + old.Name + " --as " + humanize.Shell(p.request.As)
	}
	if !old.HasLedger() {
		p.noteSettings(settings)
		p.planOffsets()
	}
	p.planACLs(img, settingsOf(settings), old, restored)
	p.noteMirrors(old)
	p.noteHold(restored)
}

// planBindings restores the bindings to a topic from those exchanges that still exist.
func (p *restorePlan) planBindings(img *meta.Image, from, to meta.TopicID) {
	var gone []string
	for _, bind := range p.image.AllBindings() {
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
		p.note("The bindings from these exchanges are not restored, because the exchanges no longer exist: %s.",
			someDistinct(gone))
	}
}
