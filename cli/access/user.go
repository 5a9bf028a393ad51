package access

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/auth"
	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/operations"
)

func UserCommand() *cli.Command {
	return &cli.Command{
		Name: "user", Aliases: []string{"users"}, Usage: "manage users and their passwords",
		Subcommands: []*cli.Command{
			userCreateCommand(), userListCommand(), userPasswordCommand(), userSecretCommand(), userDeleteCommand(),
		},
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
		Flags: base.ClientFlags(localFlag(), dataDirFlag(), base.OutputFlag()),
		Action: func(c *cli.Context) error {
			names := c.Args().Slice()
			return withUsers(c, func(ctx context.Context, adm *kadm.Client) error {
				users, err := DescribeUsers(ctx, adm, names...)
				if err != nil {
					return err
				}
				rows, table := []UserRow{}, [][]string(nil)
				for _, name := range base.SortedKeys(users) {
					rows = append(rows, UserRow{User: name, Mechanisms: users[name]})
					table = append(table, []string{name, strings.Join(users[name], ",")})
				}
				return base.Show(c, rows, []string{"USER", "MECHANISMS"}, table)
			})
		},
	}
}

// DescribeUsers returns the SASL mechanisms of the named users, or of all users. A named user that does not exist is an
// error.
func DescribeUsers(ctx context.Context, adm *kadm.Client, names ...string) (map[string][]string, error) {
	described, err := adm.DescribeUserSCRAMs(ctx, names...)
	if err != nil {
		return nil, operations.BrokerError("users", err, "")
	}
	out := map[string][]string{}
	for _, u := range described.Sorted() {
		if errors.Is(u.Err, kerr.ResourceNotFound) {
			return nil, base.Errorf(base.ExitNotFound, "there is no user %s; balsa user list shows those that exist", u.User)
		}
		if u.Err != nil {
			return nil, operations.BrokerError(u.User, u.Err, u.ErrMessage)
		}
		for _, info := range u.CredInfos {
			out[u.User] = append(out[u.User], auth.MechanismName(int8(info.Mechanism)))
		}
	}
	return out, nil
}

func userDeleteCommand() *cli.Command {
	return &cli.Command{
		Name: "delete", Aliases: []string{"rm"}, Usage: "delete users and close their connections", ArgsUsage: "USER...",
		Description: `The users' ACLs remain, and apply to any new user with the same name. Remove them with balsa
acl remove.

` + base.RemovalHelp + `

Examples:
  balsa user delete alice
  balsa user delete alice bob --if-exists`,
		Flags: base.ClientFlags(base.RemovalFlags(&cli.BoolFlag{
			Name: "if-exists", Usage: "succeed even if a user does not exist",
		}, localFlag(), dataDirFlag())...),
		Action: func(c *cli.Context) error {
			names := c.Args().Slice()
			if base.ShouldPrompt(c) {
				var lines []string
				for _, name := range names {
					lines = append(lines, "user "+name+" would be deleted, and the user's connections closed")
				}
				if ok, err := base.ConfirmRemoval(c, lines); !ok {
					return err
				}
			}
			return withUsers(c, func(ctx context.Context, adm *kadm.Client) error { return deleteUsers(ctx, c, adm, names) })
		},
	}
}

func deleteUsers(ctx context.Context, c *cli.Context, adm *kadm.Client, names []string) error {
	all, err := DescribeUsers(ctx, adm)
	if err != nil {
		return err
	}
	var failures []error
	var deletions []kadm.DeleteSCRAM
	status := "deleted"
	if c.Bool("dry-run") {
		status = "would be deleted"
	}
	rows := []UserRow{}
	for _, name := range names {
		row := UserRow{User: name, Mechanisms: all[name], Status: status}
		switch {
		case all[name] == nil && c.Bool("if-exists"):
			row.Mechanisms, row.Status = []string{}, "not there"
		case all[name] == nil:
			failures = append(failures, base.Errorf(base.ExitNotFound, "there is no user %s; balsa user list shows those that exist", name))
			continue
		}
		for _, m := range mechanisms {
			// Deleting SCRAM-SHA-256 makes the broker delete an imported PLAIN credential.
			imported := m == meta.ScramSHA256 && row.has(meta.PlainOnly)
			if (row.has(m) || imported) && !c.Bool("dry-run") {
				deletions = append(deletions, kadm.DeleteSCRAM{User: name, Mechanism: kadm.ScramMechanism(m)})
			}
		}
		delete(all, name) // A user who is named twice is deleted once.
		rows = append(rows, row)
	}
	if err := base.AlterUsers(ctx, adm, deletions, nil); err != nil {
		return errors.Join(append(failures, err)...)
	}
	if len(rows) == 0 && !base.JSONOutput(c) {
		return errors.Join(failures...)
	}
	return errors.Join(append(failures, showUsers(c, rows...))...)
}

func (r UserRow) has(mechanism int8) bool {
	return slices.Contains(r.Mechanisms, auth.MechanismName(mechanism))
}

// mechanisms lists the SCRAM mechanisms for which a user can have credentials.
var mechanisms = []int8{meta.ScramSHA256, meta.ScramSHA512}

func localFlag() cli.Flag {
	return &cli.BoolFlag{
		Name:  "local",
		Usage: "connect to the broker on this machine through its data directory, without authentication",
	}
}

func dataDirFlag() cli.Flag {
	return &cli.StringFlag{
		Name: "data-dir", Usage: "with --local: the broker's data directory `DIR`",
		DefaultText: "./balsa-data, then /var/lib/balsa",
	}
}

// withUsers is like base.WithAdmin, but connects through the broker's local socket if --local is given.
func withUsers(c *cli.Context, f func(ctx context.Context, adm *kadm.Client) error) error {
	return withUsersClient(c, func(ctx context.Context, adm *kadm.Client, _ *kgo.Client) error { return f(ctx, adm) })
}

// withUsersClient is like withUsers, and also passes the client that adm uses.
func withUsersClient(c *cli.Context, f func(ctx context.Context, adm *kadm.Client, cl *kgo.Client) error) error {
	if !c.Bool("local") {
		if c.IsSet("data-dir") {
			return base.Usagef("--data-dir needs --local")
		}
		return base.WithAdmin(c, func(ctx context.Context, adm operations.Client) error {
			return f(ctx, adm.Client, adm.Kafka)
		})
	}
	socket, err := base.FindSocket(c.String("data-dir"))
	if err != nil {
		return err
	}
	cl, err := base.DialLocal(c.Context, socket, c.Duration("timeout"))
	if err != nil {
		return err
	}
	defer cl.Close()
	ctx, cancel := context.WithTimeout(c.Context, c.Duration("timeout"))
	defer cancel()
	return f(ctx, kadm.NewClient(cl), cl)
}
