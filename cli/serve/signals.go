package serve

import (
	"os"
	"os/signal"
	"syscall"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
)

// surviveHangup keeps a broker running when it receives SIGHUP, which hooks for certificates and logs often send, and
// when the reader of its log has exited. systemd would count either death as a clean exit, and not restart the broker.
// A broker that logs to a terminal instead stops in order when that closes. The returned function restores the signals.
func surviveHangup(c *cli.Context) func() {
	if base.IsTerminal(c.App.ErrWriter) {
		return base.HandleClosedOutput(c)
	}
	unread := make(chan os.Signal, 1)
	signal.Notify(unread, syscall.SIGHUP, syscall.SIGPIPE)
	return func() { signal.Stop(unread) }
}
