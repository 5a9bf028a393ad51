package zeromq

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/protocol/zmtp"
)

func keyCommand() *cli.Command {
	// A key can begin with a hyphen, so it is not an argument.
	keyFlag := func() cli.Flag { return &cli.StringFlag{Name: "key", Usage: "the public `KEY`, in Z85 notation"} }
	return &cli.Command{
		Name: "key", Usage: "manage the CURVE keys with which sockets authenticate and encrypt",
		Subcommands: []*cli.Command{
			{
				Name: "generate", Usage: "create a key pair for a user, and print it", ArgsUsage: "USER",
				Description: `The cluster stores only the public key, so the secret key is shown only once.

Examples:
  balsa zeromq key generate shop`,
				Flags: base.ClientFlags(base.OutputFlag()), Action: generateKey,
			},
			{
				Name: "add", Usage: "give a user an existing public key", ArgsUsage: "USER",
				Description: `A user can have several keys, and a key belongs to one user.

Examples:
  balsa zeromq key add shop --key 'Yne@$w-vo<fVvi]a<NY6T1ed:M$fCG*[IaLV{hID'`,
				Flags: base.ClientFlags(keyFlag(), base.OutputFlag()), Action: addKey,
			},
			{
				Name: "list", Aliases: []string{"ls"}, Usage: "list the public keys of all users",
				Description: `Examples:
  balsa zeromq key list`,
				Flags: base.ClientFlags(base.OutputFlag()), Action: listKeys,
			},
			{
				Name: "remove", Aliases: []string{"delete"}, ArgsUsage: "USER",
				Usage: "remove a user's public key, and end its connections",
				Description: `Examples:
  balsa zeromq key remove shop --key 'Yne@$w-vo<fVvi]a<NY6T1ed:M$fCG*[IaLV{hID'`,
				Flags:  base.ClientFlags(keyFlag(), base.YesFlag(), base.DryRunFlag(), base.OutputFlag()),
				Action: removeKey,
			},
			{
				Name: "server", Usage: "print the cluster's public key, which sockets need as CURVE_SERVERKEY",
				Description: `All brokers and ports have the same key.

Examples:
  balsa zeromq key server`,
				Flags: base.ClientFlags(base.OutputFlag()), Action: showServerKey,
			},
			{
				Name: "rotate-server", Usage: "replace the cluster's key, and print the new CURVE_SERVERKEY",
				Description: `Use it if a data directory was stolen. A socket needs the new key when it next connects.

Examples:
  balsa zeromq key rotate-server --yes`,
				Flags:  base.ClientFlags(base.YesFlag(), base.DryRunFlag(), base.OutputFlag()),
				Action: rotateServerKey,
			},
		},
	}
}

func userArgument(c *cli.Context) string { return strings.TrimPrefix(c.Args().First(), "User:") }

func keyArguments(c *cli.Context) (api.CurveKey, error) {
	k := api.CurveKey{User: userArgument(c), Key: c.String("key")}
	if _, err := zmtp.ParseKey(k.Key); err != nil {
		return k, base.Usagef("%s --key: %v", base.CommandPath(c), err)
	}
	return k, nil
}

func generateKey(c *cli.Context) error {
	secret := zmtp.NewSecretKey()
	k := api.CurveKey{User: userArgument(c), Key: secret.Public().Text()}
	return base.WithAdmin(c, func(ctx context.Context, adm operations.Client) error {
		// The key is added last, so that a failure leaves no key whose secret half is lost.
		server, err := adm.API().ServerKey(ctx)
		if err != nil {
			return err
		}
		if err := adm.API().AddCurveKey(ctx, k); err != nil {
			return err
		}

		result := map[string]string{
			"user": k.User, "server_key": server.Key, "public_key": k.Key, "secret_key": secret.Text(),
		}
		return base.ShowText(c, result, func(w io.Writer) error {
			_, err := fmt.Fprintf(w, "CURVE_SERVERKEY='%s'\nCURVE_PUBLICKEY='%s'\nCURVE_SECRETKEY='%s'\n",
				server.Key, k.Key, secret.Text())
			return err
		})
	})
}

func addKey(c *cli.Context) error {
	k, err := keyArguments(c)
	if err != nil {
		return err
	}
	return base.WithAdmin(c, func(ctx context.Context, adm operations.Client) error {
		if err := adm.API().AddCurveKey(ctx, k); err != nil {
			return err
		}
		return base.ShowLine(c, k, "%s: key added", k.User)
	})
}

func listKeys(c *cli.Context) error {
	return base.WithAdmin(c, func(ctx context.Context, adm operations.Client) error {
		keys, err := adm.API().CurveKeys(ctx)
		if err != nil {
			return err
		}
		var rows [][]string
		for _, k := range keys {
			rows = append(rows, []string{k.User, k.Key})
		}
		return base.Show(c, keys, []string{"USER", "KEY"}, rows)
	})
}

func removeKey(c *cli.Context) error {
	k, err := keyArguments(c)
	if err != nil {
		return err
	}
	err = base.WithAdmin(c, func(ctx context.Context, adm operations.Client) error {
		keys, err := adm.API().CurveKeys(ctx)
		matches := func(stored api.CurveKey) bool {
			return stored.Key == k.Key && (stored.User == k.User || meta.PlainName(stored.User) == k.User)
		}
		if err == nil && !slices.ContainsFunc(keys, matches) {
			return operations.Missing("user %q does not have this key; balsa zeromq key list shows the keys", k.User)
		}
		return err
	})
	if err != nil {
		return err
	}

	effect := fmt.Sprintf("this removes a key of user %q, and ends the connections that use it", k.User)
	if ok, err := base.PreviewOrConfirm(c, effect); !ok {
		return err
	}
	return base.WithAdmin(c, func(ctx context.Context, adm operations.Client) error {
		if err := adm.API().RemoveCurveKey(ctx, k); err != nil {
			return err
		}
		return base.ShowLine(c, k, "%s: key removed", k.User)
	})
}

func showServerKey(c *cli.Context) error {
	return base.WithAdmin(c, func(ctx context.Context, adm operations.Client) error {
		server, err := adm.API().ServerKey(ctx)
		if err != nil {
			return err
		}
		return base.ShowLine(c, server, "%s", server.Key)
	})
}

func rotateServerKey(c *cli.Context) error {
	const effect = "this replaces the cluster's CURVE key; no socket can connect until it has the new one"
	if ok, err := base.PreviewOrConfirm(c, effect); !ok {
		return err
	}
	return base.WithAdmin(c, func(ctx context.Context, adm operations.Client) error {
		server, err := adm.API().RotateServerKey(ctx)
		if err != nil {
			return err
		}
		return base.ShowLine(c, server, "%s", server.Key)
	})
}
