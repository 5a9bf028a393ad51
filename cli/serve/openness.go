package serve

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/cli/container"
	"github.com/balsa-broker/balsa/cluster/datadir"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/hostaddr"
	"github.com/balsa-broker/balsa/internal/vfs"
	"github.com/balsa-broker/balsa/server"
)

// previousSecurityFlag decides what happens to secured data in a start without security. Its variable lacks the prefix
// BALSA_, because older images reject unknown variables with that prefix.
func previousSecurityFlag() cli.Flag {
	return &cli.StringFlag{
		Name: "previous-security", EnvVars: []string{"CLUSTER_PREVIOUS_SECURITY"},
		Usage: "`keep|drop`: drop opens a closed cluster if these settings require no login; " +
			"keep also refuses to start without the TLS that the data directory had before",
	}
}

func insecureFlag() cli.Flag {
	return &cli.BoolFlag{
		Name: "insecure", EnvVars: []string{"BALSA_INSECURE"},
		Usage: "let a new cluster serve other machines without a login",
	}
}

// checkOpenness returns an error if the broker would admit clients without a login, and nobody has asked for that.
func checkOpenness(c *cli.Context, b *config.Broker) error {
	mode := c.String("previous-security")
	if err := checkPreviousSecurity(mode, b); err != nil {
		return err
	}
	if c.Bool("insecure") && c.String("secure") != "" {
		return base.Usagef("--secure and --insecure cannot be combined")
	}
	if mode != "drop" {
		if err := server.CheckClosure(b); err != nil {
			return err
		}
	}

	// The flag --secure and the variables of a container ask for all ports to be closed.
	if c.String("secure") == "" && !container.Inside() {
		if err := checkFirstLogin(b); err != nil {
			return err
		}
	}

	// The user of a single container names each door by publishing its port.
	asked := c.Bool("insecure") || b.NamesListener() || (container.Inside() && len(b.Join()) == 0)
	exposed := exposedAddresses(b)
	if asked || c.String("secure") != "" || b.RequiresLogin() || len(exposed) == 0 || !mayBootstrap(b) {
		return nil
	}
	return base.Usagef("other machines could use this new cluster without a login at %s. Add --secure FILE with a "+
		"secret from `openssl rand -base64 32`, or --insecure to let everybody in", strings.Join(exposed, ", "))
}

// exposedAddresses returns the listen addresses that other machines can reach.
func exposedAddresses(b *config.Broker) []string {
	all := []string{b.HTTPListen(), b.SchemaListen(), b.ClusterListen(), b.GossipListen()}
	if zeroMQ, _ := b.Get(config.ZeroMQListen); zeroMQ != "" {
		all = append(all, zeroMQ)
	}
	for _, l := range b.ClientListeners() {
		all = append(all, l.Address)
	}
	return slices.DeleteFunc(all, func(address string) bool { return address == "" || hostaddr.IsLoopback(address) })
}

// mayBootstrap reports whether this start can create a cluster.
func mayBootstrap(b *config.Broker) bool {
	_, err := datadir.Read(vfs.OS(), b.DataDir())
	return errors.Is(err, fs.ErrNotExist) && b.BootstrapExpect() > 0
}

// checkPreviousSecurity returns an error if the broker would open secured data although the mode is "keep".
func checkPreviousSecurity(mode string, b *config.Broker) error {
	if mode != "" && mode != "keep" && mode != "drop" {
		return base.Usagef("--previous-security must be keep or drop, not %q", mode)
	}
	if mode != "keep" || b.Secured() {
		return nil
	}
	secured, err := container.HasSecuredData(os.DirFS(b.DataDir()), ".")
	if err != nil {
		return fmt.Errorf("checking the previous security of %s: %w", b.DataDir(), err)
	}
	if !secured {
		return nil
	}
	// deploy/compose/up.sh looks for the words "was secured".
	return base.Usagef("the data in %s was secured, but these settings have no TLS or authentication. With Balsa's "+
		"docker-compose.yml, run make up to keep the security, or make up SECURE=0 to turn it off. Elsewhere, restore "+
		"the settings or use --previous-security drop", b.DataDir())
}

// recordUnsecured keeps the directory of a broker without security from counting as secured. It lets the group list a
// private directory, which gives no access to the files. The broker must have locked the directory.
func recordUnsecured(b *config.Broker) error {
	info, err := os.Stat(b.DataDir())
	if err != nil || b.Secured() || info.Mode().Perm()&0o077 != 0 {
		return err
	}
	return os.Chmod(b.DataDir(), info.Mode()|0o040)
}
