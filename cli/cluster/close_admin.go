package cluster

import (
	"context"
	"crypto/rand"
	"errors"
	"io/fs"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"strconv"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/internal/humanize"
	"github.com/balsa-broker/balsa/service/auth/clientconf"
)

// anonymousUser is the name of a caller who has not logged in.
const anonymousUser = "ANONYMOUS"

// newAdmin is the administrator that balsa cluster close creates for a caller without a login. Its password is kept in
// a directory, so that an interrupted command can be repeated.
type newAdmin struct {
	dir, user, password string
	exists              bool // the cluster has the user
}

// planAdmin reads the password of an earlier run, or generates one. It writes nothing.
func planAdmin(dir, user string, exists bool) (*newAdmin, error) {
	dir, err := filepath.Abs(dir)
	if err != nil {
		return nil, err
	}
	a := &newAdmin{dir: dir, user: user, password: rand.Text(), exists: exists}
	_, err = os.Stat(a.passwordFile())
	switch {
	case errors.Is(err, fs.ErrNotExist) && exists:
		return nil, base.Errorf(base.ExitExists, "the user %s exists, and its password is not in %s; run the "+
			"command as that user, or name a new administrator with --admin", user, a.passwordFile())
	case errors.Is(err, fs.ErrNotExist):
		return a, nil
	}
	a.password, err = clientconf.Secret(a.passwordFile())
	return a, base.AsUsage("--dir", err)
}

func (a *newAdmin) passwordFile() string {
	return filepath.Join(a.dir, url.PathEscape(a.user)+".password")
}

// create stores the password before the cluster gets it. It never replaces the password of an existing user.
func (a *newAdmin) create(ctx context.Context, adm operations.Client) error {
	if a.exists {
		return nil
	}
	if err := os.MkdirAll(a.dir, 0o700); err != nil {
		return err
	}
	if err := os.WriteFile(a.passwordFile(), []byte(a.password+"\n"), 0o600); err != nil {
		return err
	}
	return operations.SetPassword(ctx, adm, a.user, a.password, operations.ScramMechanisms())
}

func (a *newAdmin) login() kgo.Opt {
	return kgo.SASL(scram.Auth{User: a.user, Pass: a.password}.AsSha256Mechanism())
}

// flags returns the options with which a command logs in as the administrator.
func (a *newAdmin) flags() string {
	return "--user " + humanize.Shell(a.user) + " --password-file " + humanize.Shell(a.passwordFile())
}

// writeClientConfig writes the cluster's CA and a configuration that uses it, and returns the path of the latter. It
// returns "" if the cluster has no CA of its own, or if the directory has the files of another one.
func (a *newAdmin) writeClientConfig(ctx context.Context, adm operations.Client) (string, error) {
	authority, err := adm.API().Authority(ctx)
	if _, refused := errors.AsType[*api.Error](err); refused {
		return "", nil
	}
	if err != nil {
		return "", err
	}
	ca, properties := filepath.Join(a.dir, "ca.crt"), filepath.Join(a.dir, "client.properties")
	if old, err := os.ReadFile(ca); err == nil && string(old) != authority.Certificate {
		return "", nil
	}

	metadata, err := adm.BrokerMetadata(ctx)
	if err != nil {
		return "", err
	}
	var brokers []string
	for _, b := range metadata.Brokers {
		brokers = append(brokers, net.JoinHostPort(b.Host, strconv.Itoa(int(b.Port))))
	}

	text := base.ClientProperties(brokers, a.user, a.password, ca)
	if err := os.WriteFile(ca, []byte(authority.Certificate), 0o644); err != nil {
		return "", err
	}
	return properties, os.WriteFile(properties, []byte(text), 0o600)
}
