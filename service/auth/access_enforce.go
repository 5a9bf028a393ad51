package auth

// This file decides whose requests are checked against the ACLs. See docs/design/security.md.

import (
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/meta"
)

// Checks reports whether a client's ACLs are evaluated, possibly in dry-run mode. That is so for every client that
// needs an allow rule or has a deny rule, except for super users, and for every member of a team.
func (g *Guard) Checks(id Identity) bool {
	return (g.needsAllowRule(id) || g.hasDenyRules(id) || id.IsMember()) && !g.super(id)
}

// Everything reports whether a client may do everything, because no rule restricts it or because of a dry run.
func (g *Guard) Everything(id Identity) bool {
	_, dryRun := g.o.Config().Authorizer()
	return (dryRun && !id.IsMember()) || !g.Checks(id)
}

func (g *Guard) super(id Identity) bool {
	return id.Operator || (slices.Contains(g.o.Config().SuperUsers(), id.Principal) && !id.IsMember())
}

// needsAllowRule reports whether a client is denied what no rule allows. Even in a cluster that does not deny by
// default, a user who has or had allow rules is limited to them.
func (g *Guard) needsAllowRule(id Identity) bool {
	settings := g.o.Config()
	if id.Principal == Anonymous {
		return settings.RestrictsAnonymous()
	}
	denies, _ := settings.Authorizer()
	if denies || id.NeedsRules {
		return true
	}
	img := g.o.Image()
	if !g.isLimited(img, id) {
		return false
	}

	// A user who may change the rules could allow itself everything. Older versions gave administrators only that rule.
	return !g.strictEvaluator(img, id).decide(OnVHost(kmsg.ACLOperationAlter, id.Home())).allows()
}

// NewlyRestricted returns the changes that record each user whom an allow rule names, unless that is recorded already.
func (g *Guard) NewlyRestricted(img *meta.Image) (changes []meta.Parameter) {
	named := slices.Collect(maps.Keys(g.granted.of(img.ACLs).byPrincipal))
	named = append(named, g.limitedByRoles(img)...)
	for _, principal := range slices.AppendSeq(named, maps.Keys(g.permitted.of(img).principals)) {
		if meta.LocalPrincipal(principal) != everybody && principal != Anonymous && !img.IsRestricted(principal) {
			changes = append(changes, meta.RestrictedParameter(principal))
		}
	}
	return changes
}

// hasAllowRules reports whether any allow rule or imported permission names this very principal.
func (g *Guard) hasAllowRules(img *meta.Image, principal string) bool {
	return len(g.granted.of(img.ACLs).byPrincipal[principal]) > 0 || g.permitted.of(img).principals[principal]
}

func (g *Guard) hasDenyRules(id Identity) bool {
	img := g.o.Image()
	denied := g.granted.of(img.ACLs).denied
	return denied[id.Principal] || denied[everybody] || g.permitted.of(img).limited[id.Principal] ||
		slices.ContainsFunc(g.membershipsOf(img, id), func(p string) bool { return denied[p] })
}

// IsProvidedFor reports whether denying by default would leave a user's access as the rules describe it.
func (g *Guard) IsProvidedFor(id Identity) bool {
	img := g.o.Image()
	return g.super(id) || g.o.Config().AllowWithoutACL() || g.needsAllowRule(id) || g.hasAllowRules(img, everybody)
}

// Closed reports whether the cluster or this broker requires a login anywhere.
func (g *Guard) Closed() bool {
	settings := g.o.Config()
	return settings.Closure().Closed || settings.RequiresLogin()
}

// HasUser reports whether the cluster stores a user of this name.
func (g *Guard) HasUser(name string) bool { return len(g.o.Image().User(name)) > 0 }

// HasSigningSecret reports whether a user can sign RocketMQ's requests. The name may be a member's login.
func (g *Guard) HasSigningSecret(name string) bool {
	img := g.o.Image()
	return name != "" && len(img.SigningSecret(img.StoredUser(name))) > 0
}
