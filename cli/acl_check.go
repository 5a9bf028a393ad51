package cli

import (
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/admin"
	"github.com/balsa-broker/balsa/cluster/meta"
)

// checkNewRules refuses rules that would match nothing. The broker cannot refuse all of these, because users and queues can have
// almost any name. Listing and removing rules accepts them, so that old ones can be cleaned up.
func checkNewRules(c *cli.Context, user string, rules []meta.ACL) error {
	if err := checkRuleUser(user); err != nil {
		return err
	}
	for _, named := range nameFlags {
		for _, name := range c.StringSlice(named.flag) {
			if !strings.Contains(name, ",") {
				continue
			}
			several := "--" + named.flag + " " + strings.ReplaceAll(name, ",", " --"+named.flag+" ")
			if named.flag == "topic" {
				return usagef("no topic has a comma in its name; several topics are %s", several)
			}
			fmt.Fprintf(c.App.ErrWriter, "balsa: %q is one name; several are %s\n", name, several)
		}
	}
	for _, r := range rules {
		if err := r.CheckNew(); err != nil {
			return usagef("%v", err)
		}
		applies := func(other meta.ACL) bool { return operationAppliesTo(other.Type, r.Operation) }
		if !r.Allow && !operationAppliesTo(r.Type, r.Operation) && !slices.ContainsFunc(rules, applies) {
			return usagef("no request needs %s on a %s, so the rule would deny nothing", admin.Word(r.Operation), admin.Word(r.Type))
		}
	}
	return nil
}

// checkRuleUser refuses what looks like a mistake. With the prefix User: any name is taken as it is.
func checkRuleUser(user string) error {
	kind, name, _ := strings.Cut(user, ":")
	switch {
	case kind == "User" || user == "*":
	case strings.EqualFold(kind, "user") && name != "":
		return usagef("%s matches nobody; write %s or User:%s", user, name, name)
	case strings.Contains(user, "*") || (strings.Contains(user, ",") && !strings.Contains(user, "=")) || strings.TrimSpace(user) != user:
		return usagef("a rule is for one user, or * for everybody; if a user has the name %q, write %q", user, "User:"+user)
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
	return op == kmsg.ACLOperationAll || op == kmsg.ACLOperationDescribe || slices.Contains(strings.Fields(operations[t]), admin.Word(op))
}
