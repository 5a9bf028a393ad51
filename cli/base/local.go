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
	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/container"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/server"
	"github.com/balsa-broker/balsa/service/auth"
	"github.com/balsa-broker/balsa/service/auth/clientconf"
)

// LocalFlag returns --local.
func LocalFlag() cli.Flag {
	return &cli.BoolFlag{
		Name:  "local",
		Usage: "connect to the broker on this machine through its data directory, without authentication",
	}
}

// DataDirFlag returns the --data-dir that belongs to --local.
func DataDirFlag() cli.Flag {
	return &cli.StringFlag{
		Name: "data-dir", Usage: "with --local: the broker's data directory `DIR`",
		DefaultText: "./balsa-data, then /var/lib/balsa",
	}
}

// ConnectLocal connects to the broker that --local selects. The client is nil without that flag.
func ConnectLocal(c *cli.Context, timeout time.Duration) (*kgo.Client, error) {
	if !c.Bool("local") {
		if c.IsSet("data-dir") {
			return nil, Usagef("--data-dir needs --local")
		}
		return nil, nil
	}
	if c.IsSet("profile") {
		return nil, Usagef("--local and --profile cannot be combined")
	}
	for _, name := range GivenConnectFlags(c) {
		Notef(c, "warning: --%s has no effect with --local", name)
	}
	socket, err := FindSocket(c.String("data-dir"))
	if err != nil {
		return nil, err
	}
	return dialLocal(c.Context, socket, EnteredVHost(c), timeout)
}

// CallAPIOrLocal is CallAPI for a command that has LocalFlag and DataDirFlag.
func CallAPIOrLocal[T any](c *cli.Context, call func(api.Client) (T, error)) (result T, err error) {
	cl, err := ConnectLocal(c, api.Timeout)
	if err != nil {
		return result, err
	}
	if cl == nil {
		return CallAPI(c, call)
	}
	defer cl.Close()
	result, err = call(Tunnel(cl))
	return result, explainRefusal(err)
}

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
	return dialLocal(ctx, socket, "", timeout)
}

func dialLocal(ctx context.Context, socket, vhost string, timeout time.Duration) (*kgo.Client, error) {
	a := &Connector{seeds: []string{socket}, conf: &clientconf.Config{}, entered: vhost}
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
