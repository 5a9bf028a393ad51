package serve

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/balsa-broker/balsa/cluster/datadir"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/testkit"
)

func TestSecuredDataOpensOnlyOnRequest(t *testing.T) {
	dir := t.TempDir()
	start := func(what, mode, protocol string, allowed bool) {
		t.Helper()
		b, err := config.NewBroker(map[string]string{"log.dirs": dir, "listeners": protocol + "://127.0.0.1:9092"})
		testkit.Must(t, err)
		if err := checkPreviousSecurity(mode, b); (err == nil) != allowed {
			t.Fatalf("%s: %v", what, err)
		}
		if allowed && mode != "" {
			testkit.Must(t, recordUnsecured(b))
		}
	}
	const open, secured = "PLAINTEXT", "SASL_PLAINTEXT"
	testkit.Must(t, os.Chmod(dir, 0o700))
	start("an empty private directory", "keep", open, true)
	testkit.Must(t, os.WriteFile(filepath.Join(dir, datadir.MetaFile), nil, 0o600))
	start("its second start", "keep", open, true)

	testkit.Must(t, os.Chmod(dir, 0o700))
	start("secured by an older version", "keep", open, false)
	start("without the flag", "", open, true)
	testkit.Must(t, os.Chmod(dir, 0o755))
	start("left open by an older version", "keep", open, true)

	testkit.Must(t, os.Chmod(dir, 0o700)) // as server.Start does
	start("securing", "keep", secured, true)
	start("secured", "keep", open, false)
	start("an invalid mode", "kepe", open, false)
	start("opening", "drop", open, true)
	start("opened", "keep", open, true)
}
