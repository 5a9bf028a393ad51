package serve

import (
	"io"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/cluster/api"
)

func certCACommand() *cli.Command {
	return &cli.Command{
		Name: "ca", Usage: "print the certificate of the CA that the cluster has made",
		Description: `A cluster has its own CA if its brokers have a shared secret, or if it requires a login. Clients
need this certificate to verify the listeners that have no key store of their own.

Examples:
  balsa cert ca > ca.crt
  balsa cert ca --local --data-dir /var/lib/balsa`,
		Flags: base.APIFlags(base.LocalFlag(), base.DataDirFlag(), base.OutputFlag()),
		Action: func(c *cli.Context) error {
			a, err := base.CallAPIOrLocal(c, func(client api.Client) (*api.Authority, error) {
				return client.Authority(c.Context)
			})
			if err != nil {
				return err
			}
			return base.ShowText(c, a, func(w io.Writer) error {
				_, err := io.WriteString(w, a.Certificate)
				return err
			})
		},
	}
}
