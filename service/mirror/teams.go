package mirror

// This file translates the names of a mirror that copies from or into a team (rule M21). Only the type source, the
// fetcher and a verification know the source's names. Everything else uses the stored names of this cluster.

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
)

// renaming maps the names of one virtual host of the source to those of one virtual host here. The zero value keeps all
// names, including qualified ones.
type renaming struct {
	from, into string
	userPrefix string // of the users' names on the side that is a team
}

func renamingOf(m *config.Mirror) renaming {
	if !m.Renames() {
		return renaming{}
	}
	return renaming{from: m.SourceVHost, into: m.VHost, userPrefix: m.UserPrefix}
}

func (n renaming) renames() bool { return n.into != "" }

// qualify returns the stored name of something in the virtual host that receives the copies.
func (n renaming) qualify(name string) string {
	return meta.Qualify(cmp.Or(n.into, meta.DefaultVHost), name)
}

// local returns the name of the copy of a group or topic. It returns false if the mirror does not see the name.
func (n renaming) local(name string) (string, bool) {
	if !n.renames() {
		return name, true
	}
	name, inside := strings.CutPrefix(name, meta.Qualify(n.from, ""))

	// A team can give a group a name with a qualifier, which would belong to another team here.
	escapes := n.into == meta.DefaultVHost && meta.QualifierOf(name) != meta.DefaultVHost
	return n.qualify(name), inside && !escapes
}

// localTopic is local, but internal topics belong to no team.
func (n renaming) localTopic(name string) (string, bool) {
	if meta.IsInternalTopic(name) {
		return name, true
	}
	return n.local(name)
}

// sourceTopic is the inverse of localTopic.
func (n renaming) sourceTopic(local string) string {
	if !n.renames() || meta.IsInternalTopic(local) {
		return local
	}
	return meta.Qualify(n.from, strings.TrimPrefix(local, n.qualify("")))
}

func (n renaming) sourceTopics(local []string) []string {
	names := slices.Clone(local) // nil stays nil
	for i, name := range names {
		names[i] = n.sourceTopic(name)
	}
	return names
}

// localGroup gives a group and its topics their local names. The mirror must see the group.
func (n renaming) localGroup(g *sourceGroup) {
	g.name, _ = n.local(g.name)
	offsets, topics := g.offsets, g.topics
	g.offsets, g.topics = nil, nil
	for _, o := range offsets {
		if topic, ok := n.local(o.topic); ok { // replacing the qualifier keeps the order
			o.topic = topic
			g.offsets = append(g.offsets, o)
		}
	}
	for _, name := range topics {
		if topic, ok := n.local(name); ok {
			g.topics = append(g.topics, topic)
		}
	}
}

// plainACL returns a rule of one side without that side's qualifier and prefix. It returns false for a rule that the
// other side cannot express, because it names queues, or reaches beyond the virtual host.
func (n renaming) plainACL(a meta.ACL, vhost string) (meta.ACL, bool) {
	if !n.renames() {
		return a, true
	}
	if _, scoped := a.Scope(); scoped || a.VHost() != vhost || meta.HomeOf(a.Principal) != vhost {
		return a, false
	}

	a = a.Local()
	hasPrefix := true
	if user, named := strings.CutPrefix(a.Principal, "User:"); named && user != "*" && vhost != meta.DefaultVHost {
		user, hasPrefix = strings.CutPrefix(user, n.userPrefix)
		a.Principal = "User:" + user
	}

	// What remains must not name a virtual host either.
	_, scoped := a.Scope()
	isPlain := !scoped && a.VHost() == meta.DefaultVHost && meta.HomeOf(a.Principal) == meta.DefaultVHost
	return a, hasPrefix && isPlain
}

// localACL returns the stored form of a result of plainACL.
func (n renaming) localACL(a meta.ACL) meta.ACL {
	if !n.renames() {
		return a
	}
	if user, named := strings.CutPrefix(a.Principal, "User:"); named && user != "*" {
		a.Principal = "User:" + n.login(user)
	}
	return a.Qualified(n.into)
}

// login returns the name with which a user logs in here. The argument is its name without a qualifier or prefix.
func (n renaming) login(user string) string {
	if n.into == meta.DefaultVHost {
		return user
	}
	return n.userPrefix + user
}

// untranslatable returns the entry for a rule of the source that plainACL has refused, if it concerns the copied names.
func (n renaming) untranslatable(a meta.ACL) []api.MirrorNotice {
	if vhost := a.VHost(); vhost != n.from && vhost != meta.EveryVHost {
		return nil
	}
	notice := api.MirrorNotice{
		Kind: api.NoticeACL, Name: a.String(),
		Reason: "between virtual hosts, a mirror copies only Kafka's ACLs for their own users",
	}
	if !a.Allow { // without it, the copies may be open to more users
		notice.Kind = api.NoticeWideACL
		notice.Reason += ". Create an equivalent one here, and accept this entry"
	}
	return []api.MirrorNotice{notice}
}

// refusesTopic returns why a topic cannot be copied, or "". The argument is its name in the source.
func (n renaming) refusesTopic(inSource string) string {
	if !n.renames() || meta.QualifierOf(inSource) == n.from {
		return ""
	}
	return "it belongs to a team of the source. Exclude it, and copy that team with a mirror of its own, which has " +
		"--from-vhost"
}

// refusesQueue returns why the declaration of a topic cannot be copied, or "". The queue may be nil.
func (n renaming) refusesQueue(q *meta.Queue, invalid error) string {
	if !n.renames() || (invalid == nil && (q == nil || (q.Stream && q.VHost == n.into))) {
		return ""
	}
	return "a mirror does not move the declaration of a queue or stream to another virtual host. Create it with " +
		"`balsa definitions import --rename-vhost`, and exclude it from the mirror"
}

// check returns an error unless this cluster can receive the copies.
func (n renaming) check(img *meta.Image) error {
	betweenTeams := n.into != meta.DefaultVHost && n.from != meta.DefaultVHost
	switch {
	case !n.renames():
		return nil
	case n.userPrefix != "" && betweenTeams:
		return errors.New("the users of a team keep their names when it is copied into another team")
	case !img.HasVHost(n.into):
		return fmt.Errorf("there is no virtual host %.300q; `balsa vhost create` creates it", n.into)
	}
	return img.NeedsLevel(meta.TeamsLevel, "Mirrors from or into a virtual host")
}

// checkRenaming checks the settings of a mirror that decide about the names of its copies.
func checkRenaming(img *meta.Image, settings map[string]string) error {
	m := config.ResolveMirror(settings)
	if m.UserPrefix != "" && !m.Renames() {
		return errors.New("a prefix for users needs --into-vhost")
	}
	return renamingOf(m).check(img)
}

// checkSameNames refuses a change of the settings that decide about the names of a mirror's copies.
func checkSameNames(m *meta.Mirror, req changeRequest) error {
	after := config.ResolveMirror(meta.Altered(m.Settings, req.Settings, false))
	changed := renamingOf(after) != renamingOf(config.ResolveMirror(m.Settings))
	for _, name := range config.MirrorRenaming {
		// The settings of a reversal are those of the opposite mirror.
		if _, set := req.Settings[name]; set && (changed || !after.Renames() || req.Do == api.MirrorReverse) {
			return fmt.Errorf("%s cannot be changed; create another mirror instead", name)
		}
	}
	return nil
}

// reverseRenaming adds to the settings of the opposite mirror those that undo the renaming of m.
func reverseRenaming(settings map[string]string, m *meta.Mirror) {
	if n := renamingOf(config.ResolveMirror(m.Settings)); n.renames() {
		settings[config.MirrorVHost] = n.from
		settings[config.MirrorSourceVHost] = n.into
		settings[config.MirrorUserPrefix] = n.userPrefix
	}
}

// sameRenaming reports whether two mirrors give their copies the same names.
func sameRenaming(a, b map[string]string) bool {
	return renamingOf(config.ResolveMirror(a)) == renamingOf(config.ResolveMirror(b))
}

// TeamTopics lists the topics and queues outside the default virtual host for a mirror in another cluster, unless the
// metadata still has the version since.
func (s *Service) TeamTopics(since uint64) *api.MirrorTeamTopics {
	img := s.node.Image()
	out := &api.MirrorTeamTopics{Version: img.Version, Topics: []string{}}
	if img.Version <= since {
		return out
	}
	for t := range img.Topics() {
		elsewhere := meta.QualifierOf(t.Name) != meta.DefaultVHost ||
			(t.Queue != nil && t.Queue.VHost != meta.DefaultVHost)
		if elsewhere && !t.Temporary() {
			out.Topics = append(out.Topics, t.Name)
		}
	}
	return out
}

// unlistedTeamTopics returns the selected topics of teams that a Balsa source has, but does not list. A permission for
// all topics does not cover them, so a user who predates the teams would otherwise miss them unnoticed (rule M16).
func (s *source) unlistedTeamTopics(
	ctx context.Context, m *config.Mirror, listed map[string]*sourceTopic,
) (names []string, _ error) {
	if !s.balsa {
		return nil, nil
	}
	switch read, err := s.api().MirrorTeamTopics(ctx, s.teamTopics.Version); {
	case isRefusal(err): // the source is older, or its user cannot read ACLs either, which is reported
		return nil, nil
	case err != nil:
		return nil, fmt.Errorf("listing the topics of the source's teams: %w", err)
	case read.Version > s.teamTopics.Version:
		s.teamTopics = *read
	}

	for _, stored := range s.teamTopics.Topics {
		if name, ok := s.names.local(stored); ok && listed[name] == nil && m.CopiesTopic(name) {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names, nil
}

// withKnownTopics returns the notices of source.hiddenTopics, but counts those topics as missing that are known to
// exist. Their names must be sorted.
func withKnownTopics(hidden []api.MirrorNotice, known []string) []api.MirrorNotice {
	notices := slices.Clone(hidden)
	for i, n := range notices {
		if _, exists := slices.BinarySearch(known, n.Name); exists {
			notices[i].Kind = api.NoticeTopic
			notices[i].Reason = "it belongs to a team or another virtual host, which a permission for all " +
				"topics does not cover. Allow the source's user READ and DESCRIBE_CONFIGS in that virtual host, or " +
				"exclude the topic"
		}
	}
	return notices
}

// union returns the sorted names of two lists, each once.
func union(a, b []string) []string {
	return slices.Compact(slices.Sorted(slices.Values(slices.Concat(a, b))))
}

// shareFor gives a definition of the source the ID that its topic has here, if it is a half of a share. It returns
// false if there is no copy. A local topic that only has the same name must not be shared.
func shareFor(img *meta.Image, c meta.Command, topic string) (meta.Command, bool) {
	set, isParameter := c.(meta.SetParameters)
	if !isParameter || len(set.Changes) != 1 || topic == "" {
		return c, true
	}
	t := img.Topic(topic)
	if t == nil || t.Mirror == nil {
		return c, false
	}
	p, _ := set.Changes[0].ForTopic(t.ID)
	return meta.SetParameters{Changes: []meta.Parameter{p}}, true
}

// checkLogins lists the users that a mirror from or into a team needs, and warns of those whose logins are taken. The
// argument has their stored names.
func (c *checker) checkLogins(missing []string) {
	var taken []string
	for _, stored := range missing {
		login := meta.PlainName(stored)
		c.report.Users = append(c.report.Users, login)
		if c.img.User(c.img.StoredUser(login)) != nil {
			taken = append(taken, login)
		}
	}

	if len(missing) > 0 {
		c.warn("Create those that authenticate with a password: balsa user create USER --vhost VHOST",
			"Passwords cannot be copied, and these users do not exist in vhost %s: %s.",
			c.config.VHost, firstNames(c.report.Users))
	}
	if len(taken) > 0 {
		c.warn("Give the copied ACLs other user names with --user-prefix.",
			"Logins are unique in the cluster, and these are taken in another virtual host: %s.", firstNames(taken))
	}
}
