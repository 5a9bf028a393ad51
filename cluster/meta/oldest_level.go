package meta

// A cluster of the oldest supported release can be at any feature level, but this version serves clients only from
// OldestLevel on. A starting broker therefore migrates the metadata. The migration uses only commands that the oldest
// release applies in the same way, so that its brokers keep running and a downgrade remains possible.

import (
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
)

// OldestLevel is the lowest balsa.version at which this version serves clients. It is the highest level of 496b4d79,
// the oldest release whose brokers can share a cluster with this version.
const OldestLevel = 18

const (
	// keepStreamsPrefix begins the name of a policy that keeps another policy from applying to streams.
	keepStreamsPrefix = "keep-streams-"
	// noEffect is a definition that streams accept and ignore. A policy cannot have an empty one.
	noEffect = `{"stream-filter-size-bytes":16}`
)

var errNoFeatures = errors.New("the cluster has no feature levels yet: they are set once every broker runs " +
	"496b4d79 or a later version, or is down")

// NextMigrationStep returns the next command that leads to a balsa.version, or nil if the image has reached that level.
// Each step is safe by itself, so any number of brokers may propose steps at once, and may crash between them. An error
// says what the migration waits for. The function running reports whether a broker's process is known to run.
func (i *Image) NextMigrationStep(level int16, running func(id int32) bool) (Command, error) {
	if i.Features.Epoch == 0 {
		return nil, errNoFeatures
	}
	if i.Feature(FeatureBalsa) >= level {
		return nil, nil
	}

	// An older broker that still runs would stop at the first command that it cannot decode.
	var older []*Broker
	for _, id := range slices.Sorted(maps.Keys(i.Brokers)) {
		b := i.Brokers[id]
		if b.Features[FeatureBalsa].Max >= level {
			continue
		}
		if !b.Fenced || running(id) {
			return nil, fmt.Errorf("broker %d last registered with a version older than 496b4d79, and may still run: "+
				"upgrade every broker to 496b4d79 first, or stop all brokers before you start this version", id)
		}
		older = append(older, b)
	}

	// UpdateFeatures needs the support of every registration, including those of brokers that are down.
	if len(older) > 0 {
		return i.registerAtLevel(*older[0], level), nil
	}

	if cmd, err := i.keepStreams(level); cmd != nil || err != nil {
		return cmd, err
	}
	return UpdateFeatures{Updates: []FeatureUpdate{{Name: FeatureBalsa, Level: level, Type: Upgrade}}}, nil
}

// registerAtLevel returns a registration that says that a broker which is down supports a balsa.version. That is true
// of any process that can register in its place once the level is raised. The controller fences the broker again.
func (i *Image) registerAtLevel(b Broker, level int16) Command {
	// A broker that has been down since before the levels were finalized lists no features.
	features := map[string]FeatureRange{}
	for name, finalized := range i.Features.Levels {
		features[name] = FeatureRange{Min: finalized, Max: finalized}
	}
	maps.Copy(features, b.Features)
	features[FeatureBalsa] = FeatureRange{Max: level}

	b.Features = features
	return RegisterBroker{Broker: b}
}

// keepStreams returns a command that protects a stream whose settings would change at a balsa.version, or nil if there
// is no such stream. From TrustLevel on, policies also apply to streams, so a policy that was written for queues could
// delete a stream's messages. The command adds a policy without effect that takes precedence for streams. The original
// policy stays as it is, so a tool that sets it again cannot undo the protection.
func (i *Image) keepStreams(level int16) (Command, error) {
	raised := *i
	raised.Features.Levels = map[string]int16{FeatureBalsa: level}
	for t := range i.Queues() {
		if maps.Equal(i.EffectiveConfigs(t), raised.EffectiveConfigs(t)) {
			continue
		}

		name, _ := raised.PolicyOf(t)
		policy := i.Policies.Get(QueueName{VHost: t.Queue.VHost, Name: name})
		guard := QueueName{VHost: t.Queue.VHost, Name: keepStreamsPrefix + name}
		hasRoom := len(guard.Name) <= MaxQueueName && len(i.Policies.byName) < MaxPolicies
		if policy == nil || policy.Priority == math.MaxInt32 || !hasRoom || i.Policies.Get(guard) != nil {
			return nil, fmt.Errorf("from balsa.version %d on, policy %q in vhost %q could delete messages of stream "+
				"%q, and the policy %q that would prevent this cannot be added: run 496b4d79, and narrow or delete "+
				"the policy", TrustLevel, name, guard.VHost, t.Queue.Name, guard.Name)
		}
		return SetPolicy{Name: guard, Policy: QueuePolicy{
			Pattern: policy.Pattern, ApplyTo: "streams", Priority: policy.Priority + 1, Definition: noEffect,
		}}, nil
	}
	return nil, nil
}
