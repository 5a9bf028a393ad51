package mirror

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/balsa-broker/balsa/cluster/admin"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/humanize"
)

const (
	// settingsPerRound is the number of topics whose settings a round compares, besides those that are being promoted.
	settingsPerRound = 200
	// topicsPerRequest is the number of topics that are created together.
	topicsPerRequest = 1000
	// absentRounds is how many rounds must miss a topic before it is stopped. One broker's metadata may be outdated.
	absentRounds = 2
)

// sourceChanged begins the reasons for stopping a topic that no longer hold if the source's topic reappears.
const sourceChanged = "the source's topic "

// topicMemory is what a worker remembers about a linked topic between rounds.
type topicMemory struct {
	absent       int // consecutive rounds in which the source's topic was missing
	settingsRead time.Time
	promoting    bool   // it was being promoted when its settings were last read
	heldSince    uint64 // the generation of the link under which the source has had a hold, or 0
	leftOut      []api.MirrorNotice
	ends         []int64
	still        time.Time // when ends was first read
	digests      []uint64  // of the images that the partitions of a queue have, as far as that is known
}

// selects reports whether a mirror should have a copy of a topic of the source.
func (r *round) selects(name string) bool {
	t := r.source[name]
	return t != nil && !t.internal && r.config.CopiesTopic(name)
}

// createTopics creates the copies of the source's new topics. A queue is not linked if its ledger cannot be read.
func (w *worker) createTopics(ctx context.Context, r *round) error {
	img := w.node.Image()
	r.noteOmittedSchemas(img, w.source.names.qualify(w.node.Config().SchemaTopic()))
	var names []string
	room := meta.MaxMirrorTopics - len(slices.Collect(img.MirrorTopics(w.name)))
	temporary := w.temporary
	w.temporary = map[meta.TopicID]bool{}
	for _, name := range sortedKeys(r.source) {
		switch t, from := img.Topic(name), r.source[name]; {
		case temporary[from.id]:
			w.temporary[from.id] = true
		case !r.selects(name), r.isLinked(t, w.name):
		case t == nil && r.hasLeft(w.mirror(img), name):
			r.leaveOut("topic", name, fmt.Sprintf("it was promoted, and then deleted in this cluster. Exclude it from the "+
				"mirror, or copy it again with `balsa mirror reset %s --topics %s`", w.name, only(name)))
		case t != nil && t.HasLedger() && w.source.balsa:
		case t.HoldsRegistry() && !t.Mirrored():
			r.leaveOut("topic", name, "it holds the schema registry of this cluster. "+ownRegistryAdvice(name))
		case t != nil: // rule M13
			r.leaveOut("topic", name, fmt.Sprintf("this cluster already has a topic of that name. Save its records if "+
				"they are needed, and replace it with `balsa mirror reset %s --topics %s --force`", w.name, only(name)))
		case renamingOf(r.config).refusesTopic(from.inSource) != "":
			r.leaveOut("topic", name, renamingOf(r.config).refusesTopic(from.inSource))
		case len(from.leaders) == 0:
			r.leaveOut("topic", name, fmt.Sprintf("the source does not list its partitions: %v", from.err))
		case r.exposes:
			r.leaveOut("topic", name, "more clients could read it here than in the source. "+securityRemedy)
		case len(names) >= room:
			r.leaveOut("topic", name, fmt.Sprintf("a mirror copies at most %d topics", meta.MaxMirrorTopics))
		default:
			names = append(names, name)
		}
	}
	for some := range slices.Chunk(names, topicsPerRequest) {
		if err := w.create(ctx, r, some); err != nil {
			return err
		}
	}
	return w.rememberTopics(ctx, r)
}

func (w *worker) create(ctx context.Context, r *round, names []string) error {
	settings, refused, err := w.source.settings(ctx, names)
	if err := cmp.Or(err, w.checkUnaltered()); err != nil {
		return err
	}
	var specs []admin.TopicSpec
	kept := keptTopics(w.mirror(w.node.Image()))
	for _, name := range names {
		if errors.Is(refused[name], kerr.UnknownTopicOrPartition) { // it has just been deleted
			continue
		}
		if settings[name] == nil { // without its settings, the copy might delete records that the source keeps
			r.leaveOut("topic", name, cmp.Or(refused[name], errors.New("the source sent no settings")).Error())
			continue
		}
		overrides, _ := usableSettings(settings[name], r.config, w.node.Config())
		spec := admin.TopicSpec{
			Name: name, Partitions: int32(len(r.source[name].leaders)), ReplicationFactor: r.config.ReplicationFactor,
			Configs: overrides,
		}
		queue, invalid := meta.ParseQueue(name, overrides) // CreateTopics rejects an invalid declaration
		switch refusal := w.source.names.refusesQueue(queue, invalid); {
		case isTemporary(queue):
			w.temporary[r.source[name].id] = true
			continue
		case refusal != "":
			r.leaveOut("topic", name, refusal)
			continue
		case queue != nil && !queue.Stream && r.ledgers == nil:
			delete(spec.Configs, config.RestoreHold) // it has no messages to protect
		default:
			spec.Origin = &meta.MirrorOrigin{Mirror: w.name, SourceID: r.source[name].id, At: time.Now().UnixMilli()}
			kept[name].applyTo(&spec, w.node.Image())
		}
		specs = append(specs, spec)
	}
	_, errs := w.node.Admin.CreateTopics(ctx, specs, false)
	created := 0
	for i, failed := range errs {
		if _, rejected := errors.AsType[*meta.Error](failed); rejected {
			r.leaveOut("topic", specs[i].Name, failed.Error()+kept[specs[i].Name].advice())
			continue
		}
		err, created = cmp.Or(err, failed), created+1
	}
	if created > 0 {
		w.hurried = time.Now()
	}
	if err != nil {
		return fmt.Errorf("creating topics: %w", err)
	}
	if created > 0 {
		w.log.Info("Created the copies of topics", "topics", created)
	}
	return nil
}

// isTemporary reports whether a queue, which may be nil, belongs to a connection or a process of the source.
func isTemporary(q *meta.Queue) bool { return q != nil && (q.Run != 0 || q.Exclusive) }

// followTopics finds the source of each linked topic, and copies new partitions and changed settings.
func (w *worker) followTopics(ctx context.Context, r *round) error {
	img := w.node.Image()
	maps.DeleteFunc(w.topics, func(id meta.TopicID, _ *topicMemory) bool { return img.TopicByID(id) == nil })
	var copying, missing []*meta.Topic
	stops := map[meta.TopicID]string{}
	for t := range img.MirrorTopics(w.name) {
		if w.topics[t.ID] == nil {
			w.topics[t.ID] = &topicMemory{}
		}
		link, from := t.Mirror, r.source[t.Name]
		same := from != nil && (link.SourceID == meta.TopicID{} || link.SourceID == from.id)
		switch {
		case !t.Mirrored():
			if same && (watched(t) || !link.FailedOver) { // its groups may move as long as there are rounds
				r.copies[t.ID] = &copyRead{}
			}
		case link.Stopped != "" && !strings.HasPrefix(link.Stopped, sourceChanged):
		case t.HasLedger() && r.isDeleted(t):
			r.deleted[t.ID] = true
		case from != nil && !same && from.id != (meta.TopicID{}): // rule M3
			stops[t.ID] = sourceChanged + "was deleted and created again"
		case link.Stopped != "":
			if same && link.SourceID != (meta.TopicID{}) && len(from.leaders) >= len(t.Partitions) {
				stops[t.ID] = ""
			}
		case !same || len(from.leaders) < len(t.Partitions):
			missing = append(missing, t)
		default:
			w.topics[t.ID].absent = 0
			r.copies[t.ID] = &copyRead{}
			copying = append(copying, t)
		}
	}
	absent := w.checkMissing(ctx, r, missing, stops)
	return cmp.Or(w.setStops(ctx, stops), w.growTopics(ctx, r, copying), w.followSettings(ctx, r, copying), absent)
}

// checkMissing asks the source about topics that its list lacks, because the list also omits the topics that the user
// may not see. It adds the deleted topics to stops, and returns an error if the round must wait for others.
func (w *worker) checkMissing(
	ctx context.Context, r *round, missing []*meta.Topic, stops map[meta.TopicID]string,
) error {
	if len(missing) == 0 {
		return nil
	}
	var names []string
	for _, t := range missing {
		names = append(names, t.Name)
	}
	described, err := w.source.describe(ctx, names)
	if err != nil {
		return err
	}
	for _, t := range missing {
		from, memory := described[t.Name], w.topics[t.ID]
		reason, cause := "", fmt.Errorf("topic %s is missing from the source's metadata", t.Name)
		switch {
		case from == nil || errors.Is(from.err, kerr.UnknownTopicOrPartition):
			reason = sourceChanged + "was deleted"
		case from.err == nil && len(from.leaders) < len(t.Partitions):
			reason = sourceChanged + "has fewer partitions than the copy"
		case errors.Is(from.err, kerr.TopicAuthorizationFailed):
			cause = errTopicDenied
		}
		if reason != "" {
			memory.absent++
		}
		if reason != "" && memory.absent >= absentRounds {
			stops[t.ID] = reason
		} else {
			err = cmp.Or(err, r.skipTopic(t, w.name, cause))
		}
	}
	return err
}

// setStops stops topics, or resumes those whose reason is empty.
func (w *worker) setStops(ctx context.Context, stops map[meta.TopicID]string) error {
	return w.update(ctx, func(img *meta.Image, _ *meta.Mirror, c *meta.UpdateMirror) error {
		for id, reason := range stops {
			if t := img.TopicByID(id); t != nil && t.Mirrored() && t.Mirror.Stopped != reason {
				relink(c, t, func(link *meta.TopicMirror) { link.Stopped = reason })
				w.log.Warn("The source of a mirrored topic has changed", "topic", t.Name, "stopped", reason != "", "why", reason)
			}
		}
		return unlessEmpty(c)
	})
}

func (w *worker) growTopics(ctx context.Context, r *round, topics []*meta.Topic) (err error) {
	for _, t := range topics {
		count := len(r.source[t.Name].leaders)
		if count == len(t.Partitions) {
			continue
		}
		failed := w.node.Admin.GrowTopic(ctx, t.Name, int32(count), nil, false)
		if _, rejected := errors.AsType[*meta.Error](failed); rejected {
			r.leaveOut("topic", t.Name, "its new partitions cannot be created: "+failed.Error())
			continue
		}
		err, w.hurried = cmp.Or(err, failed), time.Now()
	}
	return err
}

// followSettings compares the settings of the topics that have waited longest, and of those whose promotion has begun.
func (w *worker) followSettings(ctx context.Context, r *round, topics []*meta.Topic) error {
	slices.SortStableFunc(topics, func(a, b *meta.Topic) int {
		return w.topics[a.ID].settingsRead.Compare(w.topics[b.ID].settingsRead)
	})
	var due []*meta.Topic
	var names []string
	for i, t := range topics {
		if i < settingsPerRound || (t.Mirror.Phase == meta.MirrorPromoting && !w.topics[t.ID].promoting) {
			due, names = append(due, t), append(names, t.Name)
		}
	}
	settings, refused, err := w.source.settings(ctx, names)
	if err != nil {
		return err
	}
	for _, t := range due {
		if err := w.checkUnaltered(); err != nil {
			return err
		}
		memory := w.topics[t.ID]
		failed := cmp.Or(refused[t.Name], errors.New("the source sent no settings"))
		if mirror := valueOf(settings[t.Name], config.MirrorName); mirror != "" {
			r.sourceMirrors[mirror] = true
		}
		memory.leftOut = nil
		if settings[t.Name] != nil {
			memory.leftOut, failed = w.applySettings(ctx, r.config, t, settings[t.Name])
		}
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if failed != nil {
			memory.leftOut = append(memory.leftOut, api.MirrorNotice{Kind: "setting", Name: "*", Reason: failed.Error()})
		}
		memory.settingsRead, memory.promoting = r.began, t.Mirror.Phase == meta.MirrorPromoting
	}
	affected := map[api.MirrorNotice][]string{}
	for _, t := range topics {
		r.copies[t.ID].promoting = t.Mirror.Phase == meta.MirrorPromoting
		for _, notice := range w.topics[t.ID].leftOut {
			affected[notice] = append(affected[notice], t.Name)
		}
	}
	for notice, names := range affected {
		r.leaveOut(notice.Kind, notice.Name, fmt.Sprintf("%s (%s)", notice.Reason, someNames("topic", names)))
	}
	return nil
}

func (w *worker) applySettings(
	ctx context.Context, m *config.Mirror, t *meta.Topic, source []sourceSetting,
) ([]api.MirrorNotice, error) {
	overrides, leftOut := usableSettings(source, m, w.node.Config())
	changes := settingChanges(t.Configs, overrides, hiddenSettings(source, m), m)
	if t.Mirror.Adopted {
		keepOwnSettings(changes, t.Configs, source, w.node.Config())
	}
	if kind, _ := config.HoldOf(overrides); kind != config.HoldNone {
		w.topics[t.ID].heldSince = t.Mirror.Generation
	} else if t.Mirror.Adopted && t.OnHold() && w.topics[t.ID].heldSince != t.Mirror.Generation { // rule M17
		const reason = "only this cluster has the hold, so it may have the last copy of the records. Accept this " +
			"entry to keep them, or let them expire with `balsa backup resume`"
		leftOut = append(leftOut, api.MirrorNotice{Kind: api.NoticeSetting, Name: config.RestoreHold, Reason: reason})
		delete(changes, config.RestoreHold)
	}
	if isTiered(source) && !m.Tiering && !config.Tiered(t.Configs) {
		const reason = "this cluster keeps all records on its disks, unless the mirror has " + config.MirrorTiering + "=true"
		leftOut = append(leftOut, api.MirrorNotice{Kind: api.NoticeSetting, Name: config.RemoteStorageEnable, Reason: reason})
	}
	if now := w.node.Image().TopicByID(t.ID); len(changes) == 0 || now == nil || !now.Mirrored() {
		return leftOut, nil
	}
	return leftOut, w.node.Admin.AlterConfigs(ctx, admin.ResourceTopic, t.Name, changes, false)
}

// someNames returns a phrase such as "topics a, b, c and 7 more". It sorts the names.
func someNames(noun string, names []string) string {
	slices.Sort(names)
	if len(names) != 1 {
		noun += "s"
	}
	return noun + " " + humanize.List(names, 3)
}

// only returns the argument of --topics that selects just one topic. A dot in a name would match any character.
func only(topic string) string { return humanize.Shell(regexp.QuoteMeta(topic)) }
