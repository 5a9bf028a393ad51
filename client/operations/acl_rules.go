package operations

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
)

// NewRules validates the selection and returns the ACLs to add. It calls warn for input that is valid but probably a
// mistake.
func (s ACLSelection) NewRules(allow bool, warn func(string)) ([]meta.ACL, error) {
	if s.Administrator {
		if !allow {
			return nil, Invalid("%s can only be allowed; to end it, use balsa acl remove", AdminWord)
		}
		rules, err := s.administratorRules()
		return rules, cmp.Or(err, s.checkNewRules(rules, warn))
	}

	user := TextOf(s.User)
	about, err := s.resources()
	switch {
	case err != nil:
		return nil, err
	case len(about) == 0:
		return nil, Invalid("specify a resource: --topic, --queue, --exchange, --vhost, --group, " +
			"--transactional-id or --cluster")
	case len(s.Operations) == 0 && !s.Producer && !s.Consumer:
		return nil, Invalid("specify the operations for %s: %s such as read",
			user, s.wording("--producer, --consumer, or operations", "one or more"))
	}
	hosts := s.Hosts
	if len(hosts) == 0 {
		hosts = []string{"*"}
	}
	var rules []meta.ACL
	for _, r := range about {
		chosen := s.operationsOn(r.Type)
		if len(chosen) == 0 {
			return nil, Invalid("the given role implies no operation on the %s %s; name an operation such as read",
				api.EnumName(r.Type), r.Name)
		}
		for _, op := range chosen {
			for _, host := range hosts {
				rule := meta.ACLRule{Principal: principal(user), Host: host, Operation: op, Allow: allow}
				rules = append(rules, meta.ACL{ACLResource: r, ACLRule: rule})
			}
		}
	}
	return rules, s.checkNewRules(rules, warn)
}

// checkNewRules rejects new ACLs that would match nothing. The broker cannot reject all such ACLs, because users and
// queues can have almost any name. The commands that list and remove ACLs skip this check, so that existing mistakes
// can be cleaned up.
func (s ACLSelection) checkNewRules(rules []meta.ACL, warn func(string)) error {
	if err := checkRuleUser(TextOf(s.User)); err != nil {
		return err
	}
	if vhost := TextOf(s.VHost); vhost != "*" && strings.HasSuffix(vhost, "*") {
		return Invalid("name one virtual host, or * for all of them")
	}
	for _, named := range ACLNameKinds {
		for _, name := range s.Names[named.Kind] {
			if !strings.Contains(name, ",") {
				continue
			}
			several := s.wording("--"+named.Kind+" "+strings.ReplaceAll(name, ",", " --"+named.Kind+" "),
				"the form once for each")
			if named.Kind == "topic" {
				return Invalid("a topic name cannot contain a comma; for several topics, use %s", several)
			}
			warn(fmt.Sprintf("%q is treated as one name; for several names, use %s", name, several))
		}
	}
	for _, r := range rules {
		if err := r.CheckNew(); err != nil {
			return Invalid("%v", err)
		}
		applies := func(other meta.ACL) bool { return operationAppliesTo(other.Type, r.Operation) }
		if !r.Allow && !operationAppliesTo(r.Type, r.Operation) && !slices.ContainsFunc(rules, applies) {
			return Invalid("no request needs %s on a %s, so the rule would deny nothing",
				api.EnumName(r.Operation), api.EnumName(r.Type))
		}
	}
	return nil
}

// checkRuleUser rejects user names that look like mistakes. A name with the prefix "User:" is always accepted.
func checkRuleUser(user string) error {
	kind, name, _ := strings.Cut(user, ":")
	switch {
	case kind == "User" || user == "*" || meta.IsCollective(user):
	case strings.EqualFold(kind, "user") && name != "":
		return Invalid("%s matches no user; write %s or User:%s", user, name, name)
	case (strings.EqualFold(kind, "group") || strings.EqualFold(kind, "role")) && name != "":
		return Invalid("write Group:%s or Role:%[1]s; if a user has the name %q, write %q", name, user, "User:"+user)
	case strings.Contains(user, "*") || (strings.Contains(user, ",") && !strings.Contains(user, "=")) ||
		strings.TrimSpace(user) != user:
		return Invalid("a rule is for one user, or * for all users; if a user has the name %q, write %q",
			user, "User:"+user)
	}
	return nil
}

// operationAppliesTo reports whether Kafka defines an operation for a type of resource.
func operationAppliesTo(t kmsg.ACLResourceType, op kmsg.ACLOperation) bool {
	const configs = "describe-configs alter-configs "
	operations := map[kmsg.ACLResourceType]string{
		kmsg.ACLResourceTypeTopic:           configs + "read write create delete alter",
		kmsg.ACLResourceTypeGroup:           configs + "read delete",
		kmsg.ACLResourceTypeCluster:         configs + "create delete alter cluster-action idempotent-write",
		kmsg.ACLResourceTypeTransactionalId: "write two-phase-commit",
	}
	return op == kmsg.ACLOperationAll || op == kmsg.ACLOperationDescribe ||
		slices.Contains(strings.Fields(operations[t]), api.EnumName(op))
}
