package meta

import (
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// A team's rules are stored with qualified names for both the resource and the principal. They therefore say nothing
// about the resources or the clients of anybody else.
//
//	the team sees       stored
//	orders              @shop@orders
//	* (every name)      the prefix @shop@
//	kafka-cluster       @shop@kafka-cluster, the permissions of the team's administrators
//	balsa:queue:shop:q  the same
//	User:alice, User:*  User:@shop@alice, User:@shop@*

// Qualified returns the stored form of a resource pattern that a client of a virtual host has named.
func (r ACLResource) Qualified(vhost string) ACLResource {
	switch {
	case vhost == DefaultVHost || r.looksScoped() || r.Name == "":
	case r.Name == "*" && !r.Prefixed && r.Type != kmsg.ACLResourceTypeCluster:
		r.Name = Qualify(vhost, "")
		r.Prefixed = true
	default:
		r.Name = Qualify(vhost, r.Name)
	}
	return r
}

// VHost returns the virtual host to which a resource pattern is limited, or DefaultVHost or EveryVHost.
func (r ACLResource) VHost() string {
	if scope, ok := r.Scope(); ok {
		return scope.VHost
	}
	return QualifierOf(r.Name)
}

// Local is the inverse of Qualified.
func (r ACLResource) Local() ACLResource {
	vhost, name := SplitQualified(r.Name)
	switch {
	case vhost == DefaultVHost:
	case name == "" && r.Prefixed:
		r.Name = "*"
		r.Prefixed = false
	default:
		r.Name = name
	}
	return r
}

// Qualified returns the stored form of a rule that a client of a virtual host has named.
func (a ACL) Qualified(vhost string) ACL {
	a.ACLResource = a.ACLResource.Qualified(vhost)
	a.Principal = QualifyPrincipal(vhost, a.Principal)
	return a
}

// Local is the inverse of Qualified.
func (a ACL) Local() ACL {
	a.ACLResource = a.ACLResource.Local()
	a.Principal = LocalPrincipal(a.Principal)
	return a
}

// Team returns the virtual host whose administrators may see and change the rule, or DefaultVHost if only those of the
// cluster may.
func (a ACL) Team() string {
	if home := HomeOf(a.Principal); home == a.VHost() {
		return home
	}
	return DefaultVHost
}

// OfTeam returns a team's rules in their local form, or nil. It visits all rules.
func (a *ACLs) OfTeam(vhost string) *ACLs {
	rules := a.matching(func(rule ACL) bool { return rule.Team() == vhost })
	for i := range rules {
		rules[i] = rules[i].Local()
	}
	return new(ACLs).changed(SetACLs{Add: rules})
}

// HasQualified reports whether any rule names a resource with the qualifier of a virtual host.
func (a *ACLs) HasQualified(vhost string) bool { return a != nil && a.qualified.Get(vhost) > 0 }

// noteQualified is the part of note that counts qualified names.
func (a *ACLs) noteQualified(s ACLResource, by int) {
	vhost := QualifierOf(s.Name)
	if vhost == DefaultVHost {
		return
	}
	if count := a.qualified.Get(vhost) + by; count > 0 {
		a.qualified.Set(vhost, count)
	} else {
		a.qualified.Delete(vhost)
	}
}

// checkTeamRule refuses a new rule with a qualified name if it could never apply.
func (i *Image) checkTeamRule(a ACL) error {
	home, owner := HomeOf(a.Principal), QualifierOf(a.Name)
	if home != DefaultVHost {
		if err := i.CheckTeam(home); err != nil {
			return err
		}
		if vhost := a.VHost(); vhost != home && vhost != EveryVHost {
			return refuse(kerr.InvalidRequest, "%.100s belongs to vhost '%s', so its rules must name resources there",
				a.Principal, home)
		}
	}

	// A group or a transactional ID may have such a name without a virtual host.
	mustExist := a.Type == kmsg.ACLResourceTypeCluster || a.Type == kmsg.ACLResourceTypeTopic
	if owner != DefaultVHost && mustExist {
		return i.CheckTeam(owner)
	}
	return nil
}

// isTeamCluster reports whether a name is that of the cluster as a team sees it.
func isTeamCluster(stored string) bool {
	return PlainName(stored) == ACLClusterName && strings.HasPrefix(stored, qualifierMark)
}
