package clitest

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/balsa-broker/balsa/cli/access"
	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/service/auth"
)

func TestUsers(t *testing.T) {
	t.Parallel()
	c := commands{t, testBroker(t, nil)}
	file := filepath.Join(t.TempDir(), "password")
	testkit.Must(t, os.WriteFile(file, []byte("secret\r\n"), 0o600))
	c.must("user create alice --password-file "+file, "alice SCRAM-SHA-256,SCRAM-SHA-512 created")
	c.fails("user create alice --generate", base.ExitExists, "balsa user password alice")
	if code, out, stderr := c.runWith("secret\n", "user create bob --mechanism scram-sha-256 --password-file -"); code != 0 || !strings.Contains(out, "created") {
		t.Fatal(code, out, stderr)
	}
	c.must("user list", "alice SCRAM-SHA-256,SCRAM-SHA-512 bob SCRAM-SHA-256")
	var changed []access.UserRow
	testkit.Must(t, json.Unmarshal([]byte(c.must("user password bob --generate -o json")), &changed))
	if len(changed) != 1 || len(changed[0].Password) < 20 || len(changed[0].Mechanisms) != 1 {
		t.Errorf("a new password for the mechanism that the user has: %+v", changed)
	}
	c.fails("user password carol --generate", base.ExitNotFound, "there is no user carol")
	c.fails("user list carol", base.ExitNotFound, "there is no user carol")
	c.fails("user delete <carol>", base.ExitNotFound, `there is no user "<carol>"`)
	c.fails("user delete carol", base.ExitNotFound, "there is no user carol")
	c.must("user delete alice carol --if-exists", "alice SCRAM-SHA-256,SCRAM-SHA-512 deleted", "carol not there")
	c.must("user list", "USER MECHANISMS bob SCRAM-SHA-256")
	c.must("cluster status", "users 1 ACLs 0 authorizer off")
}

func TestWrongUsers(t *testing.T) {
	c := commands{t, "127.0.0.1:1"} // nobody is asked
	for line, says := range map[string]string{
		"user create":                                   "USER is missing",
		"user create * --generate":                      "rules use the name",
		"user create a --generate --password-file x":    "cannot be combined",
		"user create a --generate --mechanism PLAIN":    "SCRAM-SHA-256 or SCRAM-SHA-512",
		"user create a:b --generate --print":            "no colon",
		"user create a --print":                         "the password of a is missing",
		"user create a --print --password-file nowhere": "nowhere",
		"user create a --print --password-file -":       "must have one line",
		"user list --data-dir x":                        "needs --local",
	} {
		c.fails(line, base.ExitUsage, says)
	}
	c.notes("user list --local --data-dir "+t.TempDir(), "--brokers has no effect with --local")
	c.notes("user list --password-file x --local --data-dir "+t.TempDir(), "--password-file has no effect")
	_, _, stderr := commands{t, ""}.runWith("secret\n", "user create a --password-file - --local --data-dir "+t.TempDir())
	if !strings.Contains(stderr, "no broker runs in") || strings.Contains(stderr, "no effect") {
		t.Errorf("the file with the new user's password is no connection flag: %s", stderr)
	}
	commands{t, ""}.fails("user list --local --data-dir "+t.TempDir(), base.ExitUnreachable, "no broker runs in")
}

// --print writes credentials in the format of balsa.first.users.location, without the password.
func TestPrintUser(t *testing.T) {
	code, out, stderr := commands{t, "127.0.0.1:1"}.runWith("secret", "user create admin --print --password-file -")
	lines := strings.Split(strings.TrimSpace(out), "\n")
	if code != 0 || len(lines) != 2 || strings.Contains(out, "secret") {
		t.Fatal(code, out, stderr)
	}
	for i, m := range []int8{meta.ScramSHA256, meta.ScramSHA512} {
		f := strings.Split(lines[i], ":")
		if len(f) != 6 || f[0] != "admin" || f[1] != auth.MechanismName(m) || f[2] != "4096" {
			t.Errorf("%q", lines[i])
		}
	}
	if meta.CheckUserName("admin") != nil {
		t.Error("the name is refused by the cluster")
	}
}

// The path of the data directory may exceed the length limit of a socket path.
func TestLocalSocketOfALongPath(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), strings.Repeat("long", 40))
	c := commands{t, testBroker(t, map[string]string{"log.dirs": dir})}
	c.must("user create admin --generate --local --data-dir " + dir)
	c.must("user list --local --data-dir "+dir, "admin")
}
