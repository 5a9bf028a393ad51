package mirror

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
)

// The stages in which definitions are created. A definition depends only on those of earlier stages.
const (
	stageVHosts = iota
	stageUsers
	stageContents
	stageBindings
	stages
)

// definition is a user, quota, virtual host, exchange, binding, policy, parameter or the settings of a group, as the
// command that creates it.
type definition struct {
	key, name string // for meta.Mirror.Owned, and for people
	stage     int
	create    meta.Command
	remove    meta.Command // nil if it is never removed
	recreate  bool         // a change needs remove before create
	topic     string       // the target of a binding, or the topic of a share
	user      string       // the user that a parameter belongs to
	group     string       // the group that has these settings
}

// define describes a command. It returns false for a command that a mirror does not copy, whatever the source sends.
func define(c meta.Command, topic string) (d definition, ok bool) {
	d = definition{create: c, stage: stageContents}
	identify := func(kind string, parts ...string) {
		d.key = ownedKey(ownedDefinition, append([]string{kind}, parts...)...)
		d.name = fmt.Sprintf("%s %q", kind, parts)
	}
	switch c := c.(type) {
	case meta.SetVHost: // never removed, because its queues would be deleted with it (rule M13)
		identify("vhost", c.Name)
		d.stage = stageVHosts
		return d, c.Exists
	case meta.SetUsers:
		if len(c.Changes) == 0 {
			return d, false
		}
		name := c.Changes[0].Name
		identify("user", name)
		d.stage, d.remove = stageUsers, setUser(name, nil)
		return d, !slices.ContainsFunc(c.Changes, func(u meta.UserChange) bool { return u.Name != name })
	case meta.SetClientQuotas:
		e := c.Entity
		identify("quota", e.User.Name, e.ClientID.Name, e.IP.Name, fmt.Sprint(e.User.Kind, e.ClientID.Kind, e.IP.Kind))
		unset := map[string]*float64{}
		for key := range c.Set {
			unset[key] = nil
		}
		d.remove, d.recreate = meta.SetClientQuotas{Entity: e, Set: unset}, true
	case meta.SetGroupConfigs:
		identify("group settings", c.Group)
		d.group, d.remove = c.Group, meta.SetGroupConfigs{Group: c.Group, ReplaceAll: true}
		_, isSubscription := meta.ClientMetricsName(c.Group)
		return d, c.ReplaceAll && !isSubscription
	case meta.SetExchange:
		identify("exchange", c.Name.VHost, c.Name.Name)
		d.remove, d.recreate = meta.DeleteExchange{Name: c.Name}, true
	case meta.SetPolicy:
		identify("policy", c.Name.VHost, c.Name.Name)
		d.remove = meta.SetPolicy{Name: c.Name}
		return d, c.Policy.Check() == nil
	case meta.SetParameters:
		if len(c.Changes) != 1 {
			return d, false
		}
		p := c.Changes[0].ParameterKey
		identify("parameter", p.Component, p.VHost, p.User, p.Name)
		if share, isShare := c.Changes[0].ForTopic(meta.TopicID{}); isShare { // each cluster has its own topic IDs
			identify("share", topic, p.Component, p.VHost, strings.TrimPrefix(share.Name, meta.TopicID{}.String()))
			d.stage, d.topic = stageBindings, topic
		}
		d.user = cmp.Or(p.User, p.Grantee())
		d.remove = meta.SetParameters{Changes: []meta.Parameter{{ParameterKey: p}}}
		if p.Component == meta.RevokedCertificate { // a failover must not readmit a certificate
			return d, true
		}
		// Global parameters describe one cluster, and secrets never leave it.
		isSecret := p.Component == meta.SigningParameter("", nil).Component || p.IsLinkState()
		return d, (p.VHost != "" || p.User != "") && !isSecret
	case meta.Bind:
		identify("binding", c.Source.VHost, c.Source.Name, c.Binding.Exchange, topic, c.Binding.Key, c.Binding.Arguments)
		d.stage, d.topic, d.remove = stageBindings, topic, meta.Unbind(c)
	default:
		return d, false
	}
	return d, true
}

// setUser returns the command that gives a user exactly these credentials.
func setUser(name string, user meta.User) meta.SetUsers {
	var c meta.SetUsers
	for _, mechanism := range []int8{meta.ScramSHA256, meta.ScramSHA512, meta.PlainOnly} {
		change := meta.UserChange{Name: name, Mechanism: mechanism}
		if credential, ok := user[mechanism]; ok {
			change.Credential = &credential
		}
		c.Changes = append(c.Changes, change)
	}
	return c
}

// definitionsOf returns the definitions of a cluster by their keys.
func definitionsOf(img *meta.Image) map[string]definition {
	all := map[string]definition{}
	add := func(c meta.Command, topic string) {
		if d, ok := define(c, topic); ok {
			all[d.key] = d
		}
	}
	for _, c := range slices.Concat(img.BasicDefinitions(meta.NewImage())) {
		add(c, "")
	}
	if img.Users != nil {
		for name, user := range img.Users.ByName.All() {
			add(setUser(name, user), "")
		}
	}
	groups, _ := img.ConfiguredGroups()
	for _, group := range groups {
		c := meta.SetGroupConfigs{Group: group, Set: map[string]*string{}, ReplaceAll: true}
		for key, value := range img.GroupConfig(group) {
			c.Set[key] = &value
		}
		add(c, "")
	}
	for _, p := range img.Parameters.All() {
		c := meta.SetParameters{Changes: []meta.Parameter{p}}
		if t, isShare := img.SharedTopicOf(p); !isShare {
			add(c, "")
		} else if t != nil {
			add(c, t.Name)
		}
	}
	for _, bind := range img.AllBindings() {
		if t := img.TopicByID(bind.Binding.Topic); t == nil {
			add(bind, "")
		} else if !t.Temporary() {
			add(bind, t.Name)
		}
	}
	return all
}

// Definitions returns this cluster's definitions for a mirror in another cluster. They include the users' SCRAM keys.
// If asker is the ID of that cluster, the result also says what was copied from it.
func (s *Service) Definitions(since uint64, asker string) *api.MirrorDefinitions {
	img := s.node.Image()
	out := &api.MirrorDefinitions{Version: img.Version, Definitions: []api.MirrorDefinition{}}
	out.Copied, out.Following = copiedFrom(img, asker)
	if img.Version <= since {
		return out
	}
	out.SigningDigests, out.EndpointTopics = secretsOf(img), topicsWithEndpoints(img)
	out.SigningUsers, out.Exemptions = sortedKeys(out.SigningDigests), exemptionsOf(s.node.Config())
	out.Closed = isClosed(img, s.node.Config())
	all := definitionsOf(img)
	for _, key := range sortedKeys(all) {
		out.Definitions = append(out.Definitions,
			api.MirrorDefinition{Command: meta.EncodeCommand(all[key].create), Topic: all[key].topic})
	}
	return out
}

// definitionCopy is what a worker remembers about the source's definitions, so that idle rounds cost nothing.
type definitionCopy struct {
	source  api.MirrorDefinitions // the newest that were read
	applied uint64                // the version of the local metadata when they were last compared
	leftOut []api.MirrorNotice
}

// copyMetadata copies the definitions and ACLs, and creates new topics and queues.
func (w *worker) copyMetadata(ctx context.Context, r *round, m *meta.Mirror) error {
	unknown := w.findEchoes(ctx, r)
	ok, err := w.readDefinitions(ctx, r)
	if err != nil { // without the source's state of security, no new topic may be copied
		return err
	}
	w.compareSecurity(r)
	err = w.readACLs(ctx, r)
	unknown = cmp.Or(unknown, w.findEchoes(ctx, r))
	if altered := w.checkUnaltered(); altered != nil {
		return altered
	}
	if unknown != nil {
		return cmp.Or(unknown, w.createTopics(ctx, r))
	}
	if err = cmp.Or(err, w.settleOwnership(ctx, r, m)); !ok {
		if users := w.node.Image().Users; r.balsa && r.config.Definitions && users != nil && users.ByName.Len() > 0 {
			r.leaveOut(api.NoticeRevoked, api.NoticeAll, "this cluster's users cannot be compared with the source's")
		}
		return cmp.Or(err, w.copyACLs(ctx, r), w.createTopics(ctx, r))
	}
	// A queue needs its virtual host, and a binding needs its queue. This round may be the last before a promotion.
	err = cmp.Or(err, w.replaceQueues(ctx, r))
	err = cmp.Or(err, w.copyDefinitions(ctx, r), w.copyACLs(ctx, r), w.createTopics(ctx, r), w.copyDefinitions(ctx, r))
	r.leftOut = slices.Concat(r.leftOut, w.definitions.leftOut, exemptionGaps(w.node.Config(), &w.definitions.source))
	return err
}

// readDefinitions reads the definitions of a Balsa source, and reports whether they can be copied.
func (w *worker) readDefinitions(ctx context.Context, r *round) (bool, error) {
	if !w.source.balsa || !r.config.Definitions {
		return false, nil
	}
	state := &w.definitions
	read, err := w.source.api().MirrorDefinitions(ctx, state.source.Version)
	switch {
	case api.HasStatus(err, http.StatusForbidden):
		r.leaveOut("definition", "*", "the source's user needs ALTER on the cluster to read users, quotas and exchanges")
		return false, nil
	case isRefusal(err):
		r.leaveOut("definition", "*", "the source must be upgraded before its users, quotas and exchanges are copied")
		return false, nil
	case err != nil:
		return false, fmt.Errorf("reading the source's definitions: %w", err)
	case read.Version > state.source.Version:
		*state = definitionCopy{source: *read}
	}
	return true, nil
}

// copyDefinitions applies the definitions that were read. It changes and removes only those that the mirror owns.
func (w *worker) copyDefinitions(ctx context.Context, r *round) (err error) {
	state := &w.definitions
	if img := w.node.Image(); img.Version != state.applied {
		if state.leftOut, err = w.applyDefinitions(ctx, img, r); err != nil {
			return fmt.Errorf("copying definitions: %w", err)
		}
		state.applied = img.Version
	}
	return nil
}

// definitionPlan holds the changes that bring the local definitions up to date.
type definitionPlan struct {
	remove, create []definition
	claimed        []string // the keys to record for definitions that both clusters have
	gone           []string // the keys to disown afterwards
	leftOut        []api.MirrorNotice
}

func (p *definitionPlan) leaveOut(name, reason string) {
	p.leftOut = append(p.leftOut, api.MirrorNotice{Kind: "definition", Name: name, Reason: reason})
}

// decodeDefinitions returns the source's definitions by their keys, and reports whether any has an unknown form.
func decodeDefinitions(img *meta.Image, source []api.MirrorDefinition) (wanted map[string]definition, unknown bool) {
	wanted = map[string]definition{}
	for _, from := range source {
		c, err := meta.DecodeCommand(from.Command)
		if bind, ok := c.(meta.Bind); ok && from.Topic != "" {
			t := img.Topic(from.Topic)
			if t == nil { // its queue is not copied, or not yet
				continue
			}
			bind.Binding.Topic = t.ID
			c = bind
		}
		c, hasTopic := shareFor(img, c, from.Topic)
		if !hasTopic {
			continue
		}
		d, ok := define(c, from.Topic)
		if err != nil || !ok {
			unknown = true
			continue
		}
		wanted[d.key] = d
	}
	return wanted, unknown
}

// equal reports whether both definitions exist, and have the same content.
func (d definition) equal(other definition) bool {
	return d.create != nil && other.create != nil &&
		bytes.Equal(meta.EncodeCommand(d.create), meta.EncodeCommand(other.create))
}

func (d definition) isUser() bool { return d.key == userKey(d.owner()) }

func userKey(name string) string { return ownedKey(ownedDefinition, "user", name) }

func planDefinitions(img *meta.Image, m *meta.Mirror, h *homes, source *api.MirrorDefinitions) (p definitionPlan) {
	wanted, unknown := decodeDefinitions(img, source.Definitions)
	have, settings := definitionsOf(img), config.ResolveMirror(m.Settings)
	maps.DeleteFunc(wanted, func(_ string, d definition) bool {
		return d.group != "" && !settings.CopiesGroup(d.group)
	})
	p.leftOut = slices.Concat(uncopied(img, source, settings), secretGaps(img, source))
	foreign := func(key string) bool {
		_, exists := have[key]
		return exists && !owns(m, key)
	}
	for _, key := range sortedKeys(wanted) {
		d := wanted[key]
		old, exists := have[key]
		switch {
		case d.equal(old):
			if user := userKey(d.user); !foreign(user) || have[user].equal(wanted[user]) {
				p.claimed = h.claim(p.claimed, m, key)
			}
		case h.isEcho(m, key) && !exists, h.echoes[key] && !owns(m, key):
			p.claimed = h.claim(p.claimed, m, key)
			if h.staysInSource(key) {
				p.leaveOut(d.name, deletedAtHome)
			}
		case d.isUser() && foreign(key) && !h.echoes[key]:
			if h.bothWays() { // A deletion here is then a revocation, and no request for a copy.
				p.claimed = h.claim(p.claimed, m, key)
			}
			p.leftOut = append(p.leftOut, revoked("User:"+d.owner(), otherPassword))
		case h.echoes[key], foreign(key) && owns(m, seenInSource+key) && d.owner() != "":
			p.leftOut = append(p.leftOut, revoked(d.name, changedInOne))
		case foreign(key):
			p.leaveOut(d.name, "this cluster has a different one that the mirror did not create")
		case d.user != "" && foreign(userKey(d.user)):
			p.leaveOut(d.name, "it belongs to a user that the mirror did not create")
		case exists && d.recreate:
			p.remove, p.create = append(p.remove, old), append(p.create, d)
		default:
			p.create = append(p.create, d)
		}
	}
	if unknown { // it may be a newer form of something that the mirror owns, so nothing counts as deleted
		p.leaveOut("*", "the source has definitions that this version does not know; upgrade this cluster")
		return p
	}
	kept := map[string]bool{}
	for key, d := range have {
		if d.isUser() && foreign(key) && wanted[key].create == nil {
			kept[seenInSource+key] = true
			p.leftOut = append(p.leftOut, revoked("User:"+d.owner(), onlyHere))
		}
	}
	p.gone = slices.DeleteFunc(unwanted(m, ownedDefinition, wanted), func(key string) bool { return kept[key] })
	for _, key := range p.gone {
		if old := have[key]; old.remove != nil {
			p.remove = append(p.remove, old)
		}
	}
	return p
}

func (w *worker) applyDefinitions(ctx context.Context, img *meta.Image, r *round) ([]api.MirrorNotice, error) {
	m := w.mirror(img)
	if m == nil || m.Paused || !m.Phase.Copies() {
		return nil, nil
	}
	p := planDefinitions(img, m, &r.homes, &w.definitions.source)
	p.keepMovedUsers(img, m, r)
	p.omitWide(m, r.reach(img, m))
	if err := w.setOwned(ctx, p.claimed, true); err != nil {
		return nil, err
	}
	var removals []meta.Command
	for _, d := range p.remove {
		removals = append(removals, d.remove)
	}
	if err := errors.Join(w.node.Metadata.Change(ctx, removals...)...); err != nil {
		return nil, err
	}
	changed := len(removals)
	for stage := range stages {
		n, err := w.createDefinitions(ctx, &p, stage)
		if err != nil {
			return nil, err
		}
		changed += n
	}
	if changed > 0 {
		w.log.Info("security", "audit", "change", "api", "mirror", "what",
			fmt.Sprintf("changed %d users, quotas and other definitions", changed))
		if err := w.node.Lease.Everywhere(ctx); err != nil {
			return nil, err
		}
	}
	return p.leftOut, w.setOwned(ctx, p.gone, false)
}

// createDefinitions creates the definitions of one stage, and returns their number. It tries each on a draft first, so
// that a definition that the metadata rejects does not cost an entry of the log in every round.
func (w *worker) createDefinitions(ctx context.Context, p *definitionPlan, stage int) (int, error) {
	draft := meta.NewDraft(w.node.Image())
	accepted := map[string]meta.Command{}
	for _, d := range p.create {
		if d.stage != stage {
			continue
		}
		if users, ok := d.create.(meta.SetUsers); ok {
			users.Secret = rand.Text() // used only if these are the first users
			d.create = users
		}
		if _, err := draft.Apply(d.create); err != nil {
			p.leaveOut(d.name, err.Error())
			continue
		}
		accepted[d.key] = d.create
	}
	if err := w.setOwned(ctx, sortedKeys(accepted), true); err != nil {
		return 0, err
	}
	return len(accepted), errors.Join(w.node.Metadata.Change(ctx, slices.Collect(maps.Values(accepted))...)...)
}
