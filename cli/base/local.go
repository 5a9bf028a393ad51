package base

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/balsa-broker/balsa/cli/container"
	"github.com/balsa-broker/balsa/server"
	"github.com/balsa-broker/balsa/service/auth"
	"github.com/balsa-broker/balsa/service/auth/clientconf"
)

// FindSocket returns the path of the local socket in a broker's data directory. If dir is empty, it tries the default
// directories.
func FindSocket(dir string) (string, error) {
	folders := []string{dir}
	if dir == "" {
		folders = []string{"balsa-data", "/var/lib/balsa"}
		if container.Inside() {
			folders = append(folders, container.RunningBrokers()...)
		}
	}
	for _, f := range folders {
		path := filepath.Join(f, server.LocalSocket)
		switch _, err := os.Stat(path); {
		case err == nil:
			return path, nil
		case errors.Is(err, fs.ErrPermission):
			return "", Errorf(ExitFailed, "%s: permission denied; run the command as the broker's user, or as root", path)
		}
	}
	if dir == "" {
		return "", Errorf(ExitUnreachable,
			"no broker runs in ./balsa-data or /var/lib/balsa on this machine; specify its directory with --data-dir")
	}
	return "", Errorf(ExitUnreachable, "no broker runs in %s on this machine", dir)
}

// DialLocal connects to a broker's local socket. The client dials that socket for every broker address, so this broker
// receives all requests.
func DialLocal(ctx context.Context, socket string, timeout time.Duration) (*kgo.Client, error) {
	a := &Connector{seeds: []string{socket}, conf: &clientconf.Config{}}
	cl, err := a.Dial(ctx, timeout, kgo.SeedBrokers(DefaultBrokers), kgo.Dialer(func(ctx context.Context, _, _ string) (net.Conn, error) {
		ctx, cancel := context.WithTimeout(ctx, dialTimeout)
		defer cancel()
		return server.DialLocal(ctx, socket)
	}))
	if ExitCode(err) == ExitUnreachable {
		err = Errorf(ExitUnreachable, "the broker does not answer at %s; is it running?", socket)
	}
	return cl, err
}

// UserLine formats a SCRAM credential for the file in balsa.first.users.location.
func UserLine(name string, mechanism int8, password string) string {
	k := auth.NewCredential(mechanism, password)
	encode := func(s string) string { return base64.StdEncoding.EncodeToString([]byte(s)) }
	return fmt.Sprintf("%s:%s:%d:%s:%s:%s\n",
		name, auth.MechanismName(mechanism), k.Iterations, encode(k.Salt), encode(k.StoredKey), encode(k.ServerKey))
}
