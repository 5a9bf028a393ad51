package cluster

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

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

// A cluster with a broker that is older than features writes nothing that this one could not read. Once all know
// features, they are finalized.
func TestFeaturesWaitForTheLastBroker(t *testing.T) {
	testbed.Simulate(t, testFeaturesWaitForTheLastBroker)
}

func testFeaturesWaitForTheLastBroker(t *testing.T) {
	dir := t.TempDir()
	a := featureNode(t, 1, t.TempDir(), 2, newest())
	_, join := a.Addresses()
	old := featureNode(t, 2, dir, 2, nil, join)
	waitReady(t, a, old)
	if f := a.Image().Features; f.Epoch != 0 {
		t.Fatalf("%+v", f)
	}
	if errs := a.Admin.AlterClientQuotas(ctxFor(t), []meta.SetClientQuotas{{
		Entity: meta.QuotaEntity{User: meta.QuotaName{Kind: meta.DefaultName}}, Set: map[string]*float64{meta.QuotaProducerRate: new(1.0)},
	}}, false); !errors.Is(errs[0], meta.ErrUnsupported) {
		t.Fatal(errs)
	}
	if err := a.Admin.AlterConfigs(ctxFor(t), ResourceGroup, "g", map[string]*string{"consumer.session.timeout.ms": new("50000")}, false); !errors.Is(err, meta.ErrUnsupported) {
		t.Fatal(err)
	}
	if err := a.Admin.UpdateFeatures(ctxFor(t), nil, false); !errors.Is(err, meta.ErrFeatureUpdate) {
		t.Fatal(err)
	}
	if len(a.Image().Brokers[1].Features) != 0 {
		t.Fatal("a registration that an older broker cannot read")
	}
	if err := old.Close(ctxFor(t)); err != nil {
		t.Fatal(err)
	}
	b := featureNode(t, 2, dir, 2, newest(), join)
	testkit.Until(t, "features finalized", func() bool { return b.Image().Feature(meta.FeatureTransaction) == 2 })
	testkit.Until(t, "broker 2 ready", func() bool { return b.Ready() == nil })
	testkit.Until(t, "registered with their features", func() bool {
		img := b.Image()
		return len(img.Brokers[1].Features) == 4 && len(img.Brokers[2].Features) == 4
	})
	if err := b.Admin.AlterConfigs(ctxFor(t), ResourceGroup, "g", map[string]*string{"consumer.session.timeout.ms": new("50000")}, false); err != nil {
		t.Fatal(err)
	}
	if b.Image().GroupConfig("g")["consumer.session.timeout.ms"] != "50000" {
		t.Fatal(b.Image().GroupConfig("g"))
	}
}

// Brokers before balsa.version 4 take some values for wrong and go by the default. As leaders they would delete what the topic is to keep.
func TestSettingsThatOlderBrokersMisread(t *testing.T) {
	testbed.Simulate(t, testSettingsThatOlderBrokersMisread)
}

func testSettingsThatOlderBrokersMisread(t *testing.T) {
	invalid := &meta.Error{Code: kerr.InvalidConfig.Code}
	for level, want := range map[int16]error{3: invalid, 4: nil} {
		n := featureNode(t, 1, t.TempDir(), 1, map[string]meta.FeatureRange{meta.FeatureBalsa: {Max: level}})
		waitReady(t, n)
		if _, errs := n.Admin.CreateTopics(ctxFor(t), []TopicSpec{{Name: "plain", Partitions: 1, ReplicationFactor: 1}}, false); errs[0] != nil {
			t.Fatal(errs)
		}
		for name, value := range map[string]string{"cleanup.policy": " ", "retention.bytes": "-2"} {
			spec := TopicSpec{Name: name, Partitions: 1, ReplicationFactor: 1, Configs: map[string]string{name: value}}
			if _, errs := n.Admin.CreateTopics(ctxFor(t), []TopicSpec{spec}, false); !errors.Is(errs[0], want) {
				t.Errorf("level %d, a topic with %s=%q: %v", level, name, value, errs[0])
			}
			if err := n.Admin.AlterConfigs(ctxFor(t), ResourceTopic, "plain", map[string]*string{name: &value}, false); !errors.Is(err, want) {
				t.Errorf("level %d, %s=%q: %v", level, name, value, err)
			}
		}
		if err := n.Admin.AlterConfigs(ctxFor(t), ResourceTopic, "plain", map[string]*string{"cleanup.policy": new("compact"), "retention.bytes": new("-1")}, false); err != nil {
			t.Errorf("level %d: %v", level, err)
		}
	}
}

func TestUpgradeDoesNotChangeTheRetentionOfStreams(t *testing.T) {
	testbed.Simulate(t, testUpgradeDoesNotChangeTheRetentionOfStreams)
}

func testUpgradeDoesNotChangeTheRetentionOfStreams(t *testing.T) {
	dir := t.TempDir()
	n := featureNode(t, 1, dir, 1, map[string]meta.FeatureRange{meta.FeatureBalsa: {Max: meta.TrustLevel - 1}})
	waitReady(t, n)
	change := func(cmd meta.Command) {
		t.Helper()
		if err := n.Lease.ChangeEverywhere(ctxFor(t), cmd); err != nil {
			t.Fatal(err)
		}
	}
	for name, limit := range map[string]int64{"a": 2000, "b": 2000, "c": 2000, "d": 2000, "already-small": 10} {
		q := &meta.Queue{VHost: "/", Name: name, Durable: true, Stream: true, Arguments: map[string]any{"x-max-length-bytes": limit}}
		spec := TopicSpec{Name: name, Partitions: 1, ReplicationFactor: 1, Configs: q.TopicConfigs()}
		key, value := q.Config()
		spec.Configs[key] = value
		if _, errs := n.Admin.CreateTopics(ctxFor(t), []TopicSpec{spec}, false); errs[0] != nil {
			t.Fatal(errs[0])
		}
	}
	policy := meta.SetPolicy{
		Name:   meta.QueueName{VHost: "/", Name: "cap"},
		Policy: meta.QueuePolicy{Pattern: ".*", ApplyTo: "all", Definition: `{"max-length-bytes":1000}`},
	}
	change(policy)
	if err := n.Close(ctxFor(t)); err != nil {
		t.Fatal(err)
	}
	n = featureNode(t, 1, dir, 1, map[string]meta.FeatureRange{meta.FeatureBalsa: {Max: meta.TrustLevel}})
	waitReady(t, n)
	testkit.Until(t, "registered with the new level", func() bool { return n.Image().Brokers[1].Features[meta.FeatureBalsa].Max == meta.TrustLevel })

	upgrade := []meta.FeatureUpdate{{Name: meta.FeatureBalsa, Level: meta.TrustLevel, Type: meta.Upgrade}}
	for _, validateOnly := range []bool{true, false} {
		err := n.Admin.UpdateFeatures(ctxFor(t), upgrade, validateOnly)
		if !errors.Is(err, meta.ErrFeatureUpdate) || !strings.Contains(err.Error(), `policy "cap" in vhost "/" (streams "a", "b", "c" and 1 more)`) {
			t.Fatalf("validate only %v: %v", validateOnly, err)
		}
	}
	if level := n.Image().Feature(meta.FeatureBalsa); level != meta.TrustLevel-1 {
		t.Fatalf("the level is %d", level)
	}
	narrowed := policy
	narrowed.Policy.Pattern = "small"
	for _, p := range []meta.SetPolicy{narrowed, policy} { // once the level is reached, the policy is no obstacle
		change(p)
		if err := n.Admin.UpdateFeatures(ctxFor(t), upgrade, false); err != nil {
			t.Fatal(err)
		}
	}
}

func TestUpgradeIsRefusedWhileAQueueWouldSkipItsPolicy(t *testing.T) {
	n := featureNode(t, 1, t.TempDir(), 1, map[string]meta.FeatureRange{meta.FeatureBalsa: {Max: meta.KeptLevel - 1}})
	waitReady(t, n)
	testkit.Until(t, "the level", func() bool { return n.Image().Feature(meta.FeatureBalsa) == meta.KeptLevel-1 })
	q := &meta.Queue{VHost: "/", Name: "jobs", Durable: true}
	spec := TopicSpec{Name: q.Name, Partitions: 1, ReplicationFactor: 1, Configs: q.TopicConfigs()}
	key, value := q.Config()
	spec.Configs[key] = value
	_, errs := n.Admin.CreateTopics(ctxFor(t), []TopicSpec{spec}, false)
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
