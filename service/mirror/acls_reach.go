package mirror

// This file keeps the source's ACLs from changing the access to topics that the mirror does not copy
// (rule M19).

import (
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/service/auth"
)

// reach says what an ACL of the source would apply to in this cluster.
type reach uint8

const (
	withinMirror  reach = iota // it is copied
	outsideMirror              // it concerns no selected topic, and is not copied
	beyondMirror               // it applies to selected topics and to more, so the operator must decide
)

const wideReason = "it would apply to more than the mirror's topics. Create a narrower one here and accept this " +
	"entry, or name what to copy in " + config.MirrorACLInclude

// aclReach classifies the ACLs of a source.
type aclReach struct {
	config *config.Mirror
	// chosen means that the operator has set mirror.acl.include, and so has consented to the ACLs that it selects.
	chosen   bool
	partial  bool            // the mirror selects only some topics
	selected topicNames      // the source's topics that the mirror selects
	own      topicNames      // this cluster's topics and queues that do not come from the source
	ownHosts map[string]bool // the virtual hosts of those queues, and of those topics that belong to teams
}

// newACLReach takes the settings of a mirror, the ID of its source, and the topics there.
func newACLReach(
	img *meta.Image, settings map[string]string, resolved *config.Mirror, id string, topics map[string]*sourceTopic,
) *aclReach {
	include, narrowed := settings[config.MirrorTopicsInclude]
	r := &aclReach{config: resolved, partial: narrowed && include != ".*" && include != "*"}
	r.ownHosts = map[string]bool{}
	_, r.chosen = settings[config.MirrorACLInclude]
	for _, name := range sortedKeys(topics) {
		if !topics[name].internal && resolved.CopiesTopic(name) {
			r.selected = append(r.selected, name)
		}
	}

	for t := range img.Topics() { // in the order of their names
		_, selected := slices.BinarySearch(r.selected, t.Name)
		switch {
		case t.Internal, t.Temporary(), t.HasLedger() && selected: // the copy of a queue has no link
		case resolved.VHost != meta.DefaultVHost && t.VHost() != resolved.VHost: // no copied rule leaves the team
		case t.Mirror != nil && sameSource(img.Mirror(t.Mirror.Name), &meta.Mirror{SourceClusterID: id}):
		default:
			r.own = append(r.own, t.Name)
			if t.Queue != nil || t.VHost() != meta.DefaultVHost {
				r.ownHosts[t.VHost()] = true
			}
		}
	}
	return r
}

// restricts reports whether the source may grant access only to the selected topics. Otherwise this cluster is a copy
// of the whole source, or the operator has consented.
func (r *aclReach) restricts() bool { return !r.chosen && (r.partial || len(r.own) > 0) }

// copiesTeam reports whether the mirror selects all topics and queues of a virtual host, which has no others here.
func (r *aclReach) copiesTeam(vhost string) bool {
	const anyName = "~0 a"
	if vhost == meta.DefaultVHost || vhost == meta.EveryVHost || r.ownHosts[vhost] {
		return false
	}
	queue := meta.QueueName{VHost: vhost, Name: anyName}.Resource()
	return r.config.CopiesTopic(meta.Qualify(vhost, anyName)) && r.config.CopiesTopic(queue)
}

func (r *aclReach) of(a meta.ACL) reach {
	if !r.restricts() {
		return withinMirror
	}

	if r.copiesTeam(a.VHost()) {
		return withinMirror
	}

	// A deny rule for one user grants nothing, and without it the user could keep a revoked access to the copies.
	wide := beyondMirror
	if !a.Allow && meta.LocalPrincipal(a.Principal) != "User:*" {
		wide = withinMirror
	}
	everything := a.Local().Name == "*" && !a.Local().Prefixed
	switch a.Type {
	case kmsg.ACLResourceTypeTopic:
	case kmsg.ACLResourceTypeGroup, kmsg.ACLResourceTypeTransactionalId:
		if everything {
			return wide
		}
		return withinMirror
	default:
		if a.Operation == kmsg.ACLOperationIdempotentWrite && a.Allow {
			return withinMirror
		}
		return wide
	}

	// The names of topics do not show all queues and exchanges that a rule for a virtual host covers.
	if s, scoped := a.Scope(); scoped {
		if s.VHost == meta.EveryVHost || (r.ownHosts[s.VHost] && (s.Prefixed || s.Name == "*")) {
			return wide
		}
		a = byTopicName(a)
		everything = a.Name == "*" && !a.Prefixed
	}

	// The patterns are taken to select all names with a prefix if they select it with an arbitrary continuation.
	confined := !everything && r.config.CopiesTopic(a.Name) && (!a.Prefixed || r.config.CopiesTopic(a.Name+"~0 a"))
	switch {
	case r.own.coveredBy(a) == "" && (confined || !r.partial):
		return withinMirror
	case r.selected.coveredBy(a) == "":
		return outsideMirror
	}
	return wide
}

// admits reports whether an ACL is copied. Otherwise it adds the reason to the round.
func (r *aclReach) admits(to *round, a meta.ACL) bool {
	switch r.of(a) {
	case outsideMirror:
		to.leaveOut(api.NoticeACL, "for other topics", "they apply to no topic that the mirror selects")
	case beyondMirror:
		to.leaveOut(api.NoticeWideACL, a.String(), wideReason)
	case withinMirror:
		return true
	}
	return false
}

func (r *round) reach(img *meta.Image, m *meta.Mirror) *aclReach {
	return newACLReach(img, m.Settings, r.config, m.SourceClusterID, r.source)
}

// exceeds reports whether a definition grants more than access to the mirror's topics: an imported permission, or the
// tag that lets a user publish in the name of others.
func (r *aclReach) exceeds(d definition) bool {
	c, isParameter := d.create.(meta.SetParameters)
	if !isParameter || !r.restricts() {
		return false
	}
	p := c.Changes[0]
	if p.Component == meta.PermissionComponent {
		return r.partial || r.ownHosts[p.VHost]
	}
	return p.ParameterKey == auth.TagsKey(p.User) && strings.Contains(p.Value, auth.ImpersonatorTag)
}

// omitWide takes the definitions out of the plan that need the operator's consent. One that the mirror owns already
// keeps following the source, which may have narrowed it.
func (p *definitionPlan) omitWide(m *meta.Mirror, r *aclReach) {
	p.create = slices.DeleteFunc(p.create, func(d definition) bool {
		wide := r.exceeds(d) && !owns(m, d.key)
		if wide {
			p.leftOut = append(p.leftOut, api.MirrorNotice{Kind: api.NoticeWideACL, Name: d.name, Reason: wideReason})
		}
		return wide
	})
}
