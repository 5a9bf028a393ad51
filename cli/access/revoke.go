package access

import (
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"io/fs"
	"math/big"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/service/auth"
)

// RevocationCommands returns the subcommands of balsa cert that manage revoked certificates.
func RevocationCommands() []*cli.Command {
	flags := func() []cli.Flag { return base.ClientFlags(base.LocalFlag(), base.DataDirFlag(), base.OutputFlag()) }
	return []*cli.Command{
		{
			Name: "revoke", Usage: "revoke a client certificate and close its connections", ArgsUsage: "FILE|SERIAL",
			Description: `All client listeners and the HTTP port refuse the certificate. Other certificates with the
same name keep working. SERIAL is the serial number in hexadecimal, and applies to the certificates of every CA.

Examples:
  balsa cert revoke secure/alice.pem
  balsa cert revoke 5E:0B:77:A1`,
			Flags: flags(),
			Action: changeRevocation("revoked",
				func(ctx context.Context, client api.Client, r api.Revocation) (*api.Revocation, error) {
					return client.Revoke(ctx, r.ID, r.Subject)
				}),
		},
		{
			Name: "revoked", Usage: "list the revoked client certificates",
			Description: `Examples:
  balsa cert revoked
  balsa cert revoked -o json`,
			Flags: flags(), Action: listRevocations,
		},
		{
			Name: "unrevoke", Usage: "accept a revoked client certificate again", ArgsUsage: "FILE|SERIAL",
			Description: `Name the certificate as it was revoked, or by the ID that balsa cert revoked shows.

Examples:
  balsa cert unrevoke secure/alice.pem`,
			Flags: flags(),
			Action: changeRevocation("no longer revoked",
				func(ctx context.Context, client api.Client, r api.Revocation) (*api.Revocation, error) {
					return client.Unrevoke(ctx, r.ID)
				}),
		},
	}
}

func listRevocations(c *cli.Context) error {
	return withUsers(c, func(ctx context.Context, adm operations.Client) error {
		list, err := base.Tunnel(adm.Kafka).Revocations(ctx)
		if err != nil {
			return err
		}
		var table [][]string
		for _, r := range list {
			table = append(table, []string{r.ID, cmp.Or(r.Subject, "-"), r.Time.Format(time.RFC3339)})
		}
		return base.Show(c, list, []string{"ID", "SUBJECT", "REVOKED"}, table)
	})
}

// changeRevocation returns the action that applies a change to the certificate that the argument names.
func changeRevocation(
	status string, change func(context.Context, api.Client, api.Revocation) (*api.Revocation, error),
) cli.ActionFunc {
	return func(c *cli.Context) error {
		named, err := namedCertificate(c.Args().First())
		if err != nil {
			return err
		}
		return withUsers(c, func(ctx context.Context, adm operations.Client) error {
			r, err := change(ctx, base.Tunnel(adm.Kafka), named)
			if err != nil {
				return err
			}
			row := []string{r.ID, cmp.Or(r.Subject, "-"), status}
			return base.Show(c, r, []string{"ID", "SUBJECT", "STATUS"}, [][]string{row})
		})
	}
}

// namedCertificate identifies a certificate by a file, or else by a serial number or an ID.
func namedCertificate(argument string) (r api.Revocation, _ error) {
	list, err := auth.ReadAuthorities(argument)
	if errors.Is(err, fs.ErrNotExist) {
		r.ID = strings.ToLower(argument)
		if serial, ok := new(big.Int).SetString(strings.ReplaceAll(r.ID, ":", ""), 16); ok {
			r.ID = meta.CertificateID(serial, nil)
		}
		if meta.CheckCertificateID(r.ID) != nil {
			return r, base.Usagef("%q is neither a file nor a serial number in hexadecimal", argument)
		}
		return r, nil
	}
	if err != nil {
		return r, base.Usagef("%v", err)
	}

	// The file may also have the certificate's issuers, in any order.
	own := slices.IndexFunc(list, func(c *x509.Certificate) bool { return !c.IsCA })
	if own < 0 {
		return r, base.Usagef("%s has only CA certificates. To distrust a CA, remove it from the trust store. If a "+
			"client uses this certificate as its own, name the serial number %s",
			argument, meta.CertificateID(list[0].SerialNumber, nil))
	}
	r.ID = meta.CertificateID(list[own].SerialNumber, list[own].RawIssuer)
	r.Subject = auth.DistinguishedName(list[own].RawSubject)
	return r, nil
}
