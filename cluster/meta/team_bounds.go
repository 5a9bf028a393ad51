package meta

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
)

// Every broker holds all metadata, so each team has bounds on its part, and DefaultVHost has the limits of the cluster
// to itself. The checks are part of applying a command, so that no route and no race can evade them. For the same
// reason, a change of these numbers needs a new feature level.

// BoundsLevel is the balsa.version that adds these bounds. Older brokers would apply the commands that they refuse.
const BoundsLevel = 21

// stock is a kind of object that has a bound.
type stock int

const (
	stockUsers stock = iota
	stockACLs
	stockParameters
	stockPolicies
	stockExchanges
	stockBindings
	stockQuotas
	stockGroups
	stockTopics // only their bytes; checkTeamPartitions limits their number
)

// bound limits the number of objects of one stock.
type bound struct {
	limit   string // the parameter of the component VHostLimit that replaces perTeam
	plural  string
	perTeam int
	inAll   int // for all virtual hosts other than DefaultVHost together
}

var bounds = [stockTopics]bound{
	stockUsers:      {"max-users", "users", 1000, 100_000},
	stockACLs:       {"max-acls", "ACLs", 10_000, 500_000},
	stockParameters: {"max-parameters", "roles, permissions, shares and other parameters", 10_000, 500_000},
	stockPolicies:   {"max-policies", "policies", 500, 25_000},
	stockExchanges:  {"max-exchanges", "exchanges", 2500, 100_000},
	stockBindings:   {"max-bindings", "bindings", 50_000, 1_000_000},
	stockQuotas:     {"max-client-quotas", "client quotas", 2000, 100_000},
	stockGroups:     {"max-group-settings", "groups with settings", 2000, 100_000},
}

const (
	// MaxMetadataLimit limits the bytes of the names, arguments and settings of all of a team's objects.
	MaxMetadataLimit = "max-metadata-bytes"

	defaultTeamBytes      = 8 << 20
	defaultTeamPartitions = 10_000
)

// MetadataLimits lists the names of the limits on a team's metadata, without MaxPartitionsLimit.
func MetadataLimits() (names []string) {
	for _, b := range bounds {
		names = append(names, b.limit)
	}
	return append(names, MaxMetadataLimit)
}

// tallyOf returns the tally of a stock, which must not be changed.
func (i *Image) tallyOf(s stock) *tally {
	switch {
	case s == stockUsers && i.Users != nil:
		return &i.Users.tally
	case s == stockACLs && i.ACLs != nil:
		return &i.ACLs.tally
	case s == stockParameters && i.Parameters != nil:
		return &i.Parameters.tally
	case s == stockPolicies && i.Policies != nil:
		return &i.Policies.tally
	case s == stockExchanges:
		return &i.tallies.exchanges
	case s == stockBindings:
		return &i.tallies.bindings
	case s == stockQuotas && i.ClientQuotas != nil:
		return &i.ClientQuotas.tally
	case s == stockGroups:
		return &i.tallies.groups
	case s == stockTopics:
		return &i.topics.tally
	}
	return &noTally
}

var noTally tally

// IsTeam reports whether the metadata knows of members of a virtual host: it has users, rules or permissions for
// them, roles or shares. Any other virtual host is used only by the users of DefaultVHost, as before teams existed.
func (i *Image) IsTeam(vhost string) bool {
	has := func(s stock) bool { return i.tallyOf(s).byVHost.Get(vhost).count > 0 }
	return vhost != DefaultVHost && (has(stockUsers) || has(stockACLs) || has(stockParameters))
}

// Unlimited makes the draft accept what only a running restore may create: more than a team's limits allow.
func (d Draft) Unlimited() { d.e.img.unlimited = true }

// isRestoring reports whether a restore is creating the objects of a virtual host. Its backup may have more than the
// limits allow, because they may have been lowered below the use.
func (i *Image) isRestoring(vhost string) bool {
	r := i.Restore
	return i.unlimited || (r != nil && r.State == RestoreImporting && (r.Team() == "" || r.Team() == vhost))
}

// boundOf returns a limit of a virtual host, or NoLimit. The default applies only to teams.
func (i *Image) boundOf(vhost, limit string, byDefault int) int {
	if n, isSet := i.VHostLimit(vhost, limit); isSet {
		return n
	}
	if i.Feature(FeatureBalsa) >= BoundsLevel && i.IsTeam(vhost) {
		return byDefault
	}
	return NoLimit
}

// inCluster returns the part of a total to which a hard limit of the cluster applies.
func (i *Image) inCluster(total, inTeams int) int {
	if i.Feature(FeatureBalsa) < BoundsLevel {
		return total
	}
	return total - inTeams
}

// checkRoom checks that a virtual host may have more of a stock. A change that adds nothing is always allowed.
func (i *Image) checkRoom(s stock, vhost string, more amount) error {
	if vhost == DefaultVHost || i.Feature(FeatureBalsa) < BoundsLevel {
		return nil
	}

	// Check the number of objects.
	if s != stockTopics && more.count > 0 {
		b, counted := bounds[s], i.tallyOf(s)
		have, limit := counted.byVHost.Get(vhost).count, i.boundOf(vhost, b.limit, b.perTeam)
		if limit != NoLimit && have+more.count > limit && !i.isRestoring(vhost) {
			return refuse(kerr.PolicyViolation, "vhost '%s' would have %d %s, which exceeds its limit of %d (%s)",
				vhost, have+more.count, b.plural, limit, b.limit)
		}
		if counted.all.count+more.count > b.inAll && !i.isRestoring(vhost) {
			return refuse(kerr.PolicyViolation, "the vhosts other than '/' can have at most %d %s together",
				b.inAll, b.plural)
		}
	}

	// Check the bytes of all stocks.
	limit := i.boundOf(vhost, MaxMetadataLimit, defaultTeamBytes)
	if limit == NoLimit || more.bytes <= 0 || i.isRestoring(vhost) {
		return nil
	}
	bytes := more.bytes
	for each := range stockTopics + 1 {
		bytes += i.tallyOf(each).byVHost.Get(vhost).bytes
	}
	if bytes > limit {
		return refuse(kerr.PolicyViolation, "the names and settings in vhost '%s' would have %d bytes, which exceeds "+
			"its limit of %d (%s)", vhost, bytes, limit, MaxMetadataLimit)
	}
	return nil
}

// checkRoomAfter is checkRoom for a command that would lead to the tally after, and may add to the given virtual hosts.
func (i *Image) checkRoomAfter(s stock, after *tally, vhosts []string) error {
	for _, vhost := range slices.Compact(vhosts) {
		more := after.byVHost.Get(vhost).plus(i.tallyOf(s).byVHost.Get(vhost), -1)
		if err := i.checkRoom(s, vhost, more); err != nil {
			return err
		}
	}
	return nil
}

// checkRoomForACLs checks the rules that would replace those of the image. next may be nil.
func (i *Image) checkRoomForACLs(next *ACLs, added []ACL) error {
	if next == nil {
		return nil
	}
	if count := i.inCluster(next.Count, next.tally.all.count); count > HardMaxACLs {
		return refuse(kerr.PolicyViolation, "there would be %d ACLs, the limit is %d", count, HardMaxACLs)
	}

	var homes []string
	for _, a := range added {
		home := HomeOf(a.Principal)
		homes = append(homes, home)

		// The brokers will store a RestrictedParameter for the principal, which is never refused.
		if home != DefaultVHost && a.Allow && !i.ACLs.Has(a) && !i.IsRestricted(a.Principal) {
			if err := i.checkRoom(stockParameters, home, amount{count: 1}); err != nil {
				return err
			}
		}
	}
	return i.checkRoomAfter(stockACLs, &next.tally, homes)
}

// checkRoomForParameters checks the parameters that would replace those of the image.
func (i *Image) checkRoomForParameters(next *Parameters, changes []Parameter) error {
	count, bytes := i.inCluster(next.values.Len(), next.tally.all.count), i.inCluster(next.bytes, next.tally.all.bytes)
	if count > MaxParameters || bytes > MaxParameterBytes {
		return refuse(kerr.PolicyViolation, "a cluster can have at most %d runtime parameters with %d bytes in total",
			MaxParameters, MaxParameterBytes)
	}

	// One command records the restrictions of all teams, and a full team must not hold up those of the others.
	var teams []string
	for _, p := range changes {
		if p.Component != securityComponent && p.Component != wallComponent {
			teams = append(teams, p.team())
		}
	}
	return i.checkRoomAfter(stockParameters, &next.tally, teams)
}

// isOperatorsAccess reports whether a command adds only a few users or rules of DefaultVHost to a cluster with teams.
// The teams may have filled the brokers' memory, and the operator may need a user to deal with that.
func (i *Image) isOperatorsAccess(c Command) bool {
	const few = 16
	if i.tallyOf(stockUsers).all.count+i.tallyOf(stockACLs).all.count == 0 {
		return false
	}
	switch c := c.(type) {
	case SetUsers:
		isMember := func(u UserChange) bool { return QualifierOf(u.Name) != DefaultVHost }
		return len(c.Changes) <= few && !slices.ContainsFunc(c.Changes, isMember)
	case SetACLs:
		isForMember := func(a ACL) bool { return HomeOf(a.Principal) != DefaultVHost }
		return len(c.Add) <= few && !slices.ContainsFunc(c.Add, isForMember)
	}
	return false
}
