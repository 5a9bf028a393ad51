package cli

import (
	"context"
	"errors"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/auth"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/operations"
)

func userCommand() *cli.Command {
	return &cli.Command{
		Name: "user", Aliases: []string{"users"}, Usage: "create users who log in with a password; change and delete them",
		Subcommands: []*cli.Command{userCreateCommand(), userListCommand(), userPasswordCommand(), userDeleteCommand()},
	}
}

// userRow is one user as the commands show it.
type userRow struct {
	User       string   `json:"user"`
	Mechanisms []string `json:"mechanisms"`
	Password   string   `json:"password,omitempty"` // a generated one
	Status     string   `json:"status,omitempty"`
}

// showUsers shows what was done with users. A generated password has a column of its own.
func showUsers(c *cli.Context, rows ...userRow) error {
	header, table := []string{"USER", "MECHANISMS", "STATUS"}, [][]string(nil)
	for _, r := range rows {
		line := []string{r.User, strings.Join(r.Mechanisms, ","), r.Status}
		if r.Password != "" {
			header = []string{"USER", "MECHANISMS", "STATUS", "PASSWORD"}
			line = append(line, r.Password)
		}
		table = append(table, line)
	}
	return show(c, rows, header, table)
}

func userListCommand() *cli.Command {
	return &cli.Command{
		Name: "list", Aliases: []string{"ls", "describe"}, Usage: "list users and how they can log in", ArgsUsage: "[USER...]",
		Description: "Examples:\n  balsa user list\n  balsa user list alice -o json",
		Flags:       clientFlags(localFlag(), dataDirFlag(), outputFlag()),
		Action: func(c *cli.Context) error {
			names, err := arguments(c, 0, -1, "")
			if err != nil {
				return err
			}
			return withUsers(c, func(ctx context.Context, adm *kadm.Client) error {
				users, err := describeUsers(ctx, adm, names...)
				if err != nil {
					return err
				}
				rows, table := []userRow{}, [][]string(nil)
				for _, name := range sortedKeys(users) {
					rows = append(rows, userRow{User: name, Mechanisms: users[name]})
					table = append(table, []string{name, strings.Join(users[name], ",")})
				}
				return show(c, rows, []string{"USER", "MECHANISMS"}, table)
			})
		},
	}
}

// describeUsers returns the mechanisms of users, or of all. One that is named and not there is an error.
func describeUsers(ctx context.Context, adm *kadm.Client, names ...string) (map[string][]string, error) {
	described, err := adm.DescribeUserSCRAMs(ctx, names...)
	if err != nil {
		return nil, operations.BrokerError("users", err, "")
	}
	out := map[string][]string{}
	for _, u := range described.Sorted() {
		if errors.Is(u.Err, kerr.ResourceNotFound) {
			return nil, errorf(exitNotFound, "there is no user %s; balsa user list shows those that exist", u.User)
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
		Description: "Their ACLs stay, and count again for a new user of the same name; balsa acl remove removes them. " + removalHelp + "\n\n" +
			"Examples:\n  balsa user delete alice\n  balsa user delete alice bob --if-exists",
		Flags: clientFlags(removalFlags(&cli.BoolFlag{Name: "if-exists", Usage: "a user who is not there is not an error"}, localFlag(), dataDirFlag())...),
		Action: func(c *cli.Context) error {
			names, err := arguments(c, 1, -1, "USER")
			if err != nil {
				return err
			}
			if shouldPrompt(c) {
				var lines []string
				for _, name := range names {
					lines = append(lines, "user "+name+" would be deleted, and the user's connections closed")
				}
				if ok, err := confirmRemoval(c, lines); !ok {
					return err
				}
			}
			return withUsers(c, func(ctx context.Context, adm *kadm.Client) error { return deleteUsers(ctx, c, adm, names) })
		},
	}
}

func deleteUsers(ctx context.Context, c *cli.Context, adm *kadm.Client, names []string) error {
	all, err := describeUsers(ctx, adm)
	if err != nil {
		return err
	}
	var failures []error
	var deletions []kadm.DeleteSCRAM
	status := "deleted"
	if c.Bool("dry-run") {
		status = "would be deleted"
	}
	rows := []userRow{}
	for _, name := range names {
		row := userRow{User: name, Mechanisms: all[name], Status: status}
		switch {
		case all[name] == nil && c.Bool("if-exists"):
			row.Mechanisms, row.Status = []string{}, "not there"
		case all[name] == nil:
			failures = append(failures, errorf(exitNotFound, "there is no user %s; balsa user list shows those that exist", name))
			continue
		}
		for _, m := range mechanisms {
			imported := m == meta.ScramSHA256 && row.has(meta.PlainOnly) // the broker deletes that credential in its place
			if (row.has(m) || imported) && !c.Bool("dry-run") {
				deletions = append(deletions, kadm.DeleteSCRAM{User: name, Mechanism: kadm.ScramMechanism(m)})
			}
		}
		delete(all, name) // named twice: deleted once
		rows = append(rows, row)
	}
	if err := alterUsers(ctx, adm, deletions, nil); err != nil {
		return errors.Join(append(failures, err)...)
	}
	if len(rows) == 0 && !jsonOutput(c) {
		return errors.Join(failures...)
	}
	return errors.Join(append(failures, showUsers(c, rows...))...)
}

func (r userRow) has(mechanism int8) bool {
	for _, m := range r.Mechanisms {
		if m == auth.MechanismName(mechanism) {
			return true
		}
	}
	return false
}

// mechanisms are those that a user can have a password for.
var mechanisms = []int8{meta.ScramSHA256, meta.ScramSHA512}

// alterUsers sets and removes credentials.
func alterUsers(ctx context.Context, adm *kadm.Client, deletions []kadm.DeleteSCRAM, upsertions []kadm.UpsertSCRAM) error {
	if len(deletions)+len(upsertions) == 0 {
		return nil
	}
	altered, err := adm.AlterUserSCRAMs(ctx, deletions, upsertions)
	if err != nil {
		return operations.BrokerError("users", err, "")
	}
	var failures []error
	for _, u := range altered.Sorted() {
		if u.Err != nil {
			failures = append(failures, operations.BrokerError("user "+u.User, u.Err, u.ErrMessage))
		}
	}
	return errors.Join(failures...)
}
