package backup

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/humanize"
	"github.com/balsa-broker/balsa/service/auth"
)

// This file gives restored records their former permissions, and warns if this cluster's own settings or rules let more
// users read them.

func (p *restorePlan) warnOfAccess(reason, remedy string) {
	p.note("Warning: more users can read the restored records than before, because %s. To prevent that, %s.",
		reason, remedy)
}

// checkAuthorizer compares how this cluster and the one that made the backup enforce ACLs.
func (p *restorePlan) checkAuthorizer(target *config.Broker) {
	const open = "allow.everyone.if.no.acl.found"
	was, now := p.manifest.Settings, settingsOf(target)
	if was == nil { // assume the strictest settings that fit the metadata
		dynamic, _ := config.Default().With(p.image.ClusterConfig, nil) // the result is usable even with an error
		was = &brokerSettings{EnforcesACLs: p.image.ACLs != nil, OpenWithoutACL: dynamic.AllowWithoutACL()}
	}
	switch {
	case was.EnforcesACLs && !now.EnforcesACLs:
		p.warnOfAccess("this cluster does not enforce the ACLs of the backup",
			"set authorizer.class.name without balsa.authorizer.dry.run")
	case was.EnforcesACLs && !was.OpenWithoutACL && now.OpenWithoutACL:
		p.warnOfAccess("this cluster has "+open+"=true, which the backup does not record", "set it to false")
	case p.image.ACLs != nil && !now.EnforcesACLs:
		p.note("The ACLs of the backup have no effect, because this cluster has no authorizer that enforces them.")
	}
}

// ruleSet has the rules that apply to one topic or queue.
type ruleSet map[meta.ACLRule]bool

// decidesRead reports whether the set has a rule about reading for all clients to which another rule applies.
func (s ruleSet) decidesRead(other meta.ACLRule) bool {
	for _, principal := range []string{other.Principal, "User:*"} {
		for _, host := range []string{other.Host, "*"} {
			for _, op := range []kmsg.ACLOperation{kmsg.ACLOperationRead, kmsg.ACLOperationAll} {
				rule := meta.ACLRule{Principal: principal, Host: host, Operation: op}
				denied := s[rule]
				rule.Allow = true
				if denied || s[rule] {
					return true
				}
			}
		}
	}
	return false
}

// planACLs gives a restored topic the rules of the topic old in the backup. This cluster's present rules for that name
// come first, so that a revoked permission does not return.
func (p *restorePlan) planACLs(img *meta.Image, now *brokerSettings, old, restored *meta.Topic) {
	open := now.OpenWithoutACL
	wanted := ruleSet(auth.RulesOn(img, old, open))
	if img.TopicByID(old.ID) == nil { // its rules may have been deleted with it, or be in another cluster
		p.addBackupRules(wanted, auth.RulesOn(p.image, old, open), open)
	}
	present := auth.RulesOn(img, restored, open)
	var readers []string
	for rule := range present {
		reads := rule.Operation == kmsg.ACLOperationRead || rule.Operation == kmsg.ACLOperationAll
		if rule.Allow && reads && !wanted.decidesRead(rule) {
			readers = append(readers, rule.Principal)
		}
	}
	for rule := range wanted {
		if !present[rule] {
			p.acls = append(p.acls, meta.ACL{ACLResource: auth.RuleResource(img, restored), ACLRule: rule})
		}
	}
	if len(p.acls) > 0 {
		p.note("Topic %s gets %s of the original.", restored.Name, humanize.Plural(len(p.acls), "ACL"))
	}
	if len(readers) == 0 || !now.EnforcesACLs || (open && len(wanted) == 0) {
		return
	}
	p.warnOfAccess("the ACLs for the new name allow "+someDistinct(readers), "choose another name")
}

// addBackupRules adds the deny rules from a backup. It adds the allow rules only where they restrict access: if wanted
// is empty, and the cluster is open to all users where it has no rules.
func (p *restorePlan) addBackupRules(wanted, backup ruleSet, open bool) {
	mayAllow := open && len(wanted) == 0
	var omitted []string
	for rule := range backup {
		if mayAllow || !rule.Allow {
			wanted[rule] = true
		} else if !wanted[rule] {
			omitted = append(omitted, rule.Principal)
		}
	}
	if len(omitted) > 0 {
		p.note("The backup has ACLs that allow more for %s. They are not restored, because they may have been revoked.",
			someDistinct(omitted))
	}
}
