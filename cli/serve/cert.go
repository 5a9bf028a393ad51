package serve

import (
	"crypto/rand"
	"crypto/x509/pkix"
	"encoding/base64"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/certs"
	"github.com/balsa-broker/balsa/server"
)

// CertCommand returns balsa cert. The argument has its subcommands that contact a cluster.
func CertCommand(others ...*cli.Command) *cli.Command {
	return &cli.Command{
		Name: "cert", Usage: "create, inspect and revoke TLS certificates",
		Subcommands: append([]*cli.Command{certCreateCommand(), certShowCommand(), certCACommand()}, others...),
	}
}

const (
	caYears         = 10
	certificateDays = 365
	// clockSkew is how far certificates are backdated, so that they are valid on a machine whose clock is behind.
	clockSkew = time.Hour
	firstUser = server.FirstAdministrator
)

func certCreateCommand() *cli.Command {
	return &cli.Command{
		Name: "create", Usage: "create the certificates, keys and first user of a secured cluster", ArgsUsage: "DIR",
		Description: `The first run creates a certificate authority (ca.crt, ca.key), a certificate for each host
(HOST.pem), the gossip key, and the user admin with sample client configurations. Later runs add certificates signed by
the same CA.

Give each broker its HOST.pem, ca.crt, gossip.keys and users. Keep ca.key and admin.password secret. Brokers load a new
HOST.pem within 10 seconds, without a restart.

Examples:
  balsa cert create secure/ --hosts broker-1,broker-2,broker-3
  balsa cert create secure/ --hosts broker-4  # add a broker
  balsa cert create secure/ --hosts broker-1 --force  # renew
  balsa cert create secure/ --clients alice  # a client certificate
  balsa cert create secure/ --hosts broker-1 --also kafka.example.com`,
		Flags: []cli.Flag{
			&cli.StringSliceFlag{
				Name: "hosts", Usage: "`NAMES` or IP addresses by which clients and other brokers reach the brokers",
			},
			&cli.StringSliceFlag{
				Name: "also", Usage: "additional `NAMES` for each host certificate, such as that of a load balancer",
			},
			&cli.StringSliceFlag{
				Name: "clients", Usage: "`NAMES` for client certificates; alice becomes the user CN=alice",
			},
			&cli.StringSliceFlag{
				Name: "brokers", Usage: "`HOST:PORT,...` for the sample client configurations",
				DefaultText: "port 9092 of each host",
			},
			&cli.IntFlag{Name: "days", Value: certificateDays, Usage: "validity of the certificates in days"},
			&cli.BoolFlag{Name: "force", Usage: "replace existing files, except the CA"},
		},
		Action: func(c *cli.Context) error {
			return createCertificates(c, c.Args().First())
		},
	}
}

// certFile is a file that cert create writes.
type certFile struct {
	name        string
	content     []byte
	public      bool
	description string // shown to the user
}

// certRequest describes the certificates to create.
type certRequest struct {
	hosts, also, clients []string
	brokers              []string // HOST:PORT for the client configurations; by default, port 9092 of each host
	days                 int
	force                bool // replace existing files
}

func createCertificates(c *cli.Context, dir string) error {
	want := certRequest{
		hosts: listFlag(c, "hosts"), also: listFlag(c, "also"), clients: listFlag(c, "clients"), brokers: listFlag(c, "brokers"), days: c.Int("days"), force: c.Bool("force"),
	}
	files, err := want.create(dir)
	if err != nil {
		return err
	}
	var rows [][]string
	for _, f := range files {
		rows = append(rows, []string{filepath.Join(dir, f.name), f.description})
	}
	return base.PrintTable(c.App.Writer, nil, rows)
}

// create writes the files to a directory and returns them.
func (w certRequest) create(dir string) ([]certFile, error) {
	if err := w.check(); err != nil {
		return nil, err
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	brokers := w.brokers
	if len(brokers) == 0 {
		for _, h := range w.hosts {
			brokers = append(brokers, net.JoinHostPort(h, "9092"))
		}
	}
	if len(brokers) == 0 {
		brokers = []string{base.DefaultBrokers}
	}
	authority, files, err := loadOrCreateCA(dir, brokers)
	if err != nil {
		return nil, err
	}
	issued, err := w.issue(authority)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", filepath.Join(dir, "ca.crt"), err)
	}
	files = append(files, issued...)
	return files, writeCertFiles(dir, files, w.force)
}

func (w certRequest) check() error {
	hosts, also, clients, days := w.hosts, w.also, w.clients, w.days
	if len(hosts)+len(clients) == 0 {
		return base.Usagef("cert create: specify --hosts or --clients")
	}
	for _, name := range slices.Concat(hosts, also, clients) {
		if strings.ContainsAny(name, "/\\ ") || strings.HasPrefix(name, ".") || strings.Contains(name, "://") {
			return base.Usagef("cert create: %q is not a name; give it without protocol, port and path", name)
		}
	}
	if days < 1 || days > caYears*365-1 {
		return base.Usagef("cert create: --days must be from 1 to %d", caYears*365-1)
	}
	return nil
}

// issue signs the host and client certificates.
func (w certRequest) issue(authority *certs.Authority) (files []certFile, err error) {
	from, until := time.Now().Add(-clockSkew), time.Now().AddDate(0, 0, w.days)
	issue := func(name string, hosts []string) error {
		b, err := authority.Issue(pkix.Name{CommonName: name}, hosts, from, until)
		if err != nil {
			return err
		}
		about := "key and certificate of " + strings.Join(hosts, ", ")
		if len(hosts) == 0 {
			about = "key and certificate of the client " + name
		}
		files = append(files, certFile{name: certFileName(name), content: b, description: about + ", until " + until.Format(time.DateOnly)})
		return nil
	}
	for _, h := range w.hosts {
		if err := issue(h, distinct(slices.Concat([]string{h}, w.also, []string{"localhost", "127.0.0.1", "::1"}))); err != nil {
			return nil, err
		}
	}
	for _, name := range w.clients {
		if err := issue(name, nil); err != nil {
			return nil, err
		}
	}
	return files, nil
}

func listFlag(c *cli.Context, name string) []string {
	var out []string
	for _, v := range c.StringSlice(name) {
		for one := range strings.SplitSeq(v, ",") {
			if one = strings.TrimSpace(one); one != "" {
				out = append(out, one)
			}
		}
	}
	return distinct(out)
}

func distinct(list []string) []string {
	var out []string
	for _, v := range list {
		if !slices.Contains(out, v) {
			out = append(out, v)
		}
	}
	return out
}

// certFileName returns the file name of a host's certificate. It replaces colons and asterisks, which some file systems
// forbid.
func certFileName(host string) string {
	return strings.NewReplacer(":", "_", "*", "_").Replace(host) + ".pem"
}

// loadOrCreateCA reads the CA in a directory. If there is none, it creates one, and also returns all the files that a
// new cluster needs.
func loadOrCreateCA(dir string, brokers []string) (*certs.Authority, []certFile, error) {
	pub, err := os.ReadFile(filepath.Join(dir, "ca.crt"))
	if errors.Is(err, fs.ErrNotExist) {
		return createCA(dir, brokers)
	}
	if err != nil {
		return nil, nil, err
	}
	key, err := os.ReadFile(filepath.Join(dir, "ca.key"))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil, fmt.Errorf("%s has ca.crt, but not ca.key, which is needed to sign certificates", dir)
	}
	if err != nil {
		return nil, nil, err
	}
	a, err := certs.ReadAuthority(pub, key)
	if err != nil {
		return nil, nil, fmt.Errorf("%s and ca.key: %w", filepath.Join(dir, "ca.crt"), err)
	}
	return a, nil, nil
}

func createCA(dir string, brokers []string) (*certs.Authority, []certFile, error) {
	a, err := certs.NewAuthority("Balsa CA "+strings.ToLower(rand.Text()[:8]), time.Now().Add(-clockSkew), time.Now().AddDate(caYears, 0, 0))
	if err != nil {
		return nil, nil, err
	}
	pub, key := a.PEM()
	gossip := make([]byte, 32)
	_, _ = rand.Read(gossip) // it never fails
	password := rand.Text()
	ca, err := filepath.Abs(filepath.Join(dir, "ca.crt"))
	if err != nil {
		return nil, nil, err
	}
	clients, err := clientFiles{Brokers: brokers, User: firstUser, Password: password, CA: ca}.files()
	return a, append([]certFile{
		{name: "ca.crt", content: pub, public: true, description: "CA certificate, for brokers and clients"},
		{name: "ca.key", content: key, description: "CA key, which signs further certificates; keep it secret"},
		{
			name: "gossip.keys", content: append(base64.StdEncoding.AppendEncode(nil, gossip), '\n'),
			description: "gossip encryption key, the same for all brokers",
		},
		{
			name: "users", content: []byte(base.UserLine(firstUser, meta.ScramSHA256, password)),
			description: "the first user, for balsa.first.users.location",
		},
		{name: "admin.password", content: []byte(password + "\n"), description: "the password of the user " + firstUser},
	}, clients...), err
}

// writeCertFiles writes the files. If one of them exists and force is false, it writes none.
func writeCertFiles(dir string, files []certFile, force bool) error {
	if !force {
		for _, f := range files {
			if _, err := os.Lstat(filepath.Join(dir, f.name)); err == nil {
				return base.Errorf(base.ExitExists, "%s already exists; use --force to replace it",
					filepath.Join(dir, f.name))
			}
		}
	}
	// ca.crt is written last, because the other files are not generated again once it exists.
	for _, f := range slices.Backward(files) {
		if err := replaceFile(filepath.Join(dir, f.name), f.content, f.public); err != nil {
			return err
		}
	}
	return nil
}

// replaceFile replaces a file atomically, because a broker may read it at any time.
func replaceFile(name string, content []byte, public bool) error {
	f, err := os.CreateTemp(filepath.Dir(name), ".new-") // CreateTemp makes the file readable only by its owner
	if err != nil {
		return err
	}
	_, err = f.Write(content)
	if err == nil && public {
		err = f.Chmod(0o644)
	}
	if err = errors.Join(err, f.Close()); err == nil {
		err = os.Rename(f.Name(), name)
	}
	if err != nil {
		_ = os.Remove(f.Name())
	}
	return err
}
