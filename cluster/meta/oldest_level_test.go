package meta

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"testing"
)

func noneRuns(int32) bool { return false }

// migrated applies the steps of the migration until it ends or waits.
func migrated(t *testing.T, img *Image, running func(int32) bool) (*Image, error) {
	t.Helper()
	for range 100 {
		step, err := img.NextMigrationStep(OldestLevel, running)
		if step == nil {
			return reread(t, img), err
		}
		img = applied(t, img, step)
	}
	t.Fatal("the migration has not ended after 100 steps")
	return nil, nil
}

// upgradedAt returns a cluster at a level, whose three brokers have registered with this version.
func upgradedAt(t *testing.T, level int16) *Image {
	img := atLevel(t, level)
	for id := range int32(3) {
		img = applied(t, img, registration(id, BalsaLevel))
	}
	return img
}

func registration(id int32, newest int16) RegisterBroker {
	return RegisterBroker{Broker: Broker{ID: id, Incarnation: 1, Features: map[string]FeatureRange{
		FeatureMetadata: {MetadataLevel, MetadataLevel}, FeatureBalsa: {0, newest},
	}}}
}

func streamTopic(id byte, name string) CreateTopic {
	configs := map[string]string{StreamConfig: `{"durable":true}`}
	return CreateTopic{ID: TopicID{id}, Name: name, Partitions: [][]int32{{0}}, Configs: configs}
}

func TestMigrationRaisesOnlyLowerLevels(t *testing.T) {
	for level := range int16(BalsaLevel + 1) {
		img, err := migrated(t, upgradedAt(t, level), noneRuns)
		if got, want := img.Feature(FeatureBalsa), max(level, OldestLevel); err != nil || got != want {
			t.Errorf("the migration from level %d ended at %d with %v, want %d", level, got, err, want)
		}
	}
}

func TestMigrationPassesAnOlderBrokerOnlyIfItIsDown(t *testing.T) {
	// The first registrations of atLevel list no features.
	unlisted := applied(t, applied(t, atLevel(t, 3), registration(0, BalsaLevel)), registration(1, OldestLevel))
	for name, img := range map[string]*Image{
		"without features": unlisted, "with level 17": applied(t, unlisted, registration(2, OldestLevel-1)),
	} {
		waits := func(state string, running func(int32) bool) {
			step, err := img.NextMigrationStep(OldestLevel, running)
			if step != nil || !strings.Contains(fmt.Sprint(err), "broker 2 last registered with a version older") {
				t.Errorf("a broker %s that %s gave the step %v and %v, want a refusal", name, state, step, err)
			}
		}
		waits("is not fenced", noneRuns)
		img = applied(t, img, FenceBroker{ID: 2, Incarnation: 1})
		waits("runs", func(id int32) bool { return id == 2 })

		img, err := migrated(t, img, noneRuns)
		if got := img.Feature(FeatureBalsa); err != nil || got != OldestLevel {
			t.Fatalf("with a broker %s down, the level is %d and the error %v, want %d", name, got, err, OldestLevel)
		}

		// The broker may return with the oldest supported release, so the next level still waits for it.
		raise := UpdateFeatures{Updates: []FeatureUpdate{{FeatureBalsa, OldestLevel + 1, Upgrade}}}
		for _, c := range []Command{registration(2, OldestLevel-1), raise} {
			if _, _, err := Apply(applied(t, img, registration(1, BalsaLevel)), img.Version+2, c); err == nil {
				t.Errorf("after the migration, %+v was accepted, want a refusal", c)
			}
		}
		applied(t, img, registration(2, OldestLevel))
	}
}

func TestMigrationKeepsTheSettingsOfStreamsAndThePoliciesOfQueues(t *testing.T) {
	before := upgradedAt(t, TrustLevel-1)
	for i, name := range []string{"events", "audit", "small"} {
		before = applied(t, before, streamTopic(byte(i+1), name))
	}
	before = applied(t, before, queueTopic(9, "jobs", `{}`))
	for name, p := range map[string]QueuePolicy{
		"cap":      {Pattern: ".*", ApplyTo: "all", Definition: `{"max-length-bytes":1000}`},
		"smaller":  {Pattern: "^small$", ApplyTo: "queues", Priority: 7, Definition: `{"max-length-bytes":10}`},
		"harmless": {Pattern: "^audit$", ApplyTo: "queues", Priority: 1, Definition: `{"message-ttl":10}`},
	} {
		before = applied(t, before, SetPolicy{Name: QueueName{"/", name}, Policy: p})
	}

	after, err := migrated(t, before, noneRuns)
	if err != nil {
		t.Fatal(err)
	}
	var names []string
	for _, name := range after.Policies.Names() {
		names = append(names, name.Name)
		if err := after.Policies.Get(name).Check(); err != nil {
			t.Errorf("the policy %s could not be imported again: %v", name.Name, err)
		}
	}
	want := []string{"cap", "harmless", "keep-streams-cap", "keep-streams-smaller", "smaller"}
	if !slices.Equal(names, want) {
		t.Errorf("the migration left the policies %v, want %v", names, want)
	}

	// At the next level, "audit" skips its policy, and must still not get "cap".
	newest := applied(t, after, UpdateFeatures{Updates: []FeatureUpdate{{FeatureBalsa, BalsaLevel, Upgrade}}})
	for _, img := range []*Image{after, newest} {
		level := img.Feature(FeatureBalsa)
		for topic := range before.Queues() {
			got, want := img.EffectiveConfigs(img.Topic(topic.Name)), before.EffectiveConfigs(topic)
			if !maps.Equal(got, want) {
				t.Errorf("at level %d, %s has the settings %v, want %v", level, topic.Name, got, want)
			}
		}
		if policy, _ := img.PolicyOf(img.Topic("jobs")); policy != "cap" {
			t.Errorf("at level %d, the queue has the policy %q, want cap", level, policy)
		}
	}
}

func TestMigrationWaitsIfItCannotProtectAStream(t *testing.T) {
	img := applied(t, upgradedAt(t, TrustLevel-1), streamTopic(1, "events"))
	img = applied(t, img, SetPolicy{Name: QueueName{"/", "cap"}, Policy: QueuePolicy{
		Pattern: ".*", ApplyTo: "all", Priority: math.MaxInt32, Definition: `{"max-length-bytes":1000}`,
	}})
	img, err := migrated(t, img, noneRuns)
	level := img.Feature(FeatureBalsa)
	if level != TrustLevel-1 || !strings.Contains(fmt.Sprint(err), `policy "cap" in vhost "/" could delete`) {
		t.Errorf("the migration ended at level %d with %v, want the old level and the policy's name", level, err)
	}
}
