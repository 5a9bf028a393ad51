package serve

import (
	"fmt"
	"os"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/cli/container"
	"github.com/balsa-broker/balsa/config"
)

// previousSecurityFlag protects a broker whose security comes from an optional file, as in docker-compose.yml. Its
// variable lacks the prefix BALSA_, because older images reject unknown variables with that prefix.
func previousSecurityFlag() cli.Flag {
	return &cli.StringFlag{
		Name: "previous-security", EnvVars: []string{"CLUSTER_PREVIOUS_SECURITY"},
		Usage: "`keep|drop`: keep refuses to start without security if the data directory was secured before",
	}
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
