package cluster

import (
	"fmt"
	"io"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/internal/retry"
)

const (
	rotationPoll = 100 * time.Millisecond
	// rotationPatience is how long a rotation may take before the command says what it waits for.
	rotationPatience = 5 * time.Second
)

func clusterTokenCommand() *cli.Command {
	return &cli.Command{
		Name: "token", Usage: "print a token with which new brokers can join",
		Description: `Save the token in a file, and start the new broker with --secure FILE and --join. To keep that
broker's listeners as they are, set balsa.cluster.secret.location instead. The broker needs the token only for its first
start. Until it expires, the token gives full access to the cluster; balsa cluster rotate-secret ends all tokens.

Examples:
  balsa cluster token > token
  balsa cluster token --expires 10m`,
		Flags: base.APIFlags(
			&cli.DurationFlag{Name: "expires", Value: time.Hour, Usage: "how long the token is valid"},
			base.LocalFlag(), base.DataDirFlag(), base.OutputFlag(),
		),
		Action: func(c *cli.Context) error {
			lifetime := c.Duration("expires")
			if lifetime < api.MinTokenLifetime || lifetime > api.MaxTokenLifetime {
				return base.Usagef("--expires must be from %v to %.0fh", api.MinTokenLifetime,
					api.MaxTokenLifetime.Hours())
			}
			token, err := base.CallAPIOrLocal(c, func(client api.Client) (*api.JoinToken, error) {
				return client.NewJoinToken(c.Context, lifetime)
			})
			if err != nil {
				return err
			}
			return base.ShowText(c, token, func(w io.Writer) error {
				_, err := fmt.Fprintln(w, token.Token)
				return err
			})
		},
	}
}

func clusterRotateSecretCommand() *cli.Command {
	return &cli.Command{
		Name: "rotate-secret", Usage: "give the brokers new credentials, which shuts removed brokers out",
		Description: `Every registered broker receives the new credentials, so decommission a broker before you shut
it out. Afterwards the shared secret and earlier tokens admit nobody, and a new broker needs balsa cluster token. No
broker restarts, and clients keep their CA.

The command waits until all brokers have changed, which needs them to be up. If it is interrupted, they continue.

Examples:
  balsa cluster decommission 3 --wait && balsa cluster rotate-secret`,
		Flags: base.APIFlags(base.LocalFlag(), base.DataDirFlag(), base.OutputFlag()),
		Action: func(c *cli.Context) error {
			status, err := base.CallAPIOrLocal(c, func(client api.Client) (*api.BrokerCredentials, error) {
				return rotateSecret(c, client)
			})
			if err != nil {
				return err
			}
			return base.ShowText(c, status, func(w io.Writer) error {
				_, err := fmt.Fprintf(w, "The brokers accept only generation %d of their credentials. "+
					"New brokers need a token from balsa cluster token.\n", status.Generation)
				return err
			})
		},
	}
}

// rotateSecret begins a generation and waits until it, or a later one, is complete.
func rotateSecret(c *cli.Context, client api.Client) (*api.BrokerCredentials, error) {
	begun, err := client.RotateBrokerCredentials(c.Context)
	if err != nil {
		return nil, err
	}
	began, told := time.Now(), ""
	for {
		status, err := client.BrokerCredentials(c.Context)
		if err != nil {
			return nil, fmt.Errorf("the rotation continues, but its progress is unknown: %w", err)
		}
		if status.Complete && status.Generation >= begun.Generation {
			return status, nil
		}
		if status.Waiting != "" && status.Waiting != told && time.Since(began) > rotationPatience {
			told = status.Waiting
			base.Notef(c, "waiting: %s", told)
		}
		if err := retry.Sleep(c.Context, rotationPoll); err != nil {
			return nil, fmt.Errorf("the rotation is not complete, and continues: %w", err)
		}
	}
}
