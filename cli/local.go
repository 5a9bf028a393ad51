package cli

import (
	"context"
	"errors"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/clientconf"
	"github.com/balsa-broker/balsa/server"
)

func localFlag() cli.Flag {
	return &cli.BoolFlag{Name: "local", Usage: "ask the broker on this machine through its data folder, without a login"}
}

func dataDirFlag() cli.Flag {
	return &cli.StringFlag{Name: "data-dir", Usage: "with --local: the broker's data folder `DIR`", DefaultText: "./balsa-data, then /var/lib/balsa"}
}

// withUsers is withAdmin for commands that have localFlag and dataDirFlag.
func withUsers(c *cli.Context, f func(ctx context.Context, adm *kadm.Client) error) error {
	if !c.Bool("local") {
		if c.IsSet("data-dir") {
			return usagef("--data-dir needs --local")
		}
		return withKadm(c, f)
	}
	socket, err := findSocket(c.String("data-dir"))
	if err != nil {
		return err
	}
	cl, err := dialLocal(c.Context, socket, c.Duration("timeout"))
	if err != nil {
		return err
	}
	defer cl.Close()
	ctx, cancel := context.WithTimeout(c.Context, c.Duration("timeout"))
	defer cancel()
	return f(ctx, kadm.NewClient(cl))
}

// findSocket returns the socket of the broker with a data folder, or with one of the usual ones.
func findSocket(dir string) (string, error) {
	folders := []string{dir}
	if dir == "" {
		folders = []string{"balsa-data", "/var/lib/balsa"}
	}
	for _, f := range folders {
		path := filepath.Join(f, server.LocalSocket)
		switch _, err := os.Stat(path); {
		case err == nil:
			return path, nil
		case errors.Is(err, fs.ErrPermission):
			return "", errorf(exitFailed, "%s: permission denied; run the command as the broker's user, or as root", path)
		}
	}
	if dir == "" {
		return "", errorf(exitUnreachable, "no broker runs in ./balsa-data or /var/lib/balsa on this machine; --data-dir names its data folder")
	}
	return "", errorf(exitUnreachable, "no broker runs in %s on this machine", dir)
}

// dialLocal connects to a broker's socket. The client takes every broker's address for it, so the one broker gets all requests.
func dialLocal(ctx context.Context, socket string, timeout time.Duration) (*kgo.Client, error) {
	a := &connector{seeds: []string{socket}, conf: &clientconf.Config{}}
	cl, err := a.dial(ctx, timeout, kgo.SeedBrokers(defaultBrokers), kgo.Dialer(func(ctx context.Context, _, _ string) (net.Conn, error) {
		ctx, cancel := context.WithTimeout(ctx, dialTimeout)
		defer cancel()
		return server.DialLocal(ctx, socket)
	}))
	if exitCode(err) == exitUnreachable {
		err = errorf(exitUnreachable, "the broker does not answer at %s; is it running?", socket)
	}
	return cl, err
}
