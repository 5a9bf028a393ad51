package access

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/internal/humanize"
)

// RoleCommand returns the command balsa role.
func RoleCommand() *cli.Command {
	flags := func() []cli.Flag { return base.ClientFlags(roleVHostFlag(), base.OutputFlag()) }
	return &cli.Command{
		Name: "role", Aliases: []string{"roles"}, Usage: "manage roles, which give ACLs to several users",
		Subcommands: []*cli.Command{
			{
				Name: "create", Usage: "create a role unless it exists", ArgsUsage: "ROLE",
				Description: `ACLs name a role as Role:NAME.

Examples:
  balsa role create developers
  balsa role create developers --vhost shop`,
				Flags: flags(), Action: createRole,
			},
			{
				Name: "add", Usage: "add users or groups to a role", ArgsUsage: "ROLE MEMBER...",
				Description: `MEMBER is a user name, or Group:NAME for all users whose tokens list that group.

Examples:
  balsa role add developers alice bob
  balsa role add developers Group:engineering`,
				Flags: flags(), Action: changeMembers(api.Client.AddRoleMember),
			},
			{
				Name: "remove", Usage: "remove users or groups from a role", ArgsUsage: "ROLE MEMBER...",
				Description: `The change also applies to open connections.

Examples:
  balsa role remove developers bob`,
				Flags: flags(), Action: changeMembers(api.Client.RemoveRoleMember),
			},
			{
				Name: "list", Aliases: []string{"ls"}, Usage: "list roles and their members",
				Description: `Examples:
  balsa role list
  balsa role list --vhost shop -o json`,
				Flags: flags(), Action: listRoles,
			},
			{
				Name: "delete", Aliases: []string{"rm"}, Usage: "delete a role and its ACLs", ArgsUsage: "ROLE",
				Description: base.RemovalHelp + `

Examples:
  balsa role delete developers`,
				Flags: base.ClientFlags(base.RemovalFlags(roleVHostFlag())...), Action: deleteRole,
			},
		},
	}
}

func roleVHostFlag() cli.Flag {
	return &cli.StringFlag{
		Name: "vhost", Aliases: []string{"V"}, Usage: "virtual host `VHOST` of the role", DefaultText: "your own",
	}
}

// withRoles calls f with a client of the HTTP API, and the virtual host that the command names.
func withRoles(c *cli.Context, f func(ctx context.Context, client api.Client, vhost string) error) error {
	return base.WithAdmin(c, func(ctx context.Context, adm operations.Client) error {
		return f(ctx, base.Tunnel(adm.Kafka), c.String("vhost"))
	})
}

// showRoles prints roles as a table, or the result as JSON.
func showRoles(c *cli.Context, result any, roles ...api.Role) error {
	var table [][]string
	for _, r := range roles {
		table = append(table, []string{r.Name, cmp.Or(strings.Join(r.Members, " "), "-")})
	}
	return base.Show(c, result, []string{"ROLE", "MEMBERS"}, table)
}

func createRole(c *cli.Context) error {
	return withRoles(c, func(ctx context.Context, client api.Client, vhost string) error {
		role, err := client.CreateRole(ctx, vhost, c.Args().First())
		if err != nil {
			return err
		}
		return showRoles(c, role, *role)
	})
}

func listRoles(c *cli.Context) error {
	return withRoles(c, func(ctx context.Context, client api.Client, vhost string) error {
		list, err := client.Roles(ctx, vhost)
		if err != nil {
			return err
		}
		return showRoles(c, list, list...)
	})
}

// memberChange is a method of api.Client that changes one member of a role.
type memberChange func(c api.Client, ctx context.Context, vhost, role, member string) (*api.Role, error)

// changeMembers returns the action that applies a change to each member. A failure does not stop it, so that a mistake
// in one name cannot keep the others in the role.
func changeMembers(change memberChange) cli.ActionFunc {
	return func(c *cli.Context) error {
		return withRoles(c, func(ctx context.Context, client api.Client, vhost string) error {
			var role *api.Role
			var failures []error
			for _, member := range c.Args().Tail() {
				changed, err := change(client, ctx, vhost, c.Args().First(), member)
				isSame := func(other error) bool { return other.Error() == err.Error() }
				if err != nil && !slices.ContainsFunc(failures, isSame) {
					failures = append(failures, err)
				}
				role = cmp.Or(changed, role)
			}
			if role != nil {
				failures = append(failures, showRoles(c, role, *role))
			}
			return errors.Join(failures...)
		})
	}
}

func deleteRole(c *cli.Context) error {
	name := c.Args().First()
	var role *api.Role
	describe := func(status string) string {
		return fmt.Sprintf("role %s %s with its ACLs (%s)", name, status, humanize.Plural(len(role.Members), "member"))
	}

	// Look the role up if the command asks or only previews.
	if c.Bool("dry-run") || base.ShouldPrompt(c) {
		err := withRoles(c, func(ctx context.Context, client api.Client, vhost string) error {
			list, err := client.Roles(ctx, vhost)
			if at := slices.IndexFunc(list, func(r api.Role) bool { return r.Name == name }); at >= 0 {
				role = &list[at]
			} else if err == nil {
				err = operations.Missing("there is no role %s", name)
			}
			return err
		})
		if err != nil {
			return err
		}
	}
	if base.ShouldPrompt(c) {
		if ok, err := base.ConfirmRemoval(c, []string{describe("would be deleted")}); !ok {
			return err
		}
	}

	status := "would be deleted"
	if !c.Bool("dry-run") {
		status = "deleted"
		err := withRoles(c, func(ctx context.Context, client api.Client, vhost string) (err error) {
			role, err = client.DeleteRole(ctx, vhost, name)
			return err
		})
		if err != nil {
			return err
		}
	}
	result := struct {
		*api.Role
		Status string `json:"status"`
	}{role, status}
	return base.ShowText(c, result, func(w io.Writer) error {
		_, err := fmt.Fprintln(w, base.OneLine(describe(status)))
		return err
	})
}
