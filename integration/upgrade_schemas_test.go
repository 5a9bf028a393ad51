//go:build integration

package integration

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// An older broker would let clients write to the registry's topic, so the first schema waits for the feature level.
func TestUpgradeToSchemas(t *testing.T) {
	t.Parallel()
	u := startUpgrade(t, beforeAppointments)
	ctx := deadline(t, 5*time.Minute)
	register := func(n *harness.Node) (id int, err error) {
		var version struct{ ID int }
		testkit.Until(t, "the registry answers", func() bool {
			_, err = api.Client{Root: "http://" + n.HTTPAddr}.Do(ctx, http.MethodPost, "/registry/subjects/s/versions",
				map[string]string{"schema": `"int"`}, &version)
			return !api.HasStatus(err, http.StatusServiceUnavailable)
		})
		return version.ID, err
	}
	for _, n := range u.Nodes {
		u.restart(n, u.new)
		if _, err := register(n); err == nil || !strings.Contains(err.Error(), "balsa feature upgrade") {
			t.Fatalf("a registration before the feature level is raised: %v", err)
		}
	}
	u.run("balsa feature upgrade")
	for _, n := range u.Nodes {
		testkit.Until(t, "the broker accepts the schema", func() bool {
			id, err := register(n)
			return err == nil && id == 1
		})
	}
	u.finish()
}
