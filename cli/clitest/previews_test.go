package clitest

import (
	"path/filepath"
	"testing"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/internal/testkit"
)

func TestDryRunOfARuleRefusesWhatTheChangeWould(t *testing.T) {
	t.Parallel()
	c := commands{t, testBroker(t, nil)}
	c.fails("acl allow ann read --topic @none@orders --dry-run", base.ExitFailed, "there is no vhost 'none'")
	c.must("acl allow ann two-phase-commit --transactional-id t --dry-run", "would be added")

	c.must("acl deny * alter --cluster")
	c.fails("acl allow ann read --topic orders --dry-run", base.ExitRefused, "refused")
}

func TestDryRunRespectsTheProtectionOfAVHost(t *testing.T) {
	t.Parallel()
	c := commands{t, testBroker(t, nil)}
	c.must("vhost create shop")
	client := operations.NewClient(c.client()).API()
	_, err := client.Do(t.Context(), "POST", "/api/vhosts/shop/deletion/protection", nil, nil)
	testkit.Must(t, err)
	c.fails("vhost delete shop --dry-run", base.ExitFailed, "protected from deletion")
}

func TestCommandSaysWhyItSendsNoLoginOverHTTP(t *testing.T) {
	t.Parallel()
	data := filepath.Join(t.TempDir(), "data")
	address, b := runBroker(t, map[string]string{
		"log.dirs": data, "listener.security.protocol.map": "PLAINTEXT:SASL_PLAINTEXT,AMQP:SASL_PLAINTEXT",
		"balsa.http.listen": "127.0.0.1:0",
	})
	c, password := commands{t, address}, " --password-file "+writeFile(t, "right")
	c.must("user create ann --local --data-dir " + data + password)

	login := " -X security.protocol=SASL_PLAINTEXT --user ann" + password
	c.fails("cluster status --http "+b.HTTPAddress()+login, base.ExitRefused, "only over HTTPS")
}
