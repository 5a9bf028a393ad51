package access

import (
	"context"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
)

// acceptHome gives a command the flag --vhost, with which it acts on the users of that virtual host.
func acceptHome(command *cli.Command) {
	command.Flags = append(command.Flags, base.TeamFlag("`VHOST` that the users belong to"))
	action := command.Action
	command.Action = func(c *cli.Context) error {
		if c.String("vhost") == meta.DefaultVHost {
			return action(c)
		}
		if c.Bool("print") {
			return base.Usagef("--print and --vhost cannot be combined, because a new cluster has no virtual hosts")
		}

		entry, err := base.LookUpVHost(c)
		if err != nil {
			return err
		}
		base.EnterVHost(c, entry.Name)
		return action(c)
	}
}

// changeOwnPassword is balsa user password without a user.
func changeOwnPassword(c *cli.Context) error {
	for _, flag := range []string{"keep-old", "mechanism", "local"} {
		if c.IsSet(flag) {
			return base.Usagef("--%s needs USER", flag)
		}
	}
	if c.Bool("generate") && c.IsSet("password-file") {
		return base.Usagef("--generate and --password-file cannot be combined")
	}

	me, err := base.CallAPI(c, func(client api.Client) (api.User, error) { return client.WhoAmI(c.Context) })
	if err != nil {
		return err
	}
	password, err := newCredential(c, me.Name, "password")
	if err != nil {
		return err
	}
	err = base.WithAdmin(c, func(ctx context.Context, adm operations.Client) error {
		return operations.ChangeOwnPassword(ctx, adm, password)
	})
	if err != nil {
		return err
	}

	row := userRow(me.Name, nil, "changed")
	if c.Bool("generate") {
		row.Password = password
	}
	return showUsers(c, row)
}
