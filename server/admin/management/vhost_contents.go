package management

import (
	"context"
	"net/http"
	"slices"
	"strings"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/service/auth"
)

// Group is a group of any kind, with its stored name.
type Group struct {
	Name        string
	Coordinator int32
	HasMembers  bool
}

// Groups reaches the coordinators of all groups.
type Groups interface {
	// In lists the groups that have the qualifier of a virtual host, by name. It fails if the list may be incomplete.
	In(ctx context.Context, vhost string) ([]Group, error)
	// Delete deletes groups that have no members, and returns an error for each.
	Delete(ctx context.Context, groups []Group) []error
}

// membersOf returns the plain names of the users who belong to a virtual host other than the default one.
func membersOf(img *meta.Image, vhost string) []string {
	names := []string{}
	for _, stored := range img.Members(vhost) {
		names = append(names, meta.PlainName(stored))
	}
	return names
}

// plainTopicsOf is membersOf for the topics that store no queue and no declared stream.
func plainTopicsOf(img *meta.Image, vhost string) []string {
	names := []string{}
	for t := range img.TopicsIn(vhost) {
		if t.Queue == nil && !t.Internal && vhost != meta.DefaultVHost {
			names = append(names, meta.PlainName(t.Name))
		}
	}
	return names
}

// groupsOf lists the groups of a virtual host other than the default one.
func (a *handlers) groupsOf(ctx context.Context, vhost string) ([]Group, error) {
	if vhost == meta.DefaultVHost || a.Groups == nil || a.Node.Image().Feature(meta.FeatureBalsa) < meta.TeamsLevel {
		return nil, nil
	}
	groups, err := a.Groups.In(ctx, vhost)
	if err != nil {
		return nil, unavailable("the groups cannot be listed now: " + err.Error())
	}
	return groups, nil
}

// getContents lists what a virtual host has. RabbitMQ has no such request.
func (a *handlers) getContents(r *http.Request, vhost string) (any, error) {
	if vhost == meta.DefaultVHost {
		return nil, badRequest("vhost '/' has everything that belongs to no other one; use the lists of each kind")
	}
	groups, err := a.groupsOf(r.Context(), vhost)
	if err != nil {
		return nil, err
	}

	img := a.Node.Image()
	all := api.VHostContents{
		Name: vhost, Suspended: auth.IsSuspended(img, vhost), Protected: img.VHostSettings(vhost).Protected,
		Topics: plainTopicsOf(img, vhost), Users: membersOf(img, vhost), ACLs: rulesOf(r.Context(), img, vhost),
		Queues: []string{}, Exchanges: []string{}, Policies: []string{}, Groups: []string{}, Subjects: []string{},
	}
	for _, g := range groups {
		all.Groups = append(all.Groups, meta.PlainName(g.Name))
	}
	for _, p := range a.Queues.Policies(vhost) {
		all.Policies = append(all.Policies, p.Name)
	}

	if a.TeamSubjects != nil {
		subjects, err := a.TeamSubjects(r.Context(), vhost)
		if err != nil {
			return nil, unavailable("the schema registry is unavailable: " + err.Error())
		}
		all.Subjects = append(all.Subjects, subjects...)
	}

	// The names of queues and exchanges need the same permissions as in their own lists.
	sees := a.visibility(r)
	for t := range img.TopicsIn(vhost) {
		if t.Queue != nil && sees(auth.OnQueue, vhost, t.Queue.Name) {
			all.Queues = append(all.Queues, t.Queue.Name)
		}
	}
	slices.Sort(all.Queues)
	for _, name := range img.ExchangeNames(vhost) {
		if name != "" && !strings.HasPrefix(name, meta.ReservedPrefix) && sees(auth.OnExchange, vhost, name) {
			all.Exchanges = append(all.Exchanges, name)
		}
	}
	return all, nil
}

// rulesOf lists the rules that the deletion of a virtual host removes. A member gets only those of its own team.
func rulesOf(ctx context.Context, img *meta.Image, vhost string) []api.ACL {
	list := []api.ACL{}
	if img.ACLs == nil {
		return list
	}

	var rules []meta.ACL
	for resource, ofResource := range img.ACLs.ByResource.All() {
		for _, rule := range ofResource {
			acl := meta.ACL{ACLResource: resource, ACLRule: rule}
			isQualified := meta.QualifierOf(acl.Name) == vhost || meta.HomeOf(acl.Principal) == vhost
			if !isQualified && (acl.VHost() != vhost || !acl.Allow) {
				continue
			}
			if acl, visible := homeOf(ctx).LocalACL(acl); visible {
				rules = append(rules, acl)
			}
		}
	}
	slices.SortFunc(rules, func(a, b meta.ACL) int { return strings.Compare(a.String(), b.String()) })
	for _, acl := range rules {
		list = append(list, api.DescribeACL(acl))
	}
	return list
}
