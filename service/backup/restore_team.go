package backup

// This file restores one virtual host into a running cluster (safety rule T20). Like the restore of a cluster, it first
// imports the metadata. Like that of one topic, it gives each topic a new ID, and replays the offsets of groups.

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/google/uuid"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/humanize"
	"github.com/balsa-broker/balsa/service/coordinator/group"
	"github.com/balsa-broker/balsa/service/coordinator/txn"
)

// teamImport turns one virtual host of a backup into commands for this cluster. They can be repeated, and never replace
// anything.
type teamImport struct {
	*metadataImport
	vhost string
	draft meta.Draft // this cluster after the commands so far

	// These lists name what is not restored.
	existing, strangers, refused []string
}

func (e *env) newTeamImport(b backupContents, vhost string, record restoreRecord, started time.Time) *teamImport {
	o := importOptions{alone: true, wholeTeam: record.WholeTeam, holds: record.Hold, started: started}
	im := &teamImport{metadataImport: newImport(e.node, b, o), vhost: vhost}

	// The draft must accept topics while the restore holds them up.
	private := im.target.WithTopics()
	private.Restore = nil
	im.draft = meta.NewDraft(private)
	im.draft.Unlimited()
	return im
}

// admits reports whether a principal that is no member of the team is known to be the same one as in the backup.
func (im *teamImport) admits(principal string) bool {
	same := im.manifest.Cluster == im.target.ClusterID
	if name, isUser := strings.CutPrefix(principal, "User:"); isUser {
		known, unchanged := im.backup.CompareUser(name, im.target.User(name))
		same = unchanged || (same && !known && im.target.User(name) == nil)
	}
	if !same {
		im.strangers = append(im.strangers, principal)
	}
	return same
}

// definitions returns the commands that precede the topics, in order. It omits those that this cluster refuses, such as
// a member whose login is taken. A team that is in use keeps its users, permissions and policies, because those of the
// backup may have been revoked.
func (im *teamImport) definitions() (accepted []meta.Command) {
	commands := im.backup.TeamExchanges(im.target, im.vhost)
	if im.wholeTeam {
		commands = append(im.backup.TeamDefinitions(im.target, im.vhost, im.admits), commands...)
	}
	for _, c := range commands {
		if _, err := im.draft.Apply(c); err != nil {
			im.refused = append(im.refused, err.Error())
		} else {
			accepted = append(accepted, c)
		}
	}
	return accepted
}

// plannedRestore stands for the ID of a restore in its plan.
const plannedRestore = "plan"

// restoredID returns the ID that a restore gives a topic. The next controller derives the same one.
func restoredID(restore string, from meta.TopicID) meta.TopicID {
	return meta.TopicID(uuid.NewSHA1(uuid.UUID(from), []byte(restore)))
}

// topics places the topics and queues whose names are free. It must follow definitions.
func (im *teamImport) topics(restore string) (commands []meta.RestoreTopic, _ error) {
	running := im.target.Restore
	im.target = im.draft.Image().WithTopics() // the holds depend on the restored policies
	disks := im.node.Disks()
	for t := range im.backup.TopicsIn(im.vhost) {
		create, img := meta.CreateTopic{ID: restoredID(restore, t.ID), Name: t.Name}, im.draft.Image()
		if !included(t) || (running.Running() && running.Created(create.ID)) {
			continue
		}

		// The topic of a queue shares its name with the topics of the default virtual host.
		exists := img.Topic(t.Name) != nil
		if t.Queue != nil {
			if exists {
				create.Name = img.NewTopicName(t.Queue.Key())
			}
			exists = img.DeclaredQueue(t.Queue.Key()) != nil
		}
		if exists {
			im.existing = append(im.existing, t.Name)
			continue
		}

		factor, configs := im.adapt(t)
		if t.Queue != nil {
			setting, declaration := t.Queue.Config()
			configs[setting] = declaration
		}
		nodes, err := meta.Place(img, len(t.Partitions), int(factor), im.usable, disks)
		if err == nil {
			create.Partitions, create.Configs = nodes, configs
			_, err = im.draft.Apply(create)
		}
		if refusal, ok := errors.AsType[*meta.Error](err); ok && refusal.Code == kerr.TopicAlreadyExists.Code {
			im.existing = append(im.existing, t.Name) // as another kind of thing
			continue
		}
		if err != nil {
			return nil, fmt.Errorf("placing topic %s: %w", t.Name, err)
		}
		im.planGrowth(t, &create)
		commands = append(commands,
			meta.RestoreTopic{Restore: restore, Topic: create, From: t.ID, Stored: im.stored(t)})
	}
	return commands, nil
}

// bindings returns the bindings to the restored topics and queues. A whole team also gets its other bindings.
func (im *teamImport) bindings(img *meta.Image, restore string) (commands []meta.Command) {
	for _, bind := range im.backup.AllBindings() {
		if bind.Source.VHost != im.vhost {
			continue
		}
		switch restored := img.TopicByID(restoredID(restore, bind.Binding.Topic)); {
		case restored != nil:
			bind.Binding.Topic = restored.ID
		case !im.wholeTeam, bind.Binding.Exchange == "" && img.TopicByID(bind.Binding.Topic) == nil:
			continue
		}
		commands = append(commands, bind)
	}
	return commands
}

// importTeam is importMetadata for one virtual host.
func (rs *restorer) importTeam(ctx context.Context, target *meta.Image) error {
	r := target.Restore
	b, err := rs.env.catalog.openContents(ctx, r)
	if err != nil {
		return err
	}
	im := rs.env.newTeamImport(b, r.Team(), recordOf(target, r.ID), time.UnixMilli(r.Started))
	definitions := im.definitions()
	placed, err := im.topics(r.ID)
	if err != nil {
		return err
	}

	// Users and ACLs come first, so that no topic is ever unprotected. A member precedes its parameters.
	var members, others, topics []meta.Command
	for _, c := range definitions {
		if _, isMember := c.(meta.SetUsers); isMember {
			members = append(members, c)
		} else {
			others = append(others, c)
		}
	}
	for _, t := range placed {
		topics = append(topics, t)
	}
	if err := rs.env.changeParameters(ctx, im.ownFactors...); err != nil {
		return err
	}
	for _, step := range [][]meta.Command{members, others, topics} {
		if err := cmp.Or(rs.env.node.Metadata.Change(ctx, step...)...); err != nil {
			return err
		}
	}

	// A user may have deleted a restored queue or exchange already.
	for _, err := range rs.env.node.Metadata.Change(ctx, im.bindings(rs.env.node.Image(), r.ID)...) {
		if err != nil && !errors.Is(err, meta.ErrNotFound) {
			return err
		}
	}
	shares := im.shares(rs.env.node.Image(), r.ID)
	if err := cmp.Or(rs.env.node.Metadata.Change(ctx, shares.commands...)...); err != nil {
		return err
	}
	if err := rs.env.node.Lease.Everywhere(ctx); err != nil {
		return err
	}
	return rs.advance(ctx, r, meta.RestoreLoading)
}

// ownGroups removes the offsets that the restore of a virtual host must not commit: those of other teams' groups, and
// those of the default virtual host unless they come from this cluster.
func ownGroups(img *meta.Image, groups map[string][]group.RestoredOffset) map[string][]group.RestoredOffset {
	if r := img.Restore; r.Team() != "" {
		maps.DeleteFunc(groups, func(name string, _ []group.RestoredOffset) bool {
			owner := meta.QualifierOf(name)
			return owner != r.Team() && (owner != meta.DefaultVHost || r.Cluster != img.ClusterID)
		})
	}
	return groups
}

// findTeam returns the newest backup that has the requested virtual host with all its partitions.
func (pl *planner) findTeam(ctx context.Context, r api.RestoreRequest) (*restorePlan, error) {
	source := r.Cluster
	if source == "" && !byID(r) {
		source = pl.env.node.ClusterID()
	}
	objects, err := pl.env.catalog.candidates(ctx, source, r)
	if err != nil {
		return nil, err
	}

	lacking := map[string]bool{} // the images that do not have the virtual host
	for m, err := range pl.env.catalog.readManifests(ctx, objects) {
		switch {
		case err != nil:
			return nil, err
		case m.err != nil:
			return nil, unreadable(m)
		case tooLate(m, r), lacking[m.Image.SHA256], m.VHost != "" && m.VHost != r.VHost:
			continue
		}
		p := newPlan(r, backupContents{manifest: m})
		if p.image, err = m.readImage(ctx, pl.env.store); err != nil {
			return nil, err
		}
		if !p.image.HasVHost(r.VHost) {
			lacking[m.Image.SHA256] = true
			continue
		}
		if p.table, err = m.readTable(ctx, pl.env.store); err != nil {
			return nil, err
		}
		if whole := p.restrictToTeam(r.VHost); whole || r.AllowPartial || byID(r) {
			return p, nil
		}
	}
	return nil, fmt.Errorf("no suitable backup contains the virtual host %q: `balsa backup list` shows the backups, "+
		"and --cluster searches those of another cluster", r.VHost)
}

// restrictToTeam is restrictTo for all topics of a virtual host.
func (p *restorePlan) restrictToTeam(vhost string) (whole bool) {
	whole = true
	unpaused := false
	maps.DeleteFunc(p.table, func(key meta.PartitionKey, e *entry) bool {
		switch t := p.image.TopicByID(key.Topic); {
		case t == nil: // checkMissing reports the damage
			return false
		case t.VHost() == vhost:
			whole = whole && e.Missing == ""
			return false
		case t.Name == group.Topic:
			p.groupLogs[key] = e
		case t.Name == txn.Topic:
			unpaused = true
		}
		return true
	})
	if unpaused {
		p.note("The backup could not pause all transactions. One that was ending at that time may be incomplete.")
	}
	return whole
}

func (pl *planner) planTeam(ctx context.Context, r api.RestoreRequest) (*restorePlan, error) {
	p, err := pl.findTeam(ctx, r)
	if err != nil {
		return nil, err
	}

	// Try the whole import on a draft.
	img := pl.env.node.Image()
	p.begin.Topic = meta.Qualify(r.VHost, "")
	p.record.WholeTeam = img.IsVacant(r.VHost)
	im := pl.env.newTeamImport(p.backupContents, r.VHost, p.record, pl.env.now())
	if _, err := im.draft.Apply(meta.SetVHost{Name: r.VHost, Exists: true}); err != nil {
		return nil, err
	}
	definitions := im.definitions()
	if p.topics, err = im.topics(plannedRestore); err != nil {
		return nil, err
	}
	if len(p.topics)+len(definitions) == 0 && img.HasVHost(r.VHost) {
		return nil, fmt.Errorf("the virtual host %q already has all topics and queues of backup %s, and a restore "+
			"overwrites nothing: delete them first, choose an earlier backup with --at, or restore one with --as",
			r.VHost, p.manifest.ID)
	}
	if err := checkCounts(im.draft.Image(), im.config); err != nil {
		return nil, err
	}
	if p.manifest.Cluster != img.ClusterID {
		if err := p.checkSecurity(img, im.config); err != nil {
			return nil, err
		}
	}

	// Only the logs of the new topics are downloaded.
	restored := map[meta.TopicID]bool{}
	for _, t := range p.topics {
		restored[t.From] = true
	}
	maps.DeleteFunc(p.table, func(key meta.PartitionKey, _ *entry) bool {
		return !restored[key.Topic] && p.image.TopicByID(key.Topic) != nil
	})
	p.offsets = p.image.Topic(group.Topic) != nil

	p.noteTeam(im, definitions)
	if !p.record.WholeTeam {
		p.planTeamACLs(img, im)
	}
	p.noteSettings(im.config)
	p.noteMirrorsOfTeam(r.VHost)
	p.noteHold(nil)
	return p, nil
}

// checkCounts refuses a restore after which the cluster would exceed its limits.
func checkCounts(after *meta.Image, limits *config.Broker) error {
	if after.TopicCount() > limits.MaxTopics() || after.PartitionCount > limits.MaxPartitions() {
		return fmt.Errorf("the cluster would have %s and %s, which exceeds balsa.max.topics or balsa.max.partitions",
			humanize.Plural(after.TopicCount(), "topic"), humanize.Plural(after.PartitionCount, "partition"))
	}
	return nil
}

// planTeamACLs protects each topic of a team that is in use as if it were restored alone.
func (p *restorePlan) planTeamACLs(img *meta.Image, im *teamImport) {
	settings := settingsOf(im.config)
	for _, t := range p.topics {
		alone := newPlan(p.request, p.backupContents)
		alone.planACLs(img, settings, p.image.TopicByID(t.From), im.draft.Image().TopicByID(t.Topic.ID))
		p.acls = append(p.acls, alone.acls...)
	}
	if len(p.acls) > 0 {
		p.note("The restored topics get %s of the backup that restrict access.", humanize.Plural(len(p.acls), "ACL"))
	}
}

// noteMirrorsOfTeam warns if the virtual host was still being copied from another cluster.
func (p *restorePlan) noteMirrorsOfTeam(vhost string) {
	for t := range p.image.TopicsIn(vhost) {
		if t.Mirrored() {
			p.noteMirrors(t)
			return
		}
	}
}

// noteTeam says what the restore of a virtual host creates, and what it leaves out.
func (p *restorePlan) noteTeam(im *teamImport, definitions []meta.Command) {
	// List what is created.
	names, rules := map[string][]string{}, 0
	for _, t := range p.topics {
		if old := p.image.TopicByID(t.From); old.Queue != nil {
			names["queues and streams"] = append(names["queues and streams"], old.Queue.Name)
		} else {
			names["topics"] = append(names["topics"], meta.PlainName(old.Name))
		}
	}
	for _, c := range definitions {
		switch c := c.(type) {
		case meta.SetUsers:
			names["users"] = append(names["users"], meta.PlainName(c.Changes[0].Name))
		case meta.SetExchange:
			names["exchanges"] = append(names["exchanges"], c.Name.Name)
		case meta.SetPolicy:
			names["policies"] = append(names["policies"], c.Name.Name)
		case meta.SetACLs:
			rules += len(c.Add)
		}
	}
	for _, kind := range slices.Sorted(maps.Keys(names)) {
		slices.Sort(names[kind])
		p.note("It creates these %s: %s.", kind, humanize.List(names[kind], 10))
	}
	if rules > 0 {
		p.note("It creates %s. Users and permissions that were revoked after the backup return.",
			humanize.Plural(rules, "ACL"))
	}
	shares := im.shares(im.draft.Image(), plannedRestore)
	if len(shares.restored) > 0 {
		p.note("It restores these shares: %s.", humanize.List(shares.restored, 10))
	}
	if p.offsets {
		p.note("Consumer groups continue from their offsets in the backup. Share groups start as in a new topic.")
	}

	// List what is not.
	if !im.wholeTeam {
		p.note("The virtual host is in use, so it keeps its users, permissions, policies and limits.")
	}
	var secrets []string
	for _, user := range p.manifest.WithoutSecret {
		if im.wholeTeam && meta.QualifierOf(user) == im.vhost {
			secrets = append(secrets, user)
		}
	}
	for _, n := range []struct {
		names  []string
		format string
	}{
		{im.existing, "These topics and queues exist, and stay as they are: %s."},
		{im.refused, "Warning: some definitions are not restored: %s"},
		{im.strangers, "These users are no members, and may not be the same here, so they get no permissions: %s."},
		{shares.omitted, "These shares are not restored: %s."},
		{secrets, "Warning: backups contain no RocketMQ secrets. Set them again with `balsa user secret` for: %s."},
	} {
		if len(n.names) > 0 {
			p.note(n.format, someDistinct(n.names))
		}
	}
	if x := p.manifest.Excluded; x.Count > 0 {
		p.note("The backup lacks the topics and queues that match %s (balsa.backup.topics.exclude).", x.Patterns)
	}
	p.notes = append(p.notes, im.notes()...)

	// A registry that exists is not replaced.
	served := meta.Qualify(im.vhost, im.config.SchemaTopic())
	if slices.Contains(im.existing, served) {
		p.checkSchemas(im.node.Image(), served, &meta.Topic{})
	}
	hasHalfMessages := func(t meta.RestoreTopic) bool { return p.image.TopicByID(t.From).Queue.RefusesClients() }
	if slices.ContainsFunc(p.topics, hasHalfMessages) {
		p.noteHalfMessages(p.image)
	}
}
