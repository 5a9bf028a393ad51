//go:build integration

package integration

import (
	"context"
	"errors"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/internal/testkit"
)

const shareTopic, shareGroup = "jobs", "workers"

// Share groups wait for the feature level. Then they read a topic that the older version has written, and that version refuses the folder.
func TestUpgradeToShareGroups(t *testing.T) {
	t.Parallel()
	u := startUpgrade(t, beforeRetries)
	ctx := deadline(t, 5*time.Minute)
	testkit.Must(t, u.CreateTopic(ctx, shareTopic, 1, 3, nil))
	balsa := func(binary, input string, args ...string) string {
		t.Helper()
		cmd := exec.CommandContext(ctx, binary, append(args, "--brokers", strings.Join(u.Bootstrap(), ","))...)
		cmd.Stdin = strings.NewReader(input)
		out, err := cmd.Output()
		testkit.Must(t, err)
		return string(out)
	}
	balsa(u.old, "a\nb\nc\n", "produce", shareTopic)
	for _, n := range u.Nodes {
		u.restart(n, u.new)
	}
	cl, err := u.Client()
	testkit.Must(t, err)
	defer cl.Close()
	if _, err := kadm.NewClient(cl).AlterShareGroupOffsets(ctx, shareGroup, kadm.Offsets{shareTopic: {0: {}}}); !errors.Is(err, kerr.UnsupportedVersion) {
		t.Fatalf("before the feature level was raised: %v", err)
	}
	u.run("balsa feature upgrade")
	consume := []string{"consume", shareTopic, "--share-group", shareGroup}
	if got := balsa(u.new, "", append(consume, "--count", "2")...); got != "a\nb\n" {
		t.Errorf("the group gets %q", got)
	}

	testkit.Must(t, u.WaitInSync(ctx, shareTopic, 0))
	leader, err := u.Leader(ctx, shareTopic, 0)
	testkit.Must(t, err)
	old := u.Node(leader)
	testkit.Must(t, old.Stop())
	old.Binary = u.old
	_ = old.Start() // it ends by itself
	testkit.Must(t, harness.Until(ctx, 50*time.Millisecond, "the older broker refuses the folder", func() error {
		if !old.Printed("has format 4, this version reads 1 to 3") {
			return context.DeadlineExceeded
		}
		return nil
	}))
	_ = old.Kill()
	u.restart(old, u.new)
	if got := balsa(u.new, "", consume...); got != "c\n" {
		t.Errorf("after a restart the group gets %q", got)
	}
	u.finish()
}
