//go:build linux

package simulation

import (
	"context"
	"flag"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/internal/testkit"
)

var groupRuns = flag.Int("groups", 1,
	"how often the fault tests of share groups and RocketMQ run, with consecutive seeds from $BALSA_SEED on")

// newLoadFunc is Cluster.NewShareLoad or Cluster.NewRocketMQLoad.
type newLoadFunc func(*Cluster, context.Context) (*GroupLoad, error)

func TestShareGroupUnderFaults(t *testing.T) { groupsUnderFaults(t, (*Cluster).NewShareLoad) }

func TestRocketMQUnderFaults(t *testing.T) { groupsUnderFaults(t, (*Cluster).NewRocketMQLoad) }

func TestShareGroupViolationsAreFound(t *testing.T) {
	violationsAreFound(t, (*Cluster).NewShareLoad, func(l *GroupLoad) error {
		time.Sleep(time.Minute) // Offsets can be altered only after the members have expired.
		conn := l.toCoordinator(workers)
		defer conn.close()
		_, err := askKafka[kmsg.Response](conn, &kmsg.AlterShareGroupOffsetsRequest{
			GroupID: workers, Topics: []kmsg.AlterShareGroupOffsetsRequestTopic{{
				Topic: l.topic.Name, Partitions: []kmsg.AlterShareGroupOffsetsRequestTopicPartition{{StartOffset: 0}},
			}},
		})
		return err
	})
}

func TestRocketMQViolationsAreFound(t *testing.T) {
	violationsAreFound(t, (*Cluster).NewRocketMQLoad, func(l *GroupLoad) error {
		client := l.rocketMQClient(l.topic.Name, 0)
		defer client.close()
		return client.commit(workers, 0)
	})
}

func withGroupLoad(t *testing.T, seed uint64, newLoad newLoadFunc, f func(*testing.T, *GroupLoad)) {
	o := Options{
		Seed: seed, Brokers: 3, Dir: tempDir(t), Policy: "fsync", SyncTime: 8 * time.Millisecond, Timing: Slower(2),
	}
	if seed%3 == 0 { // Many requests wake their partition.
		o.Sleep = 100 * time.Millisecond
	}
	bubble(t, func(t *testing.T) {
		l, err := newLoad(startCluster(t, o), t.Context())
		testkit.Must(t, err)
		f(t, l)
	})
}

// groupSchedule returns a fixed set of faults for three brokers. The seed selects their order and their victims.
func groupSchedule(seed uint64) (schedule []Fault) {
	kinds := []Kind{Kill, Power, PowerAll, Isolate, CutLink}
	if !testing.Short() {
		kinds = append(kinds, Kill, Power, KillAll, Isolate, CutOneWay, Stop, Pause, Reset)
	}
	rng := rand.New(rand.NewPCG(seed, 8))
	for i, k := range rng.Perm(len(kinds)) {
		a := rng.IntN(3)
		schedule = append(schedule, Fault{
			At: time.Duration(1+i) * 15 * time.Second, For: 8 * time.Second, Kind: kinds[k],
			A: a, B: (a + 1) % 3, Seed: rng.Uint64(),
		})
	}
	return schedule
}

func groupsUnderFaults(t *testing.T, newLoad newLoadFunc) {
	forSeeds(t, *groupRuns, func(t *testing.T, seed uint64) {
		withGroupLoad(t, seed, newLoad, func(t *testing.T, l *GroupLoad) {
			nemesis := l.c.StartNemesis(l.c.newLoad(l.topic, 0), groupSchedule(seed))
			l.RunDuring(nemesis.Wait)
			confirmed, settled, retried := l.history.counts()
			t.Logf("%d messages confirmed, %d settled, %d retried, faults: %v",
				confirmed, settled, retried, nemesis.Counts())
			if confirmed < 100 || settled < 100 || retried == 0 {
				t.Error("the clients have done too little during the faults")
			}
			if bad := append(l.Verify(recoveryLimit), nemesis.Errors()...); len(bad) > 0 {
				t.Errorf("%s\nfaults:\n%s", strings.Join(bad, "\n"), strings.Join(nemesis.Log(), "\n"))
			}
		})
	})
}

// violationsAreFound tests the checks of a load. Without the clients' knowledge, rewind moves the workers back to the
// start of partition 0, and the first record of partition 1 is deleted.
func violationsAreFound(t *testing.T, newLoad newLoadFunc, rewind func(*GroupLoad) error) {
	withGroupLoad(t, 1, newLoad, func(t *testing.T, l *GroupLoad) {
		l.RunDuring(func() { time.Sleep(15 * time.Second) })
		testkit.Must(t, rewind(l))
		conn := l.toLeader(1)
		defer conn.close()
		_, err := askKafka[kmsg.Response](conn, &kmsg.DeleteRecordsRequest{
			Version: 2, TimeoutMillis: 5000, Topics: []kmsg.DeleteRecordsRequestTopic{{
				Topic: l.topic.Name, Partitions: []kmsg.DeleteRecordsRequestTopicPartition{{Partition: 1, Offset: 1}},
			}},
		})
		testkit.Must(t, err)
		bad := l.Verify(30 * time.Second)
		for _, want := range []string{"lost: the auditors lack 1 ", "undone: the workers"} {
			if !slices.ContainsFunc(bad, func(v string) bool { return strings.HasPrefix(v, want) }) {
				t.Errorf("no violation starts with %q: %q", want, bad)
			}
		}
	})
}
