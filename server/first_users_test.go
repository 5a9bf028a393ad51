package server

import (
	"context"
	"log/slog"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/cluster"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/testkit/loopback"
	"github.com/balsa-broker/balsa/server/kafka"
)

// In a rolling upgrade, brokers start with the setting before the cluster supports users. They must still serve their
// clients.
func TestFirstUsersWithinAnUpgrade(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	dir, log := t.TempDir(), slog.New(slog.NewTextHandler(t.Output(), nil))
	start := func(features map[string]meta.FeatureRange) *cluster.Node {
		node, err := cluster.Start(ctx, cluster.Options{
			NodeID: 1, DataDir: dir, ClusterListen: loopback.Any(t), GossipListen: loopback.Any(t), BootstrapExpect: 1, Version: "test", Logger: log, Features: features,
		})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(node.Kill)
		for node.Serves() != nil {
			if ctx.Err() != nil {
				t.Fatal(node.Serves())
			}
			time.Sleep(readyPoll)
		}
		return node
	}
	older := kafka.Features()
	older[meta.FeatureBalsa] = meta.FeatureRange{Max: meta.SecurityLevel - 1}
	if err := start(older).Close(ctx); err != nil {
		t.Fatal(err)
	}

	node := start(kafka.Features())
	c, err := config.NewBroker(map[string]string{"balsa.first.users.location": userFile(t, "admin", "right")})
	if err != nil {
		t.Fatal(err)
	}
	s := &Server{o: Options{Config: c, Logger: log}}
	if err := s.createFirstUsers(ctx, node); err != nil {
		t.Fatal(err)
	}
	raise := func() error {
		return node.Admin.UpdateFeatures(ctx, []meta.FeatureUpdate{{Name: meta.FeatureBalsa, Level: meta.SecurityLevel, Type: meta.Upgrade}}, false)
	}
	for err := raise(); err != nil; err = raise() { // until the broker has registered with its new version
		if ctx.Err() != nil {
			t.Fatal(err)
		}
		time.Sleep(readyPoll)
	}
	for node.Image().Users == nil {
		if ctx.Err() != nil {
			t.Fatal("the cluster has no user after the upgrade")
		}
		time.Sleep(readyPoll)
	}
}
