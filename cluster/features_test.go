package cluster

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/cluster/admin"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/testbed"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// featureNode starts a broker that supports these features; nil: one that is older than features.
func featureNode(t *testing.T, id int32, dir string, expect int, features map[string]meta.FeatureRange, join ...string) *Node {
	t.Helper()
	if features == nil {
		features = map[string]meta.FeatureRange{meta.FeatureMetadata: {}}
	}
	return startNode(t, Options{
		NodeID: id, DataDir: dir, Join: join, BootstrapExpect: expect,
		Features: features,
	})
}

func newest() map[string]meta.FeatureRange {
	return map[string]meta.FeatureRange{meta.FeatureGroup: {Max: 1}, meta.FeatureTransaction: {Max: 2}}
}

// A new cluster has the newest from its first moment, and keeps what is decided about them.
func TestFeaturesOfANewCluster(t *testing.T) { testbed.Simulate(t, testFeaturesOfANewCluster) }

func testFeaturesOfANewCluster(t *testing.T) {
	dir := t.TempDir()
	n := featureNode(t, 1, dir, 1, newest())
	waitReady(t, n)
	img := n.Image()
	if img.Feature(meta.FeatureMetadata) != meta.MetadataLevel || img.Feature(meta.FeatureTransaction) != 2 || img.Feature(meta.FeatureGroup) != 1 {
		t.Fatalf("a ready broker does not know the features: %+v", img.Features)
	}
	testkit.Until(t, "registered with its features", func() bool { return len(n.Image().Brokers[1].Features) == 4 })
	down := []meta.FeatureUpdate{{Name: meta.FeatureTransaction, Level: 1, Type: meta.SafeDowngrade}}
	if err := n.Admin.UpdateFeatures(ctxFor(t), down, true); err != nil || n.Image().Feature(meta.FeatureTransaction) != 2 {
		t.Fatal(err, n.Image().Features)
	}
	if err := n.Admin.UpdateFeatures(ctxFor(t), down, false); err != nil || n.Image().Feature(meta.FeatureTransaction) != 1 {
		t.Fatal(err, n.Image().Features)
	}
	if err := n.Admin.UpdateFeatures(ctxFor(t), []meta.FeatureUpdate{{Name: meta.FeatureTransaction, Level: 3, Type: meta.Upgrade}}, false); !errors.Is(err, meta.ErrInvalidUpdate) {
		t.Fatal(err)
	}
	epoch := n.Image().Features.Epoch
	if err := n.Close(ctxFor(t)); err != nil {
		t.Fatal(err)
	}
	n = featureNode(t, 1, dir, 1, newest())
	waitReady(t, n)
	if f := n.Image().Features; f.Epoch != epoch || f.Levels[meta.FeatureTransaction] != 1 {
		t.Fatalf("after a restart: %+v, epoch was %d", f, epoch)
	}
}

// The cluster enables only the features that all founders support, and rejects a broker that lacks an enabled feature.
func TestFeaturesOfMixedBrokers(t *testing.T) { testbed.Simulate(t, testFeaturesOfMixedBrokers) }

func testFeaturesOfMixedBrokers(t *testing.T) {
	less := newest()
	less[meta.FeatureTransaction] = meta.FeatureRange{}
	a := featureNode(t, 1, t.TempDir(), 2, newest())
	_, join := a.Addresses()
	b := featureNode(t, 2, t.TempDir(), 2, less, join)
	waitReady(t, a, b)
	for _, n := range []*Node{a, b} {
		if n.Image().Feature(meta.FeatureTransaction) != 0 || n.Image().Feature(meta.FeatureGroup) != 1 {
			t.Fatalf("%+v", n.Image().Features)
		}
	}
	testkit.Until(t, "both registered with their features", func() bool {
		img := a.Image()
		return len(img.Brokers[1].Features) > 0 && len(img.Brokers[2].Features) > 0
	})
	err := a.Admin.UpdateFeatures(ctxFor(t), []meta.FeatureUpdate{{Name: meta.FeatureTransaction, Level: 2, Type: meta.Upgrade}}, false)
	if !errors.Is(err, meta.ErrInvalidUpdate) || !strings.Contains(err.Error(), "Broker 2") {
		t.Fatal(err)
	}
	// A broker with the newest level is admitted. An older one is rejected with the reason.
	c := featureNode(t, 3, t.TempDir(), 0, newest(), join)
	testkit.Until(t, "broker 3 ready", func() bool { return c.Ready() == nil })
	d := featureNode(t, 4, t.TempDir(), 0, map[string]meta.FeatureRange{meta.FeatureTransaction: {Max: 2}}, join)
	testkit.Until(t, "broker 4 refused", func() bool {
		err := d.Ready()
		return err != nil && strings.Contains(err.Error(), "does not support finalized version 1 of group.version")
	})
	if a.Image().Brokers[4] != nil {
		t.Fatal("it was let in")
	}
}

// A client may use a new level at any broker as soon as it has the answer.
func TestAllBrokersKnowANewLevel(t *testing.T) { testbed.Simulate(t, testAllBrokersKnowANewLevel) }

func testAllBrokersKnowANewLevel(t *testing.T) {
	a := featureNode(t, 1, t.TempDir(), 3, newest())
	_, join := a.Addresses()
	nodes := []*Node{a, featureNode(t, 2, t.TempDir(), 3, newest(), join), featureNode(t, 3, t.TempDir(), 3, newest(), join)}
	waitReady(t, nodes...)
	for i := range 12 {
		n := nodes[i%3]
		testkit.Until(t, "the broker hears the others", func() bool { return len(n.peers.Liveness().Peers()) == 2 })
		update := []meta.FeatureUpdate{
			{Name: meta.FeatureTransaction, Level: 1, Type: meta.SafeDowngrade}, {Name: meta.FeatureTransaction, Level: 2, Type: meta.Upgrade},
		}[i%2]
		began := time.Now()
		if err := n.Admin.UpdateFeatures(ctxFor(t), []meta.FeatureUpdate{update}, false); err != nil {
			t.Fatal(err)
		}
		if time.Since(began) > time.Second {
			continue // the machine is busy, and a broker that does not answer is not waited for
		}
		for _, other := range nodes {
			if level := other.Image().Feature(update.Name); level != update.Level && n.Alive(other.self) {
				t.Fatalf("broker %d has level %d after broker %d has answered for level %d", other.self, level, n.self, update.Level)
			}
		}
	}
}

// A cluster that predates feature levels gets them once its last older broker is upgraded or down. Until then, a broker
// of this version does not serve clients.
func TestFeaturesWaitForTheLastRunningBroker(t *testing.T) {
	testbed.Simulate(t, testFeaturesWaitForTheLastRunningBroker)
}

func testFeaturesWaitForTheLastRunningBroker(t *testing.T) {
	a := featureNode(t, 1, t.TempDir(), 3, newest())
	_, join := a.Addresses()
	b := featureNode(t, 2, t.TempDir(), 3, newest(), join)
	old := featureNode(t, 3, t.TempDir(), 3, nil, join)
	testkit.Until(t, "all have registered", func() bool { return len(a.Image().Brokers) == 3 })
	time.Sleep(10 * time.Second) // simulated
	if err := a.Serves(); !strings.Contains(fmt.Sprint(err), "has no feature levels yet") {
		t.Fatalf("beside a broker without features, Serves returned %v, want that the levels are missing", err)
	}

	old.Kill()
	waitReady(t, a, b)
	img := b.Image()
	if img.Feature(meta.FeatureBalsa) != meta.OldestLevel || img.Feature(meta.FeatureTransaction) != 2 {
		t.Errorf("with a broker down, the levels are %v, want those of the oldest release", img.Features.Levels)
	}
}

func TestStartRaisesTheLevelWhileAnOlderBrokerIsDown(t *testing.T) {
	testbed.Simulate(t, testStartRaisesTheLevelWhileAnOlderBrokerIsDown)
}

func testStartRaisesTheLevelWhileAnOlderBrokerIsDown(t *testing.T) {
	older := map[string]meta.FeatureRange{meta.FeatureBalsa: {Max: meta.TrustLevel - 1}}
	dirs := []string{t.TempDir(), t.TempDir(), t.TempDir()}
	nodes := []*Node{featureNode(t, 1, dirs[0], 3, older)}
	_, join := nodes[0].Addresses()
	nodes = append(nodes, featureNode(t, 2, dirs[1], 3, older, join), featureNode(t, 3, dirs[2], 3, older, join))
	waitReady(t, nodes...)

	// The policy would limit the stream at the next level.
	q := &meta.Queue{VHost: "/", Name: "events", Durable: true, Stream: true}
	spec := admin.TopicSpec{Name: q.Name, Partitions: 1, ReplicationFactor: 3, Configs: q.TopicConfigs()}
	key, value := q.Config()
	spec.Configs[key] = value
	stream := createTopic(t, nodes[0], spec)
	testkit.Must(t, nodes[0].Metadata.Change(ctxFor(t), meta.SetPolicy{
		Name:   meta.QueueName{VHost: "/", Name: "cap"},
		Policy: meta.QueuePolicy{Pattern: ".*", ApplyTo: "all", Definition: `{"max-length-bytes":1000}`},
	})[0])

	// While broker 3 runs the older version, the upgraded brokers wait.
	_, join = nodes[2].Addresses()
	for i := range 2 {
		testkit.Must(t, nodes[i].Close(ctxFor(t)))
		nodes[i] = featureNode(t, int32(i+1), dirs[i], 3, newest(), join)
	}
	testkit.UntilOK(t, "broker 1 names the older broker", func() error {
		if err := nodes[0].Serves(); !strings.Contains(fmt.Sprint(err), "broker 3 last registered with a version") {
			return errors.Join(errors.New("it does not"), err)
		}
		return nil
	})

	nodes[2].Kill()
	waitReady(t, nodes[:2]...)
	for _, n := range nodes[:2] {
		level, retention := n.Image().Feature(meta.FeatureBalsa), n.Metadata.TopicConfig(stream).RetentionBytes
		if level != meta.OldestLevel || retention != -1 {
			t.Errorf("broker %d serves at level %d, and keeps %d bytes of the stream; want level %d and all bytes",
				n.self, level, retention, meta.OldestLevel)
		}
	}
	testkit.Until(t, "broker 3 is fenced", func() bool { return nodes[0].Image().Brokers[3].Fenced })
	_, join = nodes[0].Addresses()
	waitReady(t, featureNode(t, 3, dirs[2], 3, newest(), join))
}

func TestUpgradeIsRefusedWhileAQueueWouldSkipItsPolicy(t *testing.T) {
	n := featureNode(t, 1, t.TempDir(), 1, map[string]meta.FeatureRange{meta.FeatureBalsa: {Max: meta.KeptLevel - 1}})
	waitReady(t, n)
	testkit.Until(t, "the level", func() bool { return n.Image().Feature(meta.FeatureBalsa) == meta.KeptLevel-1 })
	q := &meta.Queue{VHost: "/", Name: "jobs", Durable: true}
	spec := admin.TopicSpec{Name: q.Name, Partitions: 1, ReplicationFactor: 1, Configs: q.TopicConfigs()}
	key, value := q.Config()
	spec.Configs[key] = value
	_, errs := n.Admin.CreateTopics(ctxFor(t), []admin.TopicSpec{spec}, false)
	testkit.Must(t, errs[0])

	upgrade := []meta.FeatureUpdate{{Name: meta.FeatureBalsa, Level: meta.KeptLevel, Type: meta.Upgrade}}
	for applyTo, want := range map[string]bool{"queues": true, "quorum_queues": false} {
		policy := meta.QueuePolicy{ApplyTo: applyTo, Definition: `{"delivery-limit":5,"dead-letter-exchange":"x"}`}
		set := meta.SetPolicy{Name: meta.QueueName{VHost: "/", Name: "dead"}, Policy: policy}
		testkit.Must(t, n.Lease.ChangeEverywhere(ctxFor(t), set))
		err := n.Admin.UpdateFeatures(ctxFor(t), upgrade, true)
		const skips = `classic queue "jobs" in vhost "/" would skip policy "dead"`
		if got := err != nil && strings.Contains(err.Error(), skips); got != want {
			t.Errorf("with a policy for %s, the upgrade returned %v; want it to name the policy: %t",
				applyTo, err, want)
		}
	}
}
