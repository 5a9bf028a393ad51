// Package access implements the commands that control what clients may do: user, acl and quota.
package access

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
)

func ACLCommand() *cli.Command {
	return &cli.Command{
		Name: "acl", Aliases: []string{"acls"}, Usage: "manage access control lists (ACLs)",
		Subcommands: []*cli.Command{
			aclAddCommand("allow", true), aclAddCommand("deny", false), aclListCommand(), aclRemoveCommand(), aclExplainCommand(),
		},
	}
}

// resourceFlags returns the flags that select the resources of an ACL.
func resourceFlags() []cli.Flag {
	return []cli.Flag{
		&cli.StringSliceFlag{Name: "topic", Usage: "`TOPIC` that the ACL applies to"},
		&cli.StringSliceFlag{Name: "queue", Usage: "`QUEUE` or stream that the ACL applies to"},
		&cli.StringSliceFlag{Name: "exchange", Usage: "`EXCHANGE` name; the default exchange is amq.default"},
		&cli.StringFlag{
			Name:        "vhost",
			Usage:       "`VHOST` of --queue, --exchange or --topic; alone, all that it has (*: every one)",
			DefaultText: "/",
		},
		&cli.StringSliceFlag{Name: "group", Usage: "consumer `GROUP` that the ACL applies to"},
		&cli.StringSliceFlag{Name: "transactional-id", Usage: "`TRANSACTIONAL-ID` that the ACL applies to"},
		&cli.BoolFlag{Name: "cluster", Usage: "the cluster: its brokers, users, ACLs and settings"},
		&cli.BoolFlag{Name: "prefix", Usage: "match all names that begin with the given names"},
	}
}

// roleFlags returns the flags that select the operations of a typical producer or consumer.
func roleFlags() []cli.Flag {
	return []cli.Flag{
		&cli.BoolFlag{
			Name: "producer",
			Usage: "write, describe and create on each --topic, --queue or --exchange; write and describe on each " +
				"--transactional-id",
		},
		&cli.BoolFlag{
			Name: "consumer", Usage: "read and describe on each --topic, --queue or --exchange; read on each --group",
		},
	}
}

// aclSelection parses the arguments USER and OPERATION..., and the flags.
func aclSelection(c *cli.Context) (s operations.ACLSelection, err error) {
	s = operations.ACLSelection{
		Producer: c.Bool("producer"), Consumer: c.Bool("consumer"), Hosts: c.StringSlice("host"),
		Names: map[string][]string{}, Prefix: c.Bool("prefix"), Cluster: c.Bool("cluster"),
		Allow: c.Bool("allow"), Deny: c.Bool("deny"),
	}
	for _, named := range operations.ACLNameKinds {
		s.Names[named.Kind] = c.StringSlice(named.Kind)
	}
	if c.IsSet("vhost") {
		s.VHost = new(c.String("vhost"))
	}
	if c.Args().Present() {
		s.User = new(c.Args().First())
	}
	words := slices.DeleteFunc(c.Args().Tail(), func(word string) bool { return word == operations.AdminWord })
	s.Administrator = len(words) < len(c.Args().Tail())
	s.Operations, err = operations.ParseOperations(words)
	return s, err
}

func aclAddCommand(name string, allow bool) *cli.Command {
	cmd := &cli.Command{
		Name: name, ArgsUsage: "USER [OPERATION...]",
		Flags: base.ClientFlags(append(append(resourceFlags(), roleFlags()...),
			&cli.StringSliceFlag{Name: "host", Usage: "only from this IP `ADDRESS` or CIDR range", DefaultText: "any"}, base.DryRunFlag(), base.OutputFlag())...),
		Action: func(c *cli.Context) error {
			s, err := aclSelection(c)
			if err != nil {
				return err
			}
			// Report a mistake without a connection. Only the brokers know the virtual host of an administrator.
			if _, err := s.NewRules(allow, func(string) {}); err != nil && !s.Administrator {
				return err
			}
			return addRules(c, s, allow)
		},
	}
	if allow {
		cmd.Aliases, cmd.Usage = []string{"add"}, "add ACLs that allow operations"
		cmd.Description = "The operations are those of Kafka: " + strings.Join(operations.OperationWords(), ", ") + `.
The user * matches all users. Role:NAME matches the members of a role, and Group:NAME the users whose tokens list
that group.

An ACL for a queue or an exchange applies only to that kind of resource, in one virtual host. An ACL for a topic also
applies to a queue of that name in the virtual host /. If the user belongs to a virtual host, all names are in that one.
In place of the operations, admin makes the user an administrator of --vhost, with access to all that it has.

Examples:
  balsa acl allow shop --producer --topic orders
  balsa acl allow billing --consumer --topic orders --group billing
  balsa acl allow billing read --topic invoices- --prefix
  balsa acl allow mailer read --queue mails --vhost shop
  balsa acl allow shop write --exchange orders
  balsa acl allow shop all --vhost shop
  balsa acl allow shop-lead admin --vhost shop
  balsa acl allow '*' describe --topic '*'
  balsa acl allow ops alter,alter-configs --cluster --host 10.0.0.7`
	} else {
		cmd.Usage = "add ACLs that deny operations"
		cmd.Description = `A deny ACL overrides every allow ACL. It denies only the operations that it names, so a user
who is denied read may still describe.

Examples:
  balsa acl deny billing write --topic orders
  balsa acl deny '*' all --topic secret- --prefix --host 10.0.0.0/8`
	}
	return cmd
}

// aclRow is an ACL in the output, with the action that was taken on it.
type aclRow struct {
	api.ACL
	Status string `json:"status,omitempty"`
}

func showRules(c *cli.Context, rules []meta.ACL, status string, permissions ...api.Permission) error {
	var described []api.ACL
	for _, rule := range rules {
		described = append(described, api.DescribeACL(rule))
	}

	rows, table := []aclRow{}, [][]string(nil)
	header := []string{"USER", "PERMISSION", "OPERATION", "RESOURCE", "NAME", "PATTERN", "HOST"}
	if status != "" {
		header = append(header, "STATUS")
	}
	for _, a := range append(described, permissionRows(permissions)...) {
		rows = append(rows, aclRow{a, status})
		line := []string{a.User, a.Permission, a.Operation, a.Resource, a.FullName(), a.Pattern, a.Host}
		if status != "" {
			line = append(line, status)
		}
		table = append(table, line)
	}
	return base.Show(c, rows, header, table)
}

func addRules(c *cli.Context, s operations.ACLSelection, allow bool) error {
	return base.WithAdmin(c, func(ctx context.Context, adm operations.Client) error {
		if err := s.Resolve(ctx, adm); err != nil {
			return err
		}
		rules, err := s.NewRules(allow, func(warning string) { fmt.Fprintln(c.App.ErrWriter, "balsa: "+warning) })
		if err != nil {
			return err
		}

		if c.Bool("dry-run") {
			if err := adm.API().CheckACLs(ctx, rules); err != nil {
				return err
			}
			return showRules(c, rules, "would be added")
		}
		if err := operations.AddACLs(ctx, adm, rules); err != nil {
			return err
		}
		warnIfAuthorizerOff(ctx, c, adm)
		return showRules(c, rules, "added")
	})
}

// lenientNote describes a cluster that does not deny by default.
const lenientNote = "a client whom no allow rule names may do everything that no rule denies"

// warnIfAuthorizerOff prints a warning if the brokers do not deny by default.
func warnIfAuthorizerOff(ctx context.Context, c *cli.Context, adm operations.Client) {
	s := operations.ReadAccess(ctx, adm)
	if s != nil && s.Authorizer == api.AuthorizerOff {
		fmt.Fprintln(c.App.ErrWriter, "balsa: until balsa cluster close, "+lenientNote)
	}
}
