package meta

import (
	"maps"
	"slices"
	"strings"

	"github.com/balsa-broker/balsa/config"
)

// endAccess removes what gives access under the names of deleted users: their allow rules, permissions and roles, and
// their names in ZeroMQ endpoints. Deny rules stay, because a certificate or a token may have the same name. The
// argument principals holds User:NAME for each user.
func (e *edit) endAccess(principals map[string]bool) error {
	// Older brokers keep them, and every broker must get the same result.
	if e.img.Feature(FeatureBalsa) < ClosedLevel {
		return nil
	}

	// An endpoint without a user admits only peers that log in.
	var changed []*Topic
	for t := range e.img.Topics() {
		endpoints := config.EndpointsOf(t.Configs)
		namesDeleted := func(p config.Endpoint) bool { // A team's endpoint may name a member by its login.
			return principals["User:"+p.User] || principals["User:"+Qualify(t.VHost(), p.User)]
		}
		if !slices.ContainsFunc(endpoints, namesDeleted) {
			continue
		}
		var list []string
		for _, p := range endpoints {
			if namesDeleted(p) {
				p.User = ""
			}
			list = append(list, p.String())
		}
		next := *t
		next.Configs = maps.Clone(t.Configs)
		next.Configs[config.ZeroMQEndpoints] = strings.Join(list, ",")
		changed = append(changed, &next)
	}
	for _, t := range changed {
		e.putTopic(t)
	}

	e.img.Parameters = e.img.Parameters.without(func(key ParameterKey) bool {
		return principals["User:"+key.Grantee()]
	})
	rules := e.img.ACLs.matching(func(a ACL) bool { return a.Allow && principals[a.Principal] })
	if len(rules) == 0 {
		return nil
	}
	_, err := SetACLs{Remove: rules}.apply(e)
	return err
}
