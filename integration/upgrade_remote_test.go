//go:build integration

package integration

import (
	"bytes"
	"errors"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/integration/history"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// The brokers get an object store during a rolling upgrade. Tiering and backups are refused until the feature level is
// raised (rule T11), and then work on the logs that the older version has written.
func TestUpgradeToObjectStorage(t *testing.T) {
	t.Parallel()
	u := startUpgrade(t, beforeSleep)
	ctx := deadline(t, 10*time.Minute)
	const tier = "balsa config set remote.storage.enable=true --topic " + upgraded
	store := url.URL{Scheme: "file", Path: t.TempDir()}
	for _, n := range u.Nodes {
		n.Set = []string{"balsa.remote.url=" + store.String()}
		u.restart(n, u.new)
		if out, err := u.try(tier); err == nil {
			t.Fatalf("a topic was tiered before the feature level was raised: %s", out)
		}
	}
	if out, err := u.try("balsa backup create"); err == nil || !strings.Contains(out, "balsa feature upgrade") {
		t.Fatalf("a backup before the feature level was raised: %v: %s", err, out)
	}

	u.run("balsa feature upgrade")
	u.run(tier)
	testkit.Must(t, harness.Until(ctx, 200*time.Millisecond, "wait for an upload", func() error {
		for _, n := range u.Nodes {
			if m, err := n.Metrics(ctx); err != nil || m["balsa_tiered_bytes"] > 0 {
				return err
			}
		}
		return errors.New("no segment is tiered")
	}))
	u.run("balsa backup create --wait")
	u.run("balsa backup verify latest")
	u.run("balsa backup restore --wait --as restored --topic " + upgraded)
	restored, err := u.ReadAll(ctx, "restored", upgradedPartitions)
	testkit.Must(t, err)
	original, err := u.ReadAll(ctx, upgraded, upgradedPartitions)
	testkit.Must(t, err)
	sameValue := func(a, b history.Final) bool { return bytes.Equal(a.Value, b.Value) }
	for p := range int32(upgradedPartitions) {
		got, want := restored[p], original[p]
		if len(got) == 0 || len(got) > len(want) || !slices.EqualFunc(got, want[:len(got)], sameValue) {
			t.Errorf("the %d restored records of partition %d are not the first of its %d", len(got), p, len(want))
		}
	}
	u.finish()
}
