package clitest

import (
	"fmt"
	"path/filepath"
	"testing"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/cli/serve"
	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// With the files from cert create and --secure, a broker rejects unauthenticated clients and accepts the generated
// client configuration.
func TestSecuredBroker(t *testing.T) {
	ports, err := harness.FreePorts(3)
	testkit.Must(t, err)
	at := func(i int) string { return fmt.Sprintf("127.0.0.1:%d", ports[i]) }
	dir := filepath.Join(t.TempDir(), "secure")
	commands{t, ""}.must("cert create " + dir + " --hosts localhost --days 1 --brokers " + at(0))
	set := map[string]string{"listeners": "SASL_SSL://" + at(0), "balsa.amqp.listen": "SASL_SSL://" + at(1), "balsa.http.listen": at(2)}
	testkit.Must(t, serve.ApplySecureDefaults(dir, set))
	testBroker(t, set)
	stranger := commands{t, at(0)}
	stranger.fails("topic list", base.ExitRefused, "this port is encrypted")
	stranger.fails("topic list --ca-file "+filepath.Join(dir, "ca.crt"), base.ExitRefused, "it probably requires authentication")
	stranger.fails("vhost list --http https://"+at(2)+" --ca-file "+filepath.Join(dir, "ca.crt"), base.ExitRefused, "asks for a user")
	stranger.fails("topic list --user admin --ca-file "+filepath.Join(dir, "ca.crt")+" --password-file "+writeFile(t, "wrong"), base.ExitRefused, "refuses the login of admin: wrong user or password")

	t.Setenv("BALSA_CLIENT_CONFIG", filepath.Join(dir, serve.ClientProperties))
	admin := commands{t, at(0)}
	admin.must("topic create orders -r 1 -p 1")
	if code, _, out := admin.runWith("hello\n", "produce orders"); code != base.ExitOK {
		t.Error(out)
	}
	admin.must("consume orders", "hello")
	admin.must("topic list", "orders")
	admin.must("queue declare jobs")
	if code, _, out := admin.runWith("hello\n", "publish --queue jobs"); code != base.ExitOK {
		t.Error(out)
	}
	admin.must("get jobs", "hello")
	admin.must("user list", "admin")
	admin.must("vhost list --http "+at(2), "/")
	admin.must("health --http " + at(2))
}
