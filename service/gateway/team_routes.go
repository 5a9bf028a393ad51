package gateway

import (
	"context"
	"slices"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/service/queue"
	"github.com/balsa-broker/balsa/service/queue/options"
	"github.com/balsa-broker/balsa/service/queue/refusal"
)

// The default exchange of the virtual host shop also reaches the topics of the default virtual host that are named
// shop.NAME (meta.Image.Queue). They are not the team's. The broker dead-letters and forwards without a client, so a
// member must not set up a route that can lead to one. The checks use the virtual host's wall (meta.Image.Wall), which
// keeps later topics out of reach.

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
	wall := img.Wall(p.VHost)
	if !s.space.IsTeam() || !wall.AdmitsAny() {
		return nil
	}

	// The policy also applies to queues that are declared later, whose arguments can supply half of a route.
	arguments := map[string]any{}
	for key, value := range p.Definition {
		arguments["x-"+key] = value
	}
	leaves := func(r options.Route) bool { return leavesTeam(wall, r) }
	if p.Definition["alternate-exchange"] == "" || namesForeignTopic(wall, arguments) ||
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
	if !s.space.IsTeam() || !img.Wall(p.VHost).AdmitsAny() {
		return nil
	}
	return checkNewRoutes(img, meta.SetPolicy{Name: p.Key()})
}

// checkRoutingKeys refuses a member's queue with a routing key that a policy could complete to a route out of the team.
func (s *Session) checkRoutingKeys(vhost string, arguments map[string]any) error {
	if s.space.IsTeam() && hasRoutingArguments(arguments) && namesForeignTopic(s.g.o.Image().Wall(vhost), arguments) {
		return errLeavesTeam(vhost)
	}
	return nil
}

func hasRoutingArguments(arguments map[string]any) bool {
	isSet := func(key string) bool { return arguments["x-"+key] != nil }
	return slices.ContainsFunc(routeKeys, isSet) || len(options.DeclaredRoutes(arguments)) > 0
}

// buildWall must precede a member's change of routes. It then repeats the check of that change, because the wall may
// admit a topic that was created meanwhile.
func (s *Session) buildWall(ctx context.Context, vhost string, check func() error) error {
	img := s.g.o.Image()
	if !s.space.IsTeam() || img.HasWall(vhost) {
		return nil
	}
	wall := img.Wall(vhost)
	if len(wall.Value) > meta.MaxArguments {
		return refusal.Errorf(refusal.Invalid, "too many topics of vhost '/' begin with '%s.', so only the "+
			"administrators of the cluster can set policies and routes in vhost '%[1]s'", vhost)
	}
	if s.dryRun {
		return nil
	}
	if err := s.g.o.Cluster.SetParameters(ctx, wall); err != nil {
		return err
	}
	return check()
}

// buildWallFor is buildWall for a new queue.
func (s *Session) buildWallFor(ctx context.Context, vhost string, arguments map[string]any) error {
	if !hasRoutingArguments(arguments) {
		return nil
	}
	return s.buildWall(ctx, vhost, func() error { return s.checkRoutingKeys(vhost, arguments) })
}

// checkNewRoutes refuses a change of policies that gives an existing queue a route out of its team.
func checkNewRoutes(before *meta.Image, change meta.SetPolicy) error {
	after, _, err := meta.Apply(before, before.Version+1, change)
	if err != nil {
		return err
	}

	vhost := change.Name.VHost
	wall := before.Wall(vhost)
	for t := range before.TopicsIn(vhost) {
		old := options.Routes(before, t)
		for _, route := range options.Routes(after, t) {
			if leavesTeam(wall, route) && !slices.Contains(old, route) {
				return errLeavesTeam(vhost)
			}
		}
	}
	return nil
}

// leavesTeam reports whether a route can reach a foreign topic, given that the virtual host sees one. It ignores
// whether a queue of the team hides the topic, because the team can delete that queue.
func leavesTeam(wall meta.Parameter, r options.Route) bool {
	return r.Exchange == "" && (r.KeepsKey || wall.Admits(r.Key))
}

func namesForeignTopic(wall meta.Parameter, arguments map[string]any) bool {
	return slices.ContainsFunc(routeKeys, func(name string) bool {
		key, isSet := arguments["x-"+name].(string)
		return isSet && wall.Admits(key)
	})
}
