//go:build integration

package integration

import (
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/integration/harness"
)

// beforeUsers is a baseline that has queues, and neither users nor ACLs.
const beforeUsers = "2ca8832"

// Brokers of a baseline without users are upgraded one at a time, under load. Whoever creates a user or a rule is told which command makes that
// possible. It runs, and all brokers know the user and the rule, also one that starts again.
func TestUpgradeToUsers(t *testing.T) {
	t.Parallel()
	u := startUpgrade(t, beforeUsers)
	u.roll(u.new)
	for _, command := range []string{"user create alice --generate", "acl allow alice read --topic orders"} {
		if out, err := u.balsa(u.Nodes[1], command); err == nil || !strings.Contains(out, "balsa feature upgrade") {
			t.Errorf("balsa %s before the feature level was raised: %v\n%s", command, err, out)
		}
	}
	for _, command := range []string{"feature upgrade", "user create alice --generate", "acl allow alice read --topic orders"} {
		if out, err := u.balsa(u.Nodes[0], command); err != nil {
			t.Fatalf("balsa %s: %v\n%s", command, err, out)
		}
	}
	u.restart(u.Nodes[2], u.new)
	for _, n := range u.Nodes {
		u.knows(n, "user list", "SCRAM-SHA-512")
		u.knows(n, "acl explain alice read orders", "alice may read topic orders")
		u.knows(n, "acl explain alice write orders", "alice may not write topic orders")
	}
	u.finish()
}

// balsa runs a command of the new version against a broker.
func (u *upgrade) balsa(n *harness.Node, command string) (string, error) {
	u.Helper()
	args := append(strings.Fields(command), "--brokers", n.KafkaAddr)
	out, err := exec.CommandContext(deadline(u.T, time.Minute), u.new, args...).CombinedOutput()
	return string(out), err
}

func (u *upgrade) knows(n *harness.Node, command, says string) {
	u.Helper()
	if out, err := u.balsa(n, command); err != nil || !strings.Contains(out, says) {
		u.Errorf("broker %d: balsa %s: %v\n%s", n.ID, command, err, out)
	}
}
