package clitest

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/cli/serve"
	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// The cluster has had a user before --secure was given, so the brokers do not create the first user.
func TestDevAdminCanLogInWhenOtherUsersExist(t *testing.T) {
	t.Parallel()
	ports, err := harness.FreePorts(1)
	testkit.Must(t, err)
	address, dir := fmt.Sprint("127.0.0.1:", ports[0]), t.TempDir()
	secured, data, users := filepath.Join(dir, "secure"), filepath.Join(dir, "data"), filepath.Join(dir, "users")
	local := commands{t, ""}
	local.must("cert create " + secured + " --hosts localhost --brokers " + address)
	testkit.Must(t, os.WriteFile(users, []byte(local.must("user create alice --generate --print")), 0o600))
	static := map[string]string{"listeners": serve.SecureListener + "://" + address, "balsa.amqp.listen": "", "log.dirs": data, "balsa.first.users.location": users}
	testkit.Must(t, serve.ApplySecureDefaults(secured, static))
	runBroker(t, static)
	listUsers := "user list --client-config " + filepath.Join(secured, serve.ClientProperties)
	local.fails(listUsers, base.ExitRefused, "wrong user or password")
	testkit.Must(t, serve.EnsureDevAdmin(t.Context(), secured, data))
	local.must(listUsers, "admin", "alice")

	// A password that the user has changed stays, and the command in the warning restores the other.
	local.must("user password admin --generate --local --data-dir " + data)
	err = serve.EnsureDevAdmin(t.Context(), secured, data)
	_, advised, ok := strings.Cut(fmt.Sprint(err), "run:\n  balsa ")
	if !ok {
		t.Fatalf("the warning is %v", err)
	}
	local.must(advised)
	local.must(listUsers, "admin")
}
