package zeromq_test

import (
	"fmt"
	"net"
	"strings"
	"testing"

	"github.com/balsa-broker/balsa/cluster"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/testbed"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/internal/testkit/loopback"
	"github.com/balsa-broker/balsa/server/servertest"
)

func TestEndpointsWaitForTheEndOfAnUpgrade(t *testing.T) {
	t.Parallel()
	ctx, dir := t.Context(), t.TempDir()
	older, err := cluster.Start(ctx, cluster.Options{
		NodeID: 1, DataDir: dir, ClusterListen: loopback.Any(t), GossipListen: loopback.Any(t), BootstrapExpect: 1,
		Version: "test", Logger: testbed.Logger(t, 1), Features: map[string]meta.FeatureRange{
			meta.FeatureMetadata: {Min: meta.MetadataLevel, Max: meta.MetadataLevel},
			meta.FeatureBalsa:    {Max: meta.ZeroMQLevel - 1},
		},
	})
	testkit.Must(t, err)
	t.Cleanup(older.Kill)
	testkit.Until(t, "the cluster has its level", func() bool { return older.Image().Feature(meta.FeatureBalsa) > 0 })
	testkit.Must(t, older.Close(ctx))

	b := wrap(t, servertest.Start(t, staticSettings(t, "log.dirs="+dir, "node.id=1")))
	b.run("topic create events")
	_, port, _ := net.SplitHostPort(loopback.Fixed(t))
	admin, set := b.Services().Node.Admin, map[string]*string{config.ZeroMQEndpoints: &port}
	created, _ := b.admin.CreateTopic(ctx, 1, 1, set, "new")
	altered := admin.AlterConfigs(ctx, cluster.ResourceTopic, "events", set, false)
	for _, refusal := range []string{created.ErrMessage, fmt.Sprint(altered)} {
		if !strings.Contains(refusal, "balsa.version") {
			t.Errorf("got %q, want a refusal that names the feature", refusal)
		}
	}

	upgrade := []meta.FeatureUpdate{{Name: meta.FeatureBalsa, Level: meta.ZeroMQLevel, Type: meta.Upgrade}}
	testkit.UntilOK(t, "the upgrade", func() error { return admin.UpdateFeatures(ctx, upgrade, false) })
	b.bind("--stream events").dial("PUSH")
}
