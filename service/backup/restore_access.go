package backup

import (
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/humanize"
	"github.com/balsa-broker/balsa/service/auth"
)

// This file gives restored records their former permissions, and checks whether this cluster's own settings or rules
// let more users read them.

func (p *restorePlan) warnOfAccess(reason, remedy string) {
	p.note("Warning: more users can read the restored records than before, because %s. To prevent that, %s.",
		reason, remedy)
}

// checkSecurity refuses a restore into a cluster that protects the records less than the one that made the backup,
// unless the operator has accepted that.
func (p *restorePlan) checkSecurity(img *meta.Image, target *config.Broker) error {
	reason, remedy := p.weakerSecurity(img, target)
	switch {
	case reason == "":
	case p.request.AllowWeakerSecurity:
		p.warnOfAccess(reason, remedy)
	default:
		return fmt.Errorf("more users could read the restored records than before, because %s. First %s, or pass "+
			"--allow-weaker-security", reason, remedy)
	}
	return nil
}

// weakerSecurity returns why this cluster admits more than the backup's cluster did, and what to do, or empty strings.
func (p *restorePlan) weakerSecurity(img *meta.Image, target *config.Broker) (reason, remedy string) {
	const open = "allow.everyone.if.no.acl.found"
	was, now := p.manifest.Settings, settingsOf(target)
	if was == nil { // assume the strictest settings that fit the metadata
		dynamic, _ := config.Default().With(p.image.ClusterConfig, nil) // the result is usable even with an error
		was = &brokerSettings{EnforcesACLs: p.image.ACLs != nil, OpenWithoutACL: dynamic.AllowWithoutACL()}
	}
	switch {
	case p.image.Security().Closed && !img.Security().Closed && !target.RequiresLogin():
		return "the backup's cluster required a login, and this cluster does not", "start the brokers with --secure"
	case was.EnforcesACLs && !now.EnforcesACLs:
		return "this cluster does not enforce the ACLs of the backup",
			"set authorizer.class.name without balsa.authorizer.dry.run"
	case was.EnforcesACLs && !was.OpenWithoutACL && now.OpenWithoutACL:
		return "this cluster has " + open + "=true, which the backup does not record", "set it to false"
	}
	if user := p.promotedUser(img, target); user != "" {
		return "the backup's ACLs restrict " + user + ", who is a super user here", "choose another super user here"
	}
	return "", ""
}

// promotedUser returns an ordinary user of the backup whose password would open a super user's account, or "".
func (p *restorePlan) promotedUser(img *meta.Image, target *config.Broker) string {
	for _, principal := range target.SuperUsers() {
		name := strings.TrimPrefix(principal, "User:")
		keepsPassword := img.User(name) != nil && p.request.Passwords != api.PasswordsOfBackup
		wasAdministrator := slices.Contains(p.image.Closure().Administrators, principal)
		if keepsPassword || wasAdministrator || p.image.User(name) == nil {
			continue
		}

		// The backup does not record the static super users, but those need no rules.
		rules, _ := p.image.Revocation(name)
		onCluster := func(a meta.ACL) bool { return a.Type == kmsg.ACLResourceTypeCluster }
		if len(rules) > 0 && !slices.ContainsFunc(rules, onCluster) {
			return name
		}
	}
	return ""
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
