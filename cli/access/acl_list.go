package access

import (
	"context"
	"fmt"
	"net/netip"
	"net/url"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/service/auth"
)

// filterFlags returns the flags that select stored ACLs.
func filterFlags() []cli.Flag {
	return append(resourceFlags(),
		&cli.BoolFlag{Name: "allow", Usage: "only ACLs that allow"},
		&cli.BoolFlag{Name: "deny", Usage: "only ACLs that deny"})
}

func aclListCommand() *cli.Command {
	return &cli.Command{
		Name: "list", Aliases: []string{"ls", "describe"}, Usage: "list ACLs", ArgsUsage: "[USER]",
		Description: `If you name a resource, lists every ACL that applies to it, including wildcard and prefix ACLs.
Without one, or with only --vhost, the list also has the permissions that were imported from RabbitMQ.

Examples:
  balsa acl list
  balsa acl list billing
  balsa acl list --topic orders -o json`,
		Flags: base.ClientFlags(append(filterFlags(), base.OutputFlag())...),
		Action: func(c *cli.Context) error {
			s, err := aclSelection(c)
			if err != nil {
				return err
			}
			if _, err := s.ListFilters(); err != nil {
				return err
			}
			return base.WithAdmin(c, func(ctx context.Context, adm operations.Client) error {
				rules, err := listSelected(ctx, adm, &s)
				if err != nil {
					return err
				}
				return showRules(c, rules, "", selectedPermissions(ctx, adm, s)...)
			})
		},
	}
}

// listSelected resolves a selection, and lists the rules that apply to it.
func listSelected(ctx context.Context, adm operations.Client, s *operations.ACLSelection) ([]meta.ACL, error) {
	if err := s.Resolve(ctx, adm); err != nil {
		return nil, err
	}
	filters, err := s.ListFilters()
	if err != nil {
		return nil, err
	}
	rules, err := operations.ListACLs(ctx, adm, filters)
	if err != nil {
		return nil, err
	}

	further, err := s.TeamRules(ctx, adm)
	further = slices.DeleteFunc(further, func(a meta.ACL) bool { return slices.Contains(rules, a) })
	return append(rules, further...), err
}

func aclRemoveCommand() *cli.Command {
	return &cli.Command{
		Name: "remove", Aliases: []string{"rm", "delete"}, Usage: "remove ACLs", ArgsUsage: "[USER [OPERATION...]]",
		Description: `Removes the ACLs that match the user, the resource, or both, and prints them. Each further flag
or operation narrows the selection. --topic NAME selects the ACLs for exactly that name; add --prefix to select the
prefix ACLs for it instead. With only USER or --vhost, imported permissions are removed too.

Examples:
  balsa acl remove billing --dry-run  # all ACLs of a user
  balsa acl remove billing write --topic orders
  balsa acl remove billing --deny
  balsa acl remove --topic orders`,
		Flags: base.ClientFlags(append(append(filterFlags(), roleFlags()...),
			&cli.StringSliceFlag{Name: "host", Usage: "only ACLs for this IP `ADDRESS`"}, base.DryRunFlag(),
			base.YesFlag(), base.OutputFlag())...),
		Action: aclRemove,
	}
}

func aclRemove(c *cli.Context) error {
	s, err := aclSelection(c)
	if err != nil {
		return err
	}
	if _, err := s.RemovalFilters(); err != nil && !s.Administrator { // as in aclAddCommand
		return err
	}
	err = base.WithAdmin(c, func(ctx context.Context, adm operations.Client) error { return s.Resolve(ctx, adm) })
	if err != nil {
		return err
	}
	filters, err := s.RemovalFilters()
	if err != nil {
		return err
	}
	if ok, err := confirmACLRemoval(c, s, filters); !ok {
		return err
	}
	return base.WithAdmin(c, func(ctx context.Context, adm operations.Client) error {
		apply, status := operations.RemoveACLs, "removed"
		if c.Bool("dry-run") {
			apply, status = operations.ListACLs, "would be removed"
		}
		permissions := selectedPermissions(ctx, adm, s)
		rules, err := apply(ctx, adm, filters)
		if err != nil {
			return err
		}
		if !c.Bool("dry-run") {
			if err := revokePermissions(ctx, adm, permissions); err != nil {
				return err
			}
		}
		if len(rules)+len(permissions) == 0 {
			return base.Errorf(base.ExitNotFound, "there is no such rule; balsa acl list shows those that exist")
		}
		return showRules(c, rules, status, permissions...)
	})
}

func confirmACLRemoval(c *cli.Context, s operations.ACLSelection, filters []operations.ACLFilter) (bool, error) {
	if c.Bool("yes") || c.Bool("dry-run") {
		return true, nil
	}
	var effects []string
	err := base.WithAdmin(c, func(ctx context.Context, adm operations.Client) error {
		rules, err := operations.ListACLs(ctx, adm, filters)
		for _, rule := range rules {
			effects = append(effects, "this removes the ACL: "+rule.String())
		}
		for _, p := range selectedPermissions(ctx, adm, s) {
			effects = append(effects, fmt.Sprintf("this removes the permission of %s in vhost %s", p.User, p.VHost))
		}
		if err != nil && base.ShouldPrompt(c) { // A user may be allowed to remove ACLs without listing them.
			effects = []string{"this removes all matching ACLs, which cannot be listed: " + operations.ErrorText(err)}
		}
		return nil
	})
	if err != nil {
		return false, err
	}
	return base.ConfirmEffects(c, effects...)
}

func aclExplainCommand() *cli.Command {
	return &cli.Command{
		Name: "explain", Usage: "show whether an operation is allowed, and which ACL decides",
		ArgsUsage: "USER OPERATION RESOURCE",
		Description: `RESOURCE is a topic name, queue:NAME, exchange:NAME, rocketmq-topic:NAME, group:NAME,
transactional-id:NAME or cluster. The write operation on a queue or exchange means publishing to it. The broker
evaluates the ACLs as it does for a client, even if authorizer.class.name is not set yet.

Examples:
  balsa acl explain billing read orders
  balsa acl explain billing read group:billing --host 10.0.0.7
  balsa acl explain shop write exchange:orders --routing-key eu.new --vhost shop
  balsa acl explain billing write rocketmq-topic:%RETRY%billing
  balsa acl explain alice read orders --token-group developers
  balsa acl explain ops alter cluster -o json | jq .allowed`,
		Flags: base.APIFlags(
			&cli.StringFlag{
				Name: "host", Usage: "IP `ADDRESS` of the client; without it, only ACLs for all addresses apply",
			},
			&cli.StringFlag{Name: "vhost", Usage: "`VHOST` of the resource", DefaultText: "that of USER"},
			&cli.StringFlag{Name: "routing-key", Usage: "routing `KEY` of a message published to the exchange"},
			&cli.StringSliceFlag{Name: "token-group", Usage: "`GROUP` that the user's token lists; may be repeated"},
			base.OutputFlag()),
		Action: aclExplain,
	}
}

func aclExplain(c *cli.Context) error {
	args := c.Args().Slice()
	ops, err := operations.ParseOperations(args[1:2])
	if err != nil {
		return err
	}
	if len(ops) != 1 || ops[0] == kmsg.ACLOperationAll {
		return base.Usagef("explain one operation at a time, such as read")
	}
	kind, name, err := parseResource(args[2])
	switch {
	case err != nil:
		return err
	case meta.IsCollective(args[0]):
		return base.Usagef("name a user; its roles apply, and --token-group adds the groups of its token")
	case c.IsSet("routing-key") && (kind != "exchange" || ops[0] != kmsg.ACLOperationWrite):
		return base.Usagef("--routing-key applies to write exchange:NAME")
	}
	if _, err := netip.ParseAddr(c.String("host")); err != nil && c.String("host") != "" && c.String("host") != "*" {
		return base.Usagef("--host must be the IP address of one client, such as 127.0.0.1")
	}
	if c.IsSet("vhost") && kind != "queue" && kind != "exchange" {
		if _, err := base.LookUpVHost(c); err != nil {
			return err
		}
	}
	user, op := strings.TrimPrefix(args[0], "User:"), api.EnumName(ops[0])
	query := url.Values{"user": {user}, "operation": {op}, "resource": {kind}, "name": {name}, "host": {c.String("host")}}
	query.Set("vhost", c.String("vhost"))
	query["token_group"] = c.StringSlice("token-group")
	if c.IsSet("vhost") {
		query.Set("enter", "true")
	}
	query.Set("key", c.String("routing-key"))
	e, err := base.CallAPI(c,
		func(client api.Client) (*api.Explanation, error) { return client.Explain(c.Context, query) })
	if err != nil {
		return err
	}
	if base.JSONOutput(c) {
		return base.PrintJSON(c.App.Writer, e)
	}
	may := "may"
	if !e.Allowed {
		may = "may not"
	}
	what := kind + " " + name
	if kind == "cluster" {
		what = "the cluster"
	}
	fmt.Fprintf(c.App.Writer, "%s %s %s %s: %s\n", user, may, op, what, e.Reason)
	switch e.Authorizer {
	case api.AuthorizerOff:
		fmt.Fprintln(c.App.Writer, "This is the answer after balsa cluster close. Until then, "+lenientNote+".")
	case api.AuthorizerDryRun:
		fmt.Fprintln(c.App.Writer, "balsa.authorizer.dry.run is on: denials are logged, but not enforced.")
	}
	if e.Rule == nil {
		return nil
	}
	r := e.Rule
	fmt.Fprintln(c.App.Writer)
	return base.PrintTable(c.App.Writer, []string{"USER", "PERMISSION", "OPERATION", "RESOURCE", "NAME", "PATTERN", "HOST"},
		[][]string{{r.User, r.Permission, r.Operation, r.Resource, r.FullName(), r.Pattern, r.Host}})
}

// parseResource parses "orders", "topic:orders", "queue:mails", "group:billing" or "cluster". This is unambiguous,
// because a topic name cannot contain a colon.
func parseResource(s string) (kind, name string, err error) {
	if s == "cluster" {
		return s, auth.ClusterName, nil
	}
	kind, name, given := strings.Cut(s, ":")
	if !given {
		return "topic", s, nil
	}
	if (kind == "queue" || kind == "exchange" || kind == "rocketmq-topic") && name != "" {
		return kind, name, nil
	}
	t, err := kmsg.ParseACLResourceType(kind)
	if err != nil || t <= kmsg.ACLResourceTypeAny || t == kmsg.ACLResourceTypeCluster || name == "" {
		return "", "", base.Usagef(
			"%q is not a resource; "+
				"use a topic name, queue:NAME, exchange:NAME, rocketmq-topic:NAME, group:NAME, transactional-id:NAME "+
				"or cluster", s)
	}
	return api.EnumName(t), name, nil
}
