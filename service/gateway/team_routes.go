package gateway

import (
	"slices"
	"strings"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/service/queue"
	"github.com/balsa-broker/balsa/service/queue/options"
	"github.com/balsa-broker/balsa/service/queue/refusal"
)

// The default exchange of the virtual host shop also reaches the topics of the default virtual host that are named
// shop.NAME (meta.Image.Queue). They are not the team's. The broker dead-letters and forwards without a client, so a
// member must not set up a route that can lead to one.

// routeKeys are the keys of a policy that name a routing key. The arguments of a queue have the prefix x-.
var routeKeys = []string{"dead-letter-routing-key", "forward-routing-key", "half-check"}

func errLeavesTeam(vhost string) error {
	return refusal.Errorf(refusal.Invalid, "through the default exchange, messages could reach a topic that does not "+
		"belong to vhost '%s'; use another exchange, or a routing key that names one of its queues", vhost)
}

// ownerOfPolicy returns the virtual host whose administrators may change a policy.
func ownerOfPolicy(p queue.Policy) string {
	if p.Operator {
		return meta.DefaultVHost
	}
	return p.VHost
}

// checkPolicy refuses a member's policy that could route messages out of the team.
func (s *Session) checkPolicy(p queue.Policy) error {
	img := s.g.o.Image()
	if !s.space.IsTeam() || !seesForeignTopics(img, p.VHost) {
		return nil
	}

	// The policy also applies to queues that are declared later, whose arguments can supply half of a route.
	arguments := map[string]any{}
	for key, value := range p.Definition {
		arguments["x-"+key] = value
	}
	leaves := func(r options.Route) bool { return leavesTeam(img, p.VHost, r) }
	if p.Definition["alternate-exchange"] == "" || namesForeignTopic(img, p.VHost, arguments) ||
		slices.ContainsFunc(options.DeclaredRoutes(arguments), leaves) {
		return errLeavesTeam(p.VHost)
	}

	command, err := p.Command(img)
	if err != nil {
		return err
	}
	return checkNewRoutes(img, command)
}

// checkPolicyDeletion is checkPolicy for a deletion, which can remove a routing key or uncover another policy.
func (s *Session) checkPolicyDeletion(p queue.Policy) error {
	img := s.g.o.Image()
	if !s.space.IsTeam() || !seesForeignTopics(img, p.VHost) {
		return nil
	}
	return checkNewRoutes(img, meta.SetPolicy{Name: p.Key()})
}

// checkRoutingKeys refuses a member's queue with a routing key that a policy could complete to a route out of the team.
func (s *Session) checkRoutingKeys(d queue.Declare) error {
	if s.space.IsTeam() && namesForeignTopic(s.g.o.Image(), d.VHost, options.PlainTable(d.Arguments)) {
		return errLeavesTeam(d.VHost)
	}
	return nil
}

// checkNewRoutes refuses a change of policies that gives an existing queue a route out of its team.
func checkNewRoutes(before *meta.Image, change meta.SetPolicy) error {
	after, _, err := meta.Apply(before, before.Version+1, change)
	if err != nil {
		return err
	}

	vhost := change.Name.VHost
	for t := range before.TopicsIn(vhost) {
		old := options.Routes(before, t)
		for _, route := range options.Routes(after, t) {
			if leavesTeam(after, vhost, route) && !slices.Contains(old, route) {
				return errLeavesTeam(vhost)
			}
		}
	}
	return nil
}

// leavesTeam reports whether a route can reach a foreign topic, given that the virtual host sees one.
func leavesTeam(img *meta.Image, vhost string, r options.Route) bool {
	return r.Exchange == "" && (r.KeepsKey || hasForeignTopic(img, vhost, r.Key))
}

func namesForeignTopic(img *meta.Image, vhost string, arguments map[string]any) bool {
	return slices.ContainsFunc(routeKeys, func(name string) bool {
		key, isSet := arguments["x-"+name].(string)
		return isSet && hasForeignTopic(img, vhost, key)
	})
}

// hasForeignTopic ignores whether a queue of the team hides the topic, because the team can delete that queue.
func hasForeignTopic(img *meta.Image, vhost, key string) bool {
	t := img.Topic(meta.QueueName{VHost: vhost, Name: key}.Resource())
	return t != nil && t.Queue == nil && t.VHost() != vhost
}

func seesForeignTopics(img *meta.Image, vhost string) bool {
	prefix := meta.QueueName{VHost: vhost}.Resource()
	for t := range img.TopicsFrom(prefix) {
		key, matches := strings.CutPrefix(t.Name, prefix)
		if !matches {
			break
		}
		if hasForeignTopic(img, vhost, key) {
			return true
		}
	}
	return false
}
