package operations

import (
	"strings"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/cluster/api"
)

// Stuck consumers are listed before the finding that the brokers are healthy, and do not make a restart unsafe.
func TestDiagnosisOfStuckConsumers(t *testing.T) {
	stuck := func(name string, state *GroupState) StuckGroup {
		g := StuckGroup{Group: name, Members: 1, Partitions: []api.StuckPartition{
			{Topic: "earlier", Lag: 900, Seconds: 600}, {Topic: "orders", Partition: 2, Committed: 7, Lag: 40, Seconds: 70},
		}}
		g.keepAssigned(state)
		return g
	}
	member := GroupMember{Client: "shop\n1", Host: "/192.0.2.7", Partitions: map[string][]int32{"orders": {2}}}
	r := Status{
		Controller: 1, Brokers: []Broker{{ID: 1, Up: true, Voter: true}},
		Stuck:       []StuckGroup{stuck("a; b", &GroupState{State: "Stable", Members: []GroupMember{member}}), stuck("gone", &GroupState{State: "Empty"})},
		StuckQueues: []api.StuckQueue{{VHost: "shop", Queue: "jobs", Held: 1, Seconds: 70}},
	}
	r.Diagnose(time.Now(), "balsa", func(command string) string { return "balsa " + command })
	var got []string
	for _, f := range r.Diagnosis {
		got = append(append(got, f.Says), f.Next...)
	}
	want := `Group "a; b" is stuck: its offset in orders:2 has been 7 for 1m10s, with a lag of 40. The client "shop\n1" at 192.0.2.7 has this partition.
find the member that makes no progress, and restart it: balsa group describe 'a; b'
see the record at that offset: balsa consume orders --partition 2 --offset 7 --count 1
Group gone has lost its members: its offset in earlier:0 has been 0 for 10m0s, with a lag of 900.
start its consumers
see how far it is behind: balsa group describe gone
Queue jobs is stuck: its consumers hold 1 message and have acknowledged none for 1m10s.
see which consumer holds them, and restart it: balsa queue describe jobs --vhost shop
The brokers are well: 1 broker is up, every replica is in sync.`
	if text := strings.Join(got, "\n"); text != want || !r.Healthy {
		t.Errorf("healthy %v:\n%s", r.Healthy, text)
	}
}
