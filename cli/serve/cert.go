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
)

func CertCommand() *cli.Command {
	return &cli.Command{
		Name: "cert", Usage: "make and look at certificates",
		Subcommands: []*cli.Command{certCreateCommand(), certShowCommand()},
	}
}

const (
	caYears         = 10
	certificateDays = 365
	// clockSkew is how far the clock of another machine may be behind.
	clockSkew = time.Hour
	firstUser = "admin"
)

func certCreateCommand() *cli.Command {
	return &cli.Command{
		Name: "create", Usage: "make the certificates, keys and first user of a secured cluster", ArgsUsage: "DIR",
		Description: "The first call makes an authority (ca.crt, ca.key), a certificate for each host (HOST.pem), the key for gossip, and the user " + firstUser +
			" with configurations of clients to copy. Later calls add certificates by the same authority. " +
			"Give each broker its HOST.pem, ca.crt, gossip.keys and users. Keep ca.key and admin.password to yourself.\n\n" +
			"Brokers take a new HOST.pem into use within 10 seconds, without a restart.\n\n" +
			"Examples:\n" +
			"  balsa cert create secure/ --hosts broker-1,broker-2,broker-3\n" +
			"  balsa cert create secure/ --hosts broker-4              one more broker\n" +
			"  balsa cert create secure/ --hosts broker-1 --force      a new certificate\n" +
			"  balsa cert create secure/ --clients alice               for a client\n" +
			"  balsa cert create secure/ --hosts broker-1 --also kafka.example.com",
		Flags: []cli.Flag{
			&cli.StringSliceFlag{Name: "hosts", Usage: "the `NAMES` or IP addresses of brokers, as clients and other brokers connect to them"},
			&cli.StringSliceFlag{Name: "also", Usage: "more `NAMES` for each of these certificates, such as a load balancer's"},
			&cli.StringSliceFlag{Name: "clients", Usage: "`NAMES` of clients that show a certificate; ALICE is the user CN=ALICE"},
			&cli.StringSliceFlag{Name: "brokers", Usage: "`HOST:PORT,...` for the configurations of clients", DefaultText: "port 9092 of each host"},
			&cli.IntFlag{Name: "days", Value: certificateDays, Usage: "how many days the certificates are valid"},
			&cli.BoolFlag{Name: "force", Usage: "replace files that exist; the authority stays"},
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
	description string // for the user
}

// certRequest say what to make in a folder.
type certRequest struct {
	hosts, also, clients []string
	brokers              []string // HOST:PORT, for the configurations of clients; empty: port 9092 of each host
	days                 int
	force                bool // replace files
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

// create writes the files into a folder, and returns them.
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
		return base.Usagef("cert create: --hosts names the brokers that get certificates")
	}
	for _, name := range slices.Concat(hosts, also, clients) {
		if strings.ContainsAny(name, "/\\ ") || strings.HasPrefix(name, ".") || strings.Contains(name, "://") {
			return base.Usagef("cert create: %q is not a name; give it without protocol, port and path", name)
		}
	}
	if days < 1 || days > caYears*365-1 {
		return base.Usagef("cert create: --days is from 1 to %d", caYears*365-1)
	}
	return nil
}

// issue makes the certificates.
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

// certFileName is where the certificate of a host stands. Colons and stars are not for every file system.
func certFileName(host string) string {
	return strings.NewReplacer(":", "_", "*", "_").Replace(host) + ".pem"
}

// loadOrCreateCA reads the authority in a folder. If there is none, it makes one, and returns its files and all others that a new cluster needs.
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
		return nil, nil, fmt.Errorf("%s has ca.crt, but not ca.key, which signs certificates; bring it here", dir)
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
		{name: "ca.crt", content: pub, public: true, description: "the authority's certificate: for brokers and clients"},
		{name: "ca.key", content: key, description: "the authority's key: signs further certificates; keep it to yourself"},
		{name: "gossip.keys", content: append(base64.StdEncoding.AppendEncode(nil, gossip), '\n'), description: "encrypts gossip: the same for all brokers"},
		{name: "users", content: []byte(base.UserLine(firstUser, meta.ScramSHA256, password)), description: "the first user, for balsa.first.users.location"},
		{name: "admin.password", content: []byte(password + "\n"), description: "the password of the user " + firstUser},
	}, clients...), err
}

// writeCertFiles writes all files or, if one exists that may not be replaced, none.
func writeCertFiles(dir string, files []certFile, force bool) error {
	if !force {
		for _, f := range files {
			if _, err := os.Lstat(filepath.Join(dir, f.name)); err == nil {
				return base.Errorf(base.ExitExists, "%s is already there; --force replaces it", filepath.Join(dir, f.name))
			}
		}
	}
	for _, f := range slices.Backward(files) { // ca.crt comes last: once it is there, the others are not made again
		if err := replaceFile(filepath.Join(dir, f.name), f.content, f.public); err != nil {
			return err
		}
	}
	return nil
}

// replaceFile writes a file as a whole: a broker may read it at any moment.
func replaceFile(name string, content []byte, public bool) error {
	f, err := os.CreateTemp(filepath.Dir(name), ".new-") // only its owner can read it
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
