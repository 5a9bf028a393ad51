package serve

import (
	"os"
	"strings"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/cli/container"
	"github.com/balsa-broker/balsa/cluster/datadir"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/vfs"
)

// checkFirstLogin returns an error if a listener with a login is being added to an open cluster, and would also close
// ports for which the operator has not asked that. A ZeroMQ publisher would lose its messages without an error.
func checkFirstLogin(b *config.Broker) error {
	ports := b.PortsClosedByOthers()
	if len(ports) == 0 {
		return nil
	}

	// The start itself reports a directory that cannot be read.
	identity, _ := datadir.Read(vfs.OS(), b.DataDir())
	secured, _ := container.HasSecuredData(os.DirFS(b.DataDir()), ".")
	state, _, _ := datadir.ReadSecurity(vfs.OS(), b.DataDir())
	if identity.Format == 0 || secured || state.Closed || state.Logins != "" {
		return nil
	}
	return base.Usagef("this is the first login of an open cluster, and would also cut off the clients of %s. Start "+
		"the broker as before, and move them to logins with `balsa cluster close --prepare`",
		strings.Join(ports, " and "))
}
