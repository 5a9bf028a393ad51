package access

import (
	"context"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/cluster/meta"
)

// SecretRow is the output of balsa user secret.
type SecretRow struct {
	User   string `json:"user"`
	Status string `json:"status"`
	Secret string `json:"secret,omitempty"` // set only if it was generated
}

func userSecretCommand() *cli.Command {
	return &cli.Command{
		Name: "secret", Usage: "set the secret with which a user's RocketMQ clients sign", ArgsUsage: "USER",
		Description: `The user's name is the client's AccessKey, and the secret is its SecretKey. Brokers need the
secret itself to verify signatures, so they store it in readable form. Do not use the user's password for it. No command
or API shows a stored secret.

A change closes the connections that use the old secret.

Examples:
  balsa user secret billing --generate
  pass show rocketmq/billing | balsa user secret billing --secret-file -
  balsa user secret billing --remove`,
		Flags: base.ClientFlags(
			&cli.StringFlag{Name: "secret-file", Usage: "`FILE` with the secret; - is standard input"},
			&cli.BoolFlag{Name: "generate", Usage: "generate a secret and print it"},
			&cli.BoolFlag{Name: "remove", Usage: "remove the secret"},
			base.LocalFlag(), base.DataDirFlag(), base.YesFlag(), base.DryRunFlag(), base.OutputFlag()),
		Action: userSecret,
	}
}

func userSecret(c *cli.Context) error {
	name, given := c.Args().First(), 0
	for _, set := range []bool{c.Bool("generate"), c.Bool("remove"), c.IsSet("secret-file")} {
		if set {
			given++
		}
	}
	if given > 1 {
		return base.Usagef("use only one of --generate, --remove and --secret-file")
	}
	if c.Bool("remove") || c.Bool("dry-run") {
		effect := "this sets the secret of user " + name
		if c.Bool("remove") {
			effect = "this removes the secret of user " + name + ", which locks out its RocketMQ clients"
		}
		if ok, err := base.PreviewOrConfirm(c, effect); !ok {
			return err
		}
	}
	secret, row := "", SecretRow{User: name, Status: "removed"}
	if !c.Bool("remove") {
		var err error
		if secret, err = newCredential(c, name, "secret"); err != nil {
			return err
		}
		if err := meta.CheckSigningSecret([]byte(secret)); err != nil {
			return base.Usagef("%v", err)
		}
		row.Status = "set"
		if c.Bool("generate") {
			row.Secret = secret
		}
	}
	err := withUsers(c, func(ctx context.Context, adm operations.Client) error {
		return operations.SetSigningSecret(ctx, adm, operations.StoredUser(ctx, adm, name), secret)
	})
	if err != nil {
		return err
	}
	header, line := []string{"USER", "STATUS"}, []string{row.User, row.Status}
	if row.Secret != "" {
		header, line = append(header, "SECRET"), append(line, row.Secret)
	}
	return base.Show(c, []SecretRow{row}, header, [][]string{line})
}
