//go:build linux

package simulation

import (
	"context"
	"flag"
	"math/rand/v2"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/retry"
	"github.com/balsa-broker/balsa/internal/testkit"
)

var registryRuns = flag.Int("registries", 1,
	"how often TestRegistryUnderFaults runs, with consecutive seeds from $BALSA_SEED on")

// registryLeader returns the registry's topic, and the index of its leader in c.Brokers.
func registryLeader(t *testing.T, c *Cluster) (topic *meta.Topic, at int) {
	testkit.Until(t, "the registry has a leader", func() bool {
		if topic = c.any().Image().Topic("_schemas"); topic == nil {
			return false
		}
		leader, ok := c.any().Leader(topic.ID, 0)
		at = int(leader.Node) - 1
		return ok
	})
	return topic, at
}

// Clients register and read at all brokers at once, beginning before the topic exists. Most faults hit its leader.
func TestRegistryUnderFaults(t *testing.T) {
	kinds := []Kind{Kill, Isolate, PowerAll}
	if !testing.Short() {
		kinds = append(kinds, Kill, Power, Isolate, CutLink, CutOneWay, Deafen, Pause, Stop, Reset, Transfer,
			SlowDisk, HungDisk, FullDisk, SlowLinks, BlockedInbound)
	}
	forSeeds(t, *registryRuns, func(t *testing.T, seed uint64) {
		o := Options{
			Seed: seed, Brokers: 3, Dir: tempDir(t), Policy: "fsync", SyncTime: 8 * time.Millisecond, Timing: Slower(2),
			Settings: map[string]string{"log.cleaner.max.compaction.lag.ms": "5000"},
		}
		if seed%2 == 0 {
			o.Sleep = 100 * time.Millisecond
		}
		bubble(t, func(t *testing.T) {
			c := startCluster(t, o)
			l := newSchemaLoad(t, c)
			ctx, stop := context.WithCancel(t.Context())
			var clients sync.WaitGroup
			for i := range 9 {
				clients.Go(func() {
					rng := rand.New(rand.NewPCG(seed, uint64(i)))
					const beat = 500 * time.Millisecond // The clients act at the same instants.
					for retry.Sleep(ctx, beat-c.Now()%beat) == nil {
						l.step(c.Brokers[i%3], rng)
					}
				})
			}
			log := injectIntoRegistry(t, c, kinds, rand.New(rand.NewPCG(seed, 100)))
			stop()
			clients.Wait()
			for _, b := range c.Brokers {
				l.verify(b)
			}
			t.Logf("%d acknowledged registrations; faults:\n%s", len(l.acknowledged), strings.Join(log, "\n"))
			if len(l.acknowledged) < 10*len(kinds) {
				t.Error("the clients have done too little during the faults")
			}
		})
	})
}

func injectIntoRegistry(t *testing.T, c *Cluster, kinds []Kind, rng *rand.Rand) (log []string) {
	for _, k := range rng.Perm(len(kinds)) {
		time.Sleep(6 * time.Second)
		topic, victim := registryLeader(t, c)
		if rng.IntN(4) == 0 {
			victim = rng.IntN(3)
		}
		// The fault begins while the clients' requests are being handled.
		at := time.Second - c.Now()%time.Second + time.Duration(rng.IntN(40))*time.Millisecond
		fault := Fault{At: at, For: 8 * time.Second, Kind: kinds[k], A: victim, B: (victim + 1) % 3, Seed: rng.Uint64()}
		nemesis := c.StartNemesis(c.newLoad(topic, 0), []Fault{fault})
		nemesis.Wait()
		log = append(log, nemesis.Log()...)
		for _, failure := range nemesis.Errors() {
			t.Error(failure)
		}
	}
	return log
}

// inRegistry runs a scene whose registry has one version, which every broker has read.
func inRegistry(t *testing.T, f func(s scene, l *schemaLoad, leader, second, third *Broker)) {
	inScene(t, 3, func(s scene) {
		l := newSchemaLoad(s.t, s.Cluster)
		for _, b := range s.Brokers {
			if r, ok := l.register(b, time.Minute, "s", 0); !ok || !l.read(b, r) {
				s.t.Fatal("the registry is unavailable")
			}
		}
		_, at := registryLeader(s.t, s.Cluster)
		f(s, l, s.Brokers[at], s.Brokers[(at+1)%3], s.Brokers[(at+2)%3])
		for _, b := range s.Brokers {
			l.verify(b)
		}
	})
}

func TestRuleG1AnAbandonedChangeKeepsItsID(t *testing.T) {
	inRegistry(t, func(s scene, l *schemaLoad, leader, second, third *Broker) {
		// The followers still answer heartbeats, so the leader can verify an end that lacks the abandoned change.
		defer slowDisks(300*time.Millisecond, second, third)()
		if _, ok := l.register(leader, 50*time.Millisecond, "abandoned", 1); ok {
			s.t.Fatal("the registration did not wait for the disks")
		}
		if r, ok := l.register(leader, time.Minute, "next", 2); !ok || r.ID != 3 {
			s.t.Errorf("the next registration: %+v, %v", r, ok)
		}
	})
}

func TestRuleG2ALeaderWithoutItsMajorityServesOnlyKnownIDs(t *testing.T) {
	inRegistry(t, func(s scene, l *schemaLoad, leader, second, third *Broker) {
		defer s.cut(leader, second, third)()
		l.call(leader, time.Minute, http.MethodGet, "/schemas/ids/2", nil, nil) // It cannot know that this is missing.
		r, ok := l.register(second, time.Minute, "s", 1)
		if !ok {
			s.t.Fatal("the majority accepts no registration")
		}
		if l.read(leader, r) {
			s.t.Error("the isolated broker has answered")
		}
		if !l.call(leader, 100*time.Millisecond, http.MethodGet, "/schemas/ids/1?subject=s", nil, nil) {
			s.t.Error("the isolated broker does not serve a known ID")
		}
		if !l.call(leader, time.Second, http.MethodGet, "/schemas/ids/1?subject=dead-letters-value", nil, nil) {
			s.t.Error("the isolated broker does not serve a known ID for another topic")
		}
	})
}

func TestAnIdleRegistryLetsItsPartitionSleep(t *testing.T) {
	inRegistry(t, func(s scene, l *schemaLoad, leader, second, _ *Broker) {
		time.Sleep(10 * time.Minute)
		topic, _ := registryLeader(s.t, s.Cluster)
		if !l.read(second, l.acknowledged[0]) || !nodeOf(leader).Asleep(topic.ID, 0) {
			s.t.Error("reading keeps the partition awake, or fails")
		}
	})
}
