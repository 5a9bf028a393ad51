package access

import (
	"context"
	"errors"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/service/auth"
)

func UserCommand() *cli.Command {
	commands := []*cli.Command{
		userCreateCommand(), userListCommand(), userPasswordCommand(), userSecretCommand(), userDeleteCommand(),
	}
	for _, command := range commands {
		acceptHome(command)
	}
	return &cli.Command{
		Name: "user", Aliases: []string{"users"}, Usage: "manage users and their passwords",
		Subcommands: append(commands, userFirstPasswordCommand()),
	}
}

// UserRow is a user in the output of the user commands.
type UserRow struct {
	User       string   `json:"user"`
	Mechanisms []string `json:"mechanisms"`
	Password   string   `json:"password,omitempty"` // set only if it was generated
	Status     string   `json:"status,omitempty"`
}

// showUsers prints the result of a change to users. It adds a column if a password was generated.
func showUsers(c *cli.Context, rows ...UserRow) error {
	header, table := []string{"USER", "MECHANISMS", "STATUS"}, [][]string(nil)
	for _, r := range rows {
		line := []string{r.User, strings.Join(r.Mechanisms, ","), r.Status}
		if r.Password != "" {
			header = []string{"USER", "MECHANISMS", "STATUS", "PASSWORD"}
			line = append(line, r.Password)
		}
		table = append(table, line)
	}
	return base.Show(c, rows, header, table)
}

func userListCommand() *cli.Command {
	return &cli.Command{
		Name: "list", Aliases: []string{"ls", "describe"}, Usage: "list users and their SASL mechanisms",
		ArgsUsage: "[USER...]",
		Description: `Examples:
  balsa user list
  balsa user list alice -o json`,
		Flags: base.ClientFlags(base.LocalFlag(), base.DataDirFlag(), base.OutputFlag()),
		Action: func(c *cli.Context) error {
			names := c.Args().Slice()
			return withUsers(c, func(ctx context.Context, adm operations.Client) error {
				for i, name := range names {
					names[i] = operations.StoredUser(ctx, adm, name)
				}
				users, err := operations.DescribeUsers(ctx, adm, names...)
				if err != nil {
					return err
				}
				rows, table := []UserRow{}, [][]string(nil)
				for _, name := range base.SortedKeys(users) {
					row := userRow(name, users[name], "")
					rows = append(rows, row)
					table = append(table, []string{name, strings.Join(row.Mechanisms, ",")})
				}
				return base.Show(c, rows, []string{"USER", "MECHANISMS"}, table)
			})
		},
	}
}

func userRow(name string, mechanisms []int8, status string) UserRow {
	row := UserRow{User: name, Mechanisms: []string{}, Status: status}
	for _, m := range mechanisms {
		row.Mechanisms = append(row.Mechanisms, auth.MechanismName(m))
	}
	return row
}

func userDeleteCommand() *cli.Command {
	return &cli.Command{
		Name: "delete", Aliases: []string{"rm"}, Usage: "delete users and close their connections", ArgsUsage: "USER...",
		Description: `Also removes the users' allow rules, and their names from ZeroMQ endpoints. Deny rules
remain. To replace a password and keep the rules, use balsa user password.

` + base.RemovalHelp + `

Examples:
  balsa user delete alice
  balsa user delete alice bob --if-exists`,
		Flags: base.ClientFlags(base.RemovalFlags(&cli.BoolFlag{
			Name: "if-exists", Usage: "succeed even if a user does not exist",
		}, base.LocalFlag(), base.DataDirFlag())...),
		Action: func(c *cli.Context) error {
			names := c.Args().Slice()
			if base.ShouldPrompt(c) {
				var lines []string
				for _, name := range names {
					lines = append(lines, "user "+name+" would be deleted with its allow rules, and disconnected")
				}
				if ok, err := base.ConfirmRemoval(c, lines); !ok {
					return err
				}
			}
			return withUsers(c, func(ctx context.Context, adm operations.Client) error {
				return deleteUsers(ctx, c, adm, names)
			})
		},
	}
}

func deleteUsers(ctx context.Context, c *cli.Context, adm operations.Client, names []string) error {
	all, err := operations.DescribeUsers(ctx, adm)
	if err != nil {
		return err
	}
	var failures []error
	chosen := operations.Users{}
	status := "deleted"
	if c.Bool("dry-run") {
		status = "would be deleted"
	}
	rows := []UserRow{}
	for _, name := range names {
		name = all.Stored(name)
		row := userRow(name, all[name], status)
		switch {
		case all[name] == nil && c.Bool("if-exists"):
			row.Status = "not there"
		case all[name] == nil:
			failures = append(failures, operations.NoUser(name))
			continue
		case !c.Bool("dry-run"):
			chosen[name] = all[name]
		}
		delete(all, name) // A user who is named twice is deleted once.
		rows = append(rows, row)
	}
	if err := operations.DeleteUsers(ctx, adm, chosen); err != nil {
		return errors.Join(append(failures, err)...)
	}
	if len(rows) == 0 && !base.JSONOutput(c) {
		return errors.Join(failures...)
	}
	return errors.Join(append(failures, showUsers(c, rows...))...)
}

// withUsers is like base.WithAdmin, but connects through the broker's local socket if --local is given.
func withUsers(c *cli.Context, f func(ctx context.Context, adm operations.Client) error) error {
	cl, err := base.ConnectLocal(c, c.Duration("timeout"))
	if err != nil {
		return err
	}
	if cl == nil {
		return base.WithAdmin(c, f)
	}
	defer cl.Close()
	ctx, cancel := context.WithTimeout(c.Context, c.Duration("timeout"))
	defer cancel()
	return f(ctx, operations.NewClient(cl))
}
