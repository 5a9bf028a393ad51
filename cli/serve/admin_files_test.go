package serve

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/internal/testkit/loopback"
	"github.com/balsa-broker/balsa/server/servertest"
)

// With --secure FILE, a single broker leaves files with which its administrator can log in.
func TestSecretLeavesClientConfiguration(t *testing.T) {
	t.Parallel()
	secret := filepath.Join(t.TempDir(), "secret")
	testkit.Must(t, os.WriteFile(secret, []byte("a shared secret of at least 32 characters\n"), 0o600))
	static := map[string]string{"listeners": "SASL_SSL://" + loopback.Fixed(t), "balsa.amqp.listen": ""}
	testkit.Must(t, ApplySecureDefaults(secret, static))
	b := servertest.Start(t, static)
	properties, err := writeAdminFiles(b.Server, b.Config)
	testkit.Must(t, err)

	for _, name := range []string{ClientProperties, "ca.crt", adminPasswordFile} {
		info, err := os.Stat(filepath.Join(b.Config.DataDir(), "admin", name))
		testkit.Must(t, err)
		if got := info.Mode().Perm(); got != 0o600 {
			t.Errorf("%s has mode %v, want 0600", name, got)
		}
	}
	connector, err := base.NewConnector(base.ConnectorOptions{Config: properties})
	testkit.Must(t, err)
	client, err := connector.Dial(t.Context(), testkit.Timeout)
	testkit.Must(t, err)
	client.Close()
}
