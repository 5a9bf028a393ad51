package serve

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"math"
	"net"
	"os"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/internal/humanize"
	"github.com/balsa-broker/balsa/internal/neterr"
	"github.com/balsa-broker/balsa/service/auth"
)

const (
	showTimeout = 10 * time.Second
	// expiryWarningDays is how many days before expiry a certificate is reported. The alert BalsaCertificateEnds uses the
	// same number.
	expiryWarningDays = 14
)

func certShowCommand() *cli.Command {
	return &cli.Command{
		Name: "show", Usage: "show the names and dates of certificates, and any problems", ArgsUsage: "FILE|HOST:PORT",
		Description: `FILE may contain certificates and their key. HOST:PORT is a TLS port of a broker. The command
exits with 6 if it finds a problem.

Examples:
  balsa cert show secure/broker-1.pem
  balsa cert show broker-1:9093 --ca-file secure/ca.crt`,
		Flags: []cli.Flag{
			&cli.StringFlag{
				Name: "ca-file",
				Usage: "`FILE` with the trusted CAs; without it, HOST:PORT is checked against the system's CAs, and " +
					"a file's issuer is not checked",
			},
			base.OutputFlag(),
		},
		Action: func(c *cli.Context) error {
			return showCertificates(c, c.Args().First())
		},
	}
}

// shownCertificate is one certificate in the output of cert show.
type shownCertificate struct {
	Subject string    `json:"subject"`
	Names   []string  `json:"names"`
	Issuer  string    `json:"issuer"`
	From    time.Time `json:"from"`
	Until   time.Time `json:"until"`
	CA      bool      `json:"ca"`
}

func showCertificates(c *cli.Context, at string) error {
	var roots *x509.CertPool
	if file := c.String("ca-file"); file != "" {
		authorities, err := auth.ReadAuthorities(file)
		if err != nil {
			return base.Usagef("--ca-file %v", err)
		}
		roots = x509.NewCertPool()
		for _, a := range authorities {
			roots.AddCert(a)
		}
	}
	var chain []*x509.Certificate
	var problems []string
	_, err := os.Stat(at)
	host, _, noAddress := net.SplitHostPort(at)
	if err != nil && noAddress == nil {
		if chain, err = fetchCertificates(c.Context, at); err != nil {
			return err
		}
		problems = certificateProblems(chain, host, roots, true)
	} else {
		if chain, err = auth.ReadAuthorities(at); err != nil {
			return base.WithCode(base.ExitFailed, err)
		}
		if _, err := auth.ReadKeyPair(at, at); err != nil && !errors.Is(err, auth.ErrNoKey) && !errors.Is(err, auth.ErrNeedsPassword) {
			problems = append(problems, strings.TrimPrefix(err.Error(), at+": "))
		}
		problems = append(problems, certificateProblems(chain, "", roots, roots != nil)...)
	}
	if err := printCertificates(c, chain, problems); err != nil {
		return err
	}
	if len(problems) > 0 {
		return base.Errorf(base.ExitUnhealthy, "%s", strings.Join(problems, "; "))
	}
	return nil
}

// fetchCertificates returns the certificate chain that a server presents, whether or not it is valid.
func fetchCertificates(ctx context.Context, address string) ([]*x509.Certificate, error) {
	ctx, cancel := context.WithTimeout(ctx, showTimeout)
	defer cancel()
	host, _, _ := net.SplitHostPort(address)
	var chain []*x509.Certificate
	d := tls.Dialer{Config: &tls.Config{
		ServerName: host, InsecureSkipVerify: true, //nolint:gosec // certificateProblems verifies it; nothing is sent
		VerifyConnection: func(s tls.ConnectionState) error { chain = s.PeerCertificates; return nil },
	}}
	nc, err := d.DialContext(ctx, "tcp", address)
	if err == nil {
		_ = nc.Close()
	}
	if len(chain) > 0 { // The handshake may still fail, if the server requires a client certificate.
		return chain, nil
	}
	var record tls.RecordHeaderError
	switch {
	case errors.As(err, &record), errors.Is(err, io.EOF):
		return nil, fmt.Errorf("%s does not speak TLS", address)
	case err == nil:
		return nil, fmt.Errorf("%s presents no certificate", address)
	}
	return nil, base.Errorf(base.ExitUnreachable, "%s: %w", address, neterr.Cause(err))
}

// certificateProblems returns the reasons why clients would reject a chain. An empty host skips the hostname check.
func certificateProblems(chain []*x509.Certificate, host string, roots *x509.CertPool, verify bool) []string {
	var out []string
	now := time.Now()
	for _, one := range chain {
		switch name := auth.NameOf(one); {
		case now.After(one.NotAfter):
			out = append(out, fmt.Sprintf("the certificate of %s expired on %s", name, one.NotAfter.Format(time.DateOnly)))
		case now.Before(one.NotBefore):
			out = append(out,
				fmt.Sprintf("the certificate of %s is not valid before %s", name, one.NotBefore.Format(time.DateTime)))
		case one.NotAfter.Sub(now) < expiryWarningDays*24*time.Hour:
			out = append(out, fmt.Sprintf("the certificate of %s expires in %s", name,
				humanize.Plural(daysUntil(one.NotAfter), "day")))
		}
	}
	if host != "" {
		if err := chain[0].VerifyHostname(host); err != nil {
			out = append(out, strings.TrimPrefix(err.Error(), "x509: "))
		}
	}
	if !verify {
		return out
	}
	others := x509.NewCertPool()
	for _, one := range chain[1:] {
		others.AddCert(one)
	}
	at := now
	if now.Before(chain[0].NotBefore) || now.After(chain[0].NotAfter) {
		at = chain[0].NotBefore // The dates were checked above.
	}
	_, err := chain[0].Verify(x509.VerifyOptions{Roots: roots, Intermediates: others, KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageAny}, CurrentTime: at})
	var unknown x509.UnknownAuthorityError
	switch {
	case errors.As(err, &unknown) && roots == nil:
		out = append(out, fmt.Sprintf("this system does not trust the CA %s; use --ca-file to trust it",
			auth.DistinguishedName(chain[len(chain)-1].RawIssuer)))
	case errors.As(err, &unknown):
		out = append(out,
			fmt.Sprintf("the CA %s is not in --ca-file", auth.DistinguishedName(chain[len(chain)-1].RawIssuer)))
	case err != nil:
		out = append(out, strings.TrimPrefix(err.Error(), "x509: "))
	}
	return out
}

func daysUntil(until time.Time) int { return int(math.Floor(time.Until(until).Hours() / 24)) }

func printCertificates(c *cli.Context, chain []*x509.Certificate, problems []string) error {
	list := make([]shownCertificate, len(chain))
	for i, one := range chain {
		list[i] = shownCertificate{
			Subject: auth.DistinguishedName(one.RawSubject), Names: append([]string{}, one.DNSNames...), Issuer: auth.DistinguishedName(one.RawIssuer),
			From: one.NotBefore.UTC(), Until: one.NotAfter.UTC(), CA: one.IsCA,
		}
		for _, ip := range one.IPAddresses {
			list[i].Names = append(list[i].Names, ip.String())
		}
	}
	return base.ShowText(c, map[string]any{"certificates": list, "problems": append([]string{}, problems...)}, func(w io.Writer) error {
		for i, s := range list {
			if i > 0 {
				fmt.Fprintln(w)
			}
			rows := [][]string{
				{"subject", s.Subject},
				{"hosts", cmp.Or(strings.Join(s.Names, ", "), "none")},
				{"issuer", s.Issuer},
				{"valid", fmt.Sprintf("%s to %s, %s left", s.From.Format(time.DateOnly), s.Until.Format(time.DateOnly),
					humanize.Plural(daysUntil(s.Until), "day"))},
			}
			if s.CA {
				rows[1] = []string{"authority", "signs other certificates"}
			}
			if err := base.PrintTable(w, nil, rows); err != nil {
				return err
			}
		}
		return nil
	})
}
