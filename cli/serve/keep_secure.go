package serve

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/cluster/datadir"
	"github.com/balsa-broker/balsa/config"
)

// securedFile is in the data directory of a broker that runs with --previous-security. It says whether the broker was
// secured at its last start: "true" or "false".
const securedFile = "balsa.secured"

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
	if secured, err := wasSecured(b.DataDir()); !secured || err != nil {
		return err
	}
	// deploy/compose/up.sh looks for the words "was secured".
	return base.Usagef("the data in %s was secured, but these settings have no TLS or authentication. With Balsa's "+
		"docker-compose.yml, run make up to keep the security, or make up SECURE=0 to turn it off. Elsewhere, restore "+
		"the settings or use --previous-security drop", b.DataDir())
}

// wasSecured reports whether a data directory was last used by a secured broker. Without securedFile, the evidence is
// that a secured broker of any version makes its directory private.
func wasSecured(dir string) (bool, error) {
	recorded, err := os.ReadFile(filepath.Join(dir, securedFile))
	if !errors.Is(err, fs.ErrNotExist) {
		return strings.TrimSpace(string(recorded)) != "false", err
	}
	if !exists(filepath.Join(dir, datadir.MetaFile)) {
		return false, nil
	}
	info, err := os.Stat(dir)
	return err == nil && info.Mode().Perm()&0o077 == 0, err
}

// recordSecurity updates securedFile. The broker must have locked its data directory.
func recordSecurity(mode string, b *config.Broker) error {
	file, want := filepath.Join(b.DataDir(), securedFile), strconv.FormatBool(b.Secured())+"\n"
	if recorded, _ := os.ReadFile(file); mode == "" || string(recorded) == want {
		return nil
	}
	err := replaceFile(file, []byte(want), true)
	// A full disk must not stop a broker whose directory already shows the right state.
	if secured, _ := wasSecured(b.DataDir()); err != nil && secured != b.Secured() {
		return fmt.Errorf("recording whether the broker is secured: %w", err)
	}
	return nil
}
