package server

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"

	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/server/listener"
)

// LocalSocket is the name of the Unix socket in a broker's data directory. It speaks Kafka's protocol, and anyone who
// can open it has all permissions without authentication.
const LocalSocket = "balsa.sock"

// maxSocketPath is a socket path length that every system supports.
const maxSocketPath = 100

// ListenLocal creates the local socket in a directory that only the caller uses, so an existing socket is stale and is
// replaced. It is not public API.
func ListenLocal(dataDir string) (net.Listener, error) {
	// A socket's mode can be set only after it is created, so create it in a private directory and then move it.
	closed := filepath.Join(dataDir, ".socket")
	if err := errors.Join(os.RemoveAll(closed), os.Mkdir(closed, 0o700)); err != nil {
		return nil, err
	}
	defer func() { _ = os.RemoveAll(closed) }()
	var l net.Listener
	err := withShortPath(closed, func(dir string) (err error) {
		l, err = net.Listen("unix", filepath.Join(dir, LocalSocket))
		return err
	})
	if err != nil {
		return nil, err
	}
	l.(*net.UnixListener).SetUnlinkOnClose(false)
	at, made := filepath.Join(dataDir, LocalSocket), filepath.Join(closed, LocalSocket)
	if err := errors.Join(os.Chmod(made, 0o600), os.Rename(made, at)); err != nil {
		return nil, errors.Join(err, l.Close())
	}
	return &localListener{l, at}, nil
}

// localListener removes its socket file on Close.
type localListener struct {
	net.Listener
	path string
}

func (l *localListener) Close() error {
	if err := l.Listener.Close(); err != nil {
		return err
	}
	return os.Remove(l.path)
}

// DialLocal connects to the local socket of a broker, which may have a longer path than the system allows for sockets.
func DialLocal(ctx context.Context, socket string) (nc net.Conn, err error) {
	err = withShortPath(filepath.Dir(socket), func(dir string) (err error) {
		nc, err = (&net.Dialer{}).DialContext(ctx, "unix", filepath.Join(dir, filepath.Base(socket)))
		return err
	})
	return nc, err
}

// withShortPath calls f with a path to dir that is short enough for a socket.
func withShortPath(dir string, f func(dir string) error) error {
	if len(dir)+1+len(LocalSocket) <= maxSocketPath {
		return f(dir)
	}
	open, err := os.Open(dir)
	if err != nil {
		return err
	}
	defer func() { _ = open.Close() }()
	short := fmt.Sprintf("/proc/self/fd/%d", open.Fd())
	if _, err := os.Stat(short); err != nil {
		return fmt.Errorf("the path of the data directory is too long for a socket: the limit is %d bytes", maxSocketPath-1-len(LocalSocket))
	}
	return f(short)
}

// serveLocal opens the local socket. The broker also works without it. The caller holds mu.
func (s *Server) serveLocal() {
	if s.env.Listen != nil {
		return // A goroutine that waits at a real socket would stop simulated time.
	}
	socket, err := ListenLocal(s.o.Config.DataDir())
	if err != nil {
		s.o.Logger.Warn("there is no local socket, so commands with --local do not reach this broker", "err", err)
		return
	}
	s.ports = append(s.ports, s.listener.Listen(socket, listener.Local, s.kafka.Protocol()))
}

// restrictDataDir closes the data directory to other accounts. If any security is configured, it also closes it to the
// group, because it holds the users' credentials.
func restrictDataDir(c *config.Broker) error {
	forbidden := os.FileMode(0o007)
	if c.Secured() {
		forbidden = 0o077
	}
	info, err := os.Stat(c.DataDir())
	if err != nil || info.Mode()&forbidden == 0 {
		return err
	}
	return os.Chmod(c.DataDir(), info.Mode()&^forbidden)
}
