//go:build integration

package integration

import (
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/balsa-broker/balsa/internal/testkit"
)

// TestContainersSwitchToAStandby follows the manual's steps for a mirror of the compose cluster. The package
// integration/clients/rocketmq/image has the same steps without an engine.
func TestContainersSwitchToAStandby(t *testing.T) {
	t.Parallel()
	page, err := os.ReadFile("../docs/local.md")
	testkit.Must(t, err)
	steps := regexp.MustCompile(`(?m)^    docker run -d --name standby .*\n(    .*\n)+`).Find(page)
	if steps == nil {
		t.Fatal("docs/local.md has no steps for a standby")
	}

	// The standby must leave the network before the cluster's cleanup can remove that.
	c := startContainers(t)
	primary, standby := c.container(c.Nodes[0]), c.project+"-standby"
	t.Cleanup(func() {
		if err := docker("rm", "--force", "--volumes", standby); err != nil {
			t.Log(err)
		}
	})
	names := strings.NewReplacer(
		"standby", standby, "balsa-1", primary, "balsa_balsa", c.network(), "balsa:local", c.project+":latest")
	run := func(script string) string {
		t.Helper()
		out, err := command(nil, "bash", "-e", "-c", names.Replace(script))
		testkit.Must(t, err)
		return out
	}

	run("docker exec balsa-1 /balsa topic create orders --partitions 6")
	run(string(steps))

	// The cluster accepts writes again, and the standby follows it.
	run("echo tea | docker exec -i balsa-1 /balsa produce orders")
	run("docker exec standby /balsa mirror status trial --wait --check")
	if got := run("docker exec standby /balsa consume orders"); !strings.Contains(got, "tea") {
		t.Errorf("after a switch there and back, the standby has %q, want the record tea", got)
	}
}
