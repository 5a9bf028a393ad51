package console

import (
	"fmt"
	"net/url"
	"slices"
	"strings"

	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/humanize"
)

func aclActions() []*action {
	stored := func(name, label string) field { return field{name: name, label: label, required: true, kind: fixed} }
	return []*action{
		{
			name: "add-acl", section: "clients", list: "acls", title: "Add ACLs", verb: "Add", prepare: addACLs,
			fields: []field{
				{name: "user", label: "User", required: true, isName: true, help: "Or Role:NAME. * is every user."},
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
				{name: "vhost", label: "Virtual host", kind: fixed},
			},
		},
	}
}

// aclSelection parses the form for new rules. It also returns the equivalent flags.
func aclSelection(in url.Values) (s operations.ACLSelection, flags []string, err error) {
	user, err := nameOf(in, "user")
	if err != nil {
		return s, nil, err
	}
	kind, name := in.Get("resource"), strings.TrimSpace(in.Get("name"))
	s = operations.ACLSelection{Form: true, User: &user, Prefix: in.Get("pattern") == "prefixed"}
	switch {
	case kind == "queue" || kind == "exchange":
		s.Names, s.VHost = map[string][]string{kind: {name}}, new(vhostOf(in))
	case in.Get("vhost") != "":
		return s, nil, operations.Invalid("only a queue or an exchange is in a virtual host; leave that field empty")
	case kind == "cluster":
		s.Cluster = true
	case kind == "vhost":
		s.VHost = &name
	default:
		s.Names = map[string][]string{kind: {name}}
	}
	flags = append(aclFlags(api.ACL{Resource: kind, Name: name, Pattern: in.Get("pattern")}), flagsOf(in, "vhost")...)
	if host := strings.TrimSpace(in.Get("host")); host != "" {
		s.Hosts, flags = []string{host}, append(flags, "--host", host)
	}
	s.Operations, err = operations.ParseOperations(strings.Fields(strings.ReplaceAll(in.Get("operations"), ",", " ")))
	return s, flags, inField("operations", err)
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
	if a.VHost != "" && a.VHost != meta.DefaultVHost {
		flags = append(flags, "--vhost", a.VHost)
	}
	return flags
}

// aclText describes the user, operations and resource of rules that differ only in their operations.
func aclText(a api.ACL, operationNames string) string {
	who, what := "the user "+humanize.Name(a.User), "the "+a.Resource+" "+humanize.Name(a.Name)
	switch {
	case a.User == "*":
		who = "every user"
	case meta.IsCollective(a.User):
		who = humanize.Name(a.User)
	}
	switch {
	case a.Resource == "cluster":
		what = "the cluster"
	case a.Pattern == "prefixed":
		what = "every " + a.Resource + " whose name begins with " + humanize.Name(a.Name)
	case a.Name == "*":
		what = "every " + a.Resource
	}
	if a.VHost != "" && a.VHost != meta.DefaultVHost {
		what += " in the virtual host " + humanize.Name(a.VHost)
	}
	if a.Host != "*" {
		what += " from " + humanize.Name(a.Host)
	}
	return fmt.Sprintf("%s %s on %s", who, operationNames, what)
}

func addACLs(v *visit, in url.Values) (*Change, error) {
	s, flags, err := aclSelection(in)
	if err != nil {
		return nil, err
	}
	c, rules, err := v.addRules(s, in.Get("permission") == "allow")
	if err != nil {
		return nil, err
	}

	var names []string
	for _, r := range rules {
		names = append(names, api.EnumName(r.Operation))
	}
	first := api.DescribeACL(rules[0])
	c.Says = sentence(first.Permission+" "+aclText(first, strings.Join(names, ", "))) + c.Says
	c.Command = v.command("acl "+first.Permission, []string{*s.User, strings.Join(names, ",")}, flags...)
	return c, nil
}

// addRules returns the change that adds the rules of a selection, and those rules. The change has no command, and its
// sentence has only the warnings, each after a space.
func (v *visit) addRules(s operations.ACLSelection, allow bool) (*Change, []meta.ACL, error) {
	if err := s.Resolve(v.ctx, v.adm); err != nil {
		return nil, nil, err
	}
	c := &Change{back: link("acls")}
	rules, err := s.NewRules(allow, func(text string) { c.Says += " " + sentence(text) })
	if err != nil {
		return nil, nil, err
	}
	if err := v.adm.API().CheckACLs(v.ctx, rules); err != nil {
		return nil, nil, err
	}

	c.Columns = []string{"User", "Permission", "Operation", "Resource", "Name", "Pattern", "Host"}
	for _, r := range rules {
		a := api.DescribeACL(r)
		c.row(a.User, a.Permission, a.Operation, a.Resource, a.FullName(), a.Pattern, a.Host)
	}
	c.do = func() (string, error) {
		return "Added " + humanize.Plural(len(rules), "ACL") + ".", operations.AddACLs(v.ctx, v.adm, rules)
	}
	return c, rules, nil
}

func removeACL(v *visit, in url.Values) (*Change, error) {
	a := api.ACL{
		User: in.Get("user"), Permission: in.Get("permission"), Operation: in.Get("operation"), Resource: in.Get("resource"),
		Name: in.Get("name"), Pattern: in.Get("pattern"), Host: in.Get("host"),
	}
	if a.Resource == "queue" || a.Resource == "exchange" {
		a.VHost = vhostOf(in)
	}
	all, err := operations.AllACLs(v.ctx, v.adm)
	if err != nil {
		return nil, err
	}
	i := slices.IndexFunc(all, func(r meta.ACL) bool { return api.DescribeACL(r) == a })
	if i < 0 {
		return nil, operations.Missing("there is no such ACL")
	}
	r := all[i]
	verb, only := "denies", []string{"--host", a.Host, "--" + a.Permission}
	if r.Allow {
		verb = "allows"
	}
	return &Change{
		Says:    "Remove the ACL that " + verb + " " + aclText(a, a.Operation) + ".",
		Command: v.command("acl remove", []string{a.User, a.Operation}, append(aclFlags(a), only...)...),
		back:    link("acls"),
		do: func() (string, error) {
			_, err := operations.RemoveACLs(v.ctx, v.adm, []operations.ACLFilter{operations.FilterOf(r)})
			return "The ACL was removed.", err
		},
	}, nil
}
