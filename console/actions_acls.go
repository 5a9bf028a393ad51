package console

import (
	"cmp"
	"fmt"
	"net/url"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/api"
	"github.com/balsa-broker/balsa/auth"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/words"
	"github.com/balsa-broker/balsa/operations"
)

func aclActions() []*action {
	stored := func(name, label string) field { return field{name: name, label: label, required: true, kind: fixed} }
	return []*action{
		{
			name: "add-acl", section: "clients", list: "acls", title: "Add ACLs", verb: "Add", prepare: addACLs,
			fields: []field{
				{name: "user", label: "User", required: true, help: "* is every user."},
				{name: "permission", label: "Permission", choices: []string{"allow", "deny"}, help: "A rule that denies overrides all rules that allow."},
				{
					name: "operations", label: "Operations", required: true,
					help: "One or more of read, write, create, delete, alter, describe, alter-configs, describe-configs and all. " +
						"Producers need write. Consumers need read, also on their group.",
				},
				{name: "resource", label: "Resource type", choices: []string{"topic", "queue", "exchange", "vhost", "group", "transactional-id", "cluster"}},
				{name: "name", label: "Resource name", help: "* is every name. The cluster needs no name."},
				{name: "pattern", label: "Pattern", choices: []string{"literal", "prefixed"}, help: "prefixed applies to all names that begin with this one."},
				{name: "vhost", label: "Virtual host", help: "Of a queue or an exchange. Empty: /"},
				{name: "host", label: "Client address", help: "An IP address or a CIDR range. Empty: any."},
			},
		},
		{
			name: "remove-acl", section: "clients", list: "acls", title: "Remove an ACL", verb: "Remove", danger: true, prepare: removeACL,
			fields: []field{
				stored("user", "User"), stored("permission", "Permission"), stored("operation", "Operation"), stored("resource", "Resource type"),
				stored("name", "Resource name"), stored("pattern", "Pattern"), stored("host", "Client address"),
			},
		},
	}
}

// aclResource reads the resource of new rules. Queues and exchanges are resources of the type topic.
func aclResource(in url.Values) (meta.ACLResource, error) {
	kind, name := in.Get("resource"), strings.TrimSpace(in.Get("name"))
	r := meta.ACLResource{Type: kmsg.ACLResourceTypeTopic, Name: name, Prefixed: in.Get("pattern") == "prefixed"}
	switch {
	case in.Get("vhost") != "" && kind != "queue" && kind != "exchange":
		return r, operations.Invalid("only a queue or an exchange is in a virtual host; leave that field empty")
	case kind == "cluster":
		return meta.ACLResource{Type: kmsg.ACLResourceTypeCluster, Name: auth.ClusterName}, nil
	case name == "":
		return r, operations.Invalid("the resource name is empty; * is every name")
	case name == "*" && r.Prefixed:
		return r, operations.Invalid("* is every name already; choose the pattern literal")
	case name != "*" && strings.HasSuffix(name, "*"):
		return r, operations.Invalid("for all names that begin with %s, leave out the * and choose the pattern prefixed", words.Name(name[:len(name)-1]))
	}
	switch kind {
	case "group":
		r.Type = kmsg.ACLResourceTypeGroup
	case "transactional-id":
		r.Type = kmsg.ACLResourceTypeTransactionalId
	case "queue", "exchange":
		if vhost := vhostOf(in); name == "*" && vhost != meta.DefaultVHost {
			r.Name, r.Prefixed = meta.QueueName{VHost: vhost}.Resource(), true
		} else {
			r.Name = meta.QueueName{VHost: vhost, Name: name}.Resource()
		}
	case "vhost":
		if name == meta.DefaultVHost || name == "*" {
			return r, operations.Invalid("no rule covers only the virtual host /; the queue * covers all queues, exchanges and topics of all virtual hosts")
		}
		r.Name, r.Prefixed = meta.QueueName{VHost: name}.Resource(), true
	}
	return r, nil
}

// aclFlags returns the flags of the acl commands that name the resource of a rule.
func aclFlags(a api.ACL) []string {
	flags := []string{"--" + a.Resource, a.Name}
	if a.Resource == "cluster" {
		flags = flags[:1]
	}
	if a.Pattern == "prefixed" {
		flags = append(flags, "--prefix")
	}
	return flags
}

// aclText describes the user, operations and resource of rules that differ only in their operations.
func aclText(a api.ACL, operationNames string) string {
	who, what := "the user "+words.Name(a.User), "the "+a.Resource+" "+words.Name(a.Name)
	if a.User == "*" {
		who = "every user"
	}
	switch {
	case a.Resource == "cluster":
		what = "the cluster"
	case a.Pattern == "prefixed":
		what = "every " + a.Resource + " whose name begins with " + words.Name(a.Name)
	case a.Name == "*":
		what = "every " + a.Resource
	}
	if a.Host != "*" {
		what += " from " + words.Name(a.Host)
	}
	return fmt.Sprintf("%s %s on %s", who, operationNames, what)
}

func patternType(prefixed bool) kmsg.ACLResourcePatternType {
	if prefixed {
		return kmsg.ACLResourcePatternTypePrefixed
	}
	return kmsg.ACLResourcePatternTypeLiteral
}

func permissionType(allow bool) kmsg.ACLPermissionType {
	if allow {
		return kmsg.ACLPermissionTypeAllow
	}
	return kmsg.ACLPermissionTypeDeny
}

// newACLs returns one rule for each operation of the form.
func newACLs(in url.Values) (rules []meta.ACL, err error) {
	user, err := nameOf(in, "user")
	resource, other := aclResource(in)
	if err := cmp.Or(err, other); err != nil {
		return nil, err
	}
	rule := meta.ACL{ACLResource: resource, ACLRule: meta.ACLRule{
		Principal: "User:" + strings.TrimPrefix(user, "User:"), Host: cmp.Or(strings.TrimSpace(in.Get("host")), "*"), Allow: in.Get("permission") == "allow",
	}}
	for word := range strings.FieldsSeq(strings.ReplaceAll(in.Get("operations"), ",", " ")) {
		rule.Operation, err = kmsg.ParseACLOperation(word)
		if err != nil || rule.Operation < kmsg.ACLOperationAll {
			return nil, operations.Invalid("%q is not an operation such as read, write or describe", word)
		}
		if !slices.Contains(rules, rule) {
			rules = append(rules, rule)
		}
	}
	if len(rules) == 0 {
		return nil, operations.Invalid("the field operations is empty")
	}
	return rules, nil
}

func addACLs(v *visit, in url.Values) (*Change, error) {
	rules, err := newACLs(in)
	if err != nil {
		return nil, err
	}
	c := &Change{Columns: []string{"User", "Permission", "Operation", "Resource", "Name", "Pattern", "Host"}, back: link("acls")}
	req := kmsg.NewPtrCreateACLsRequest()
	var names []string
	for _, r := range rules {
		a := api.DescribeACL(r)
		c.row(a.User, a.Permission, a.Operation, a.Resource, a.Name, a.Pattern, a.Host)
		names = append(names, a.Operation)
		req.Creations = append(req.Creations, kmsg.CreateACLsRequestCreation{
			ResourceType: r.Type, ResourceName: r.Name, ResourcePatternType: patternType(r.Prefixed),
			Principal: r.Principal, Host: r.Host, Operation: r.Operation, PermissionType: permissionType(r.Allow),
		})
	}
	first := api.DescribeACL(rules[0])
	flags := aclFlags(first)
	if first.Host != "*" {
		flags = append(flags, "--host", first.Host)
	}
	c.Says = sentence(first.Permission + " " + aclText(first, strings.Join(names, ", ")))
	c.Command = v.command("acl "+first.Permission, []string{first.User, strings.Join(names, ",")}, flags...)
	c.do = func() (string, error) {
		resp, err := req.RequestWith(v.ctx, v.adm.Kafka)
		if err != nil {
			return "", err
		}
		for _, r := range resp.Results {
			if err := kerr.ErrorForCode(r.ErrorCode); err != nil {
				return "", operations.BrokerError("ACLs", err, operations.TextOf(r.ErrorMessage))
			}
		}
		return "Added " + words.Plural(len(rules), "ACL") + ".", nil
	}
	return c, nil
}

func removeACL(v *visit, in url.Values) (*Change, error) {
	a := api.ACL{
		User: in.Get("user"), Permission: in.Get("permission"), Operation: in.Get("operation"), Resource: in.Get("resource"),
		Name: in.Get("name"), Pattern: in.Get("pattern"), Host: in.Get("host"),
	}
	all, err := v.storedACLs()
	if err != nil {
		return nil, err
	}
	i := slices.IndexFunc(all, func(r meta.ACL) bool { return api.DescribeACL(r) == a })
	if i < 0 {
		return nil, operations.Missing("there is no such ACL")
	}
	r := all[i]
	req := kmsg.NewPtrDeleteACLsRequest()
	req.Filters = []kmsg.DeleteACLsRequestFilter{{
		ResourceType: r.Type, ResourceName: &r.Name, ResourcePatternType: patternType(r.Prefixed),
		Principal: &r.Principal, Host: &r.Host, Operation: r.Operation, PermissionType: permissionType(r.Allow),
	}}
	verb := "denies"
	if r.Allow {
		verb = "allows"
	}
	return &Change{
		Says:    "Remove the ACL that " + verb + " " + aclText(a, a.Operation) + ".",
		Command: v.command("acl remove", []string{a.User, a.Operation}, append(aclFlags(a), "--host", a.Host)...), back: link("acls"),
		do: func() (string, error) {
			resp, err := req.RequestWith(v.ctx, v.adm.Kafka)
			if err != nil {
				return "", err
			}
			for _, result := range resp.Results {
				if err := kerr.ErrorForCode(result.ErrorCode); err != nil {
					return "", operations.BrokerError("ACLs", err, operations.TextOf(result.ErrorMessage))
				}
			}
			return "The ACL was removed.", nil
		},
	}, nil
}
