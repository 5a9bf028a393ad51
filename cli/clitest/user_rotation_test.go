package clitest

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// The commands run as the user whose password they change.
func TestUserRotatesItsOwnPassword(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	data := filepath.Join(dir, "data")
	c := commands{t, testBroker(t, map[string]string{
		"log.dirs": data, "listener.security.protocol.map": "PLAINTEXT:SASL_PLAINTEXT,AMQP:SASL_PLAINTEXT",
		"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users": "User:ann",
	})}
	file := func(name, content string) string {
		path := filepath.Join(dir, name)
		testkit.Must(t, os.WriteFile(path, []byte(content), 0o600))
		return path
	}
	to := func(password string) string { return " --password-file " + file(password, password) }
	as := func(password string) string {
		return " --client-config " + file(password+".properties", fmt.Sprintf("security.protocol=SASL_PLAINTEXT\n"+
			"sasl.mechanism=SCRAM-SHA-512\nsasl.username=ann\nsasl.password=%s\n", password))
	}
	refused := func(password string) {
		t.Helper()
		if code, _, stderr := c.runWith("", "user list"+as(password)); code == 0 {
			t.Errorf("user list with the password %s succeeded (%s), want a refusal", password, stderr)
		}
	}
	c.must("user create ann --local --data-dir " + data + to("first"))

	c.must("user password ann"+to("second")+as("first"), "changed")
	refused("first")

	c.must("user password ann --keep-old 1h"+to("third")+as("second"), "changed")
	c.must("user list"+as("second"), "ann")
	c.must("user list"+as("third"), "ann")

	c.must("user password ann"+to("third")+as("second"), "changed")
	refused("second")
	c.fails("user password ann --generate --keep-old 1000h", base.ExitUsage, "720h")
}

func TestDeletedUserLosesItsAllowRules(t *testing.T) {
	t.Parallel()
	c := commands{t, testBroker(t, nil)}
	c.must("user create ann --generate")
	c.must("acl allow ann read --topic orders")
	c.must("acl deny ann read --topic salaries")
	c.must("acl allow anna read --topic returns")

	c.must("user delete ann")
	if out := c.must("acl list", "salaries", "returns"); strings.Contains(out, "orders") {
		t.Errorf("acl list after the deletion shows %s, want no allow rule of the user", out)
	}
}

func TestCertificateIsRevokedByFileOrSerialNumber(t *testing.T) {
	t.Parallel()
	c, dir := commands{t, testBroker(t, nil)}, filepath.Join(t.TempDir(), "secure")
	commands{t, ""}.must("cert create " + dir + " --hosts broker-1 --clients alice")
	alice := filepath.Join(dir, "alice.pem")

	c.must("cert revoke "+alice, "CN=alice revoked")
	c.must("cert revoke 00:5E:0B", "5e0b - revoked")
	c.must("cert revoked", "CN=alice", "5e0b")
	c.fails("cert revoke "+filepath.Join(dir, "ca.crt"), base.ExitUsage, "only CA certificates")
	c.fails("cert revoke missing.pem", base.ExitUsage, "neither a file nor a serial number")

	c.must("cert unrevoke "+alice, "no longer revoked")
	if out := c.must("cert revoked", "5e0b"); strings.Contains(out, "alice") {
		t.Errorf("cert revoked after the undo shows %s, want only the other certificate", out)
	}
}
