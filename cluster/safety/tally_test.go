package safety

import (
	"fmt"
	"strings"
	"testing"

	"github.com/balsa-broker/balsa/cluster/controller"
	"github.com/balsa-broker/balsa/cluster/leaders"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/replica"
	"github.com/balsa-broker/balsa/cluster/testbed"
	"github.com/balsa-broker/balsa/partition"
)

// tallyFor returns the tally of broker 1 in a cluster that has one letter for each broker. The letter d marks a broker
// that is down, and f one whose disk is full.
func tallyFor(t *testing.T, letters string) *stopTally {
	img := &meta.Image{Brokers: map[int32]*meta.Broker{}}
	for i, letter := range letters {
		img.Brokers[int32(i+1)] = &meta.Broker{Fenced: letter == 'd'}
	}
	return newStopTally(img, testbed.Config(t, nil), 1, nil, func(id int32) bool { return letters[id-1] == 'f' })
}

func stoppable(v *verdict) string {
	var ids strings.Builder
	for _, b := range v.Brokers {
		if b.CanStop {
			fmt.Fprint(&ids, b.ID)
		}
	}
	return ids.String()
}

// positionsOf returns a partition with one letter for each replica. The voters have the log (v, f), are behind (b),
// have the old voters (o), are damaged (x), silent (s) or down (d). A learner replaces a lost disk (l) or is added (a).
func positionsOf(img *meta.Image, letters, minInSync string) *groupPositions {
	p := &meta.Partition{Reassign: &meta.Reassignment{}}
	var voters []partition.Replica
	for i, letter := range letters {
		r := meta.Replica{Node: int32(i + 1), ID: uint64(i + 1)}
		p.Replicas = append(p.Replicas, r)
		if letter == 'a' {
			p.Reassign.Adding = append(p.Reassign.Adding, r.ID)
		} else if letter != 'l' {
			voters = append(voters, replica.InRaft(r))
		}
	}
	g := &groupPositions{}
	g.reset(img, &meta.Topic{Name: "t", Configs: map[string]string{"min.insync.replicas": minInSync}}, p)
	for i, letter := range letters {
		r := &g.replicas[i]
		r.heard, r.intact = !strings.ContainsRune("sd", letter), !strings.ContainsRune("sdx", letter)
		switch letter {
		case 'v', 'f':
			r.end, r.voters = meta.LogEnd{Term: 3, Index: 9}, voters
		case 'b':
			r.end, r.voters = meta.LogEnd{Term: 2, Index: 20}, voters
		case 'o':
			r.end, r.voters = meta.LogEnd{Term: 3, Index: 8}, voters[1:]
		}
	}
	g.aim()
	return g
}

func TestRule25PartitionsThatNeedABroker(t *testing.T) {
	for _, c := range []struct {
		replicas, minInSync, canStop string
		tooFew, firstCaughtUp        bool
	}{
		{"vvv", "1", "123", false, true},
		{"vvb", "1", "3", false, true},
		{"bvv", "1", "1", false, false},
		{"lvv", "1", "1", false, false},
		{"vvo", "1", "3", false, false},
		{"vvf", "1", "3", false, true},
		{"vvs", "1", "3", false, true},
		{"vss", "1", "", false, false},
		{"vdd", "1", "", false, true},
		{"ldd", "1", "", false, false},
		{"lvx", "1", "", false, false},
		{"xxx", "1", "", false, true},
		{"avvv", "1", "1234", false, true},
		{"vaa", "1", "23", false, true},
		{"vvvvd", "1", "12345", false, true},
		{"vvvvd", "4", "5", false, true},
		{"vvv", "3", "123", true, true},
		{"vvb", "3", "3", true, true},
		{"vv", "1", "12", true, true},
		{"vs", "1", "", true, true},
		{"v", "1", "1", true, true},
		{"x", "1", "1", true, true},
	} {
		tally := tallyFor(t, c.replicas)
		tally.addPartition(positionsOf(tally.img, c.replicas, c.minInSync))
		v := tally.finish()
		tooFew := v.TooFewReplicas.Names() == `"t"`
		if stoppable(v) != c.canStop || tooFew != c.tooFew || (v.unproven == "") != c.firstCaughtUp {
			t.Errorf("%+v: got %+v", c, v)
		}
	}
}

// The letters are those of positionsOf.
func TestRule25ControllerNeedsItsVoters(t *testing.T) {
	for _, c := range []struct {
		members, canStop string
		firstCaughtUp    bool
	}{
		{"v", "1", true},
		{"lv", "12", true},
		{"vvv", "123", true},
		{"vvb", "3", true},
		{"lvv", "1", false},
		{"vll", "23", true},
		{"lvvd", "14", true},
		{"lvss", "", false},
	} {
		var members []controller.MemberStatus
		confirmed := map[int32]bool{}
		for i, letter := range c.members {
			m := controller.MemberStatus{Node: int32(i + 1), Voter: letter != 'l'}
			members, confirmed[m.Node] = append(members, m), letter == 'v' || letter == 'l'
		}
		tally := tallyFor(t, c.members)
		tally.addController(members, confirmed)
		if v := tally.finish(); stoppable(v) != c.canStop || (v.unproven == "") != c.firstCaughtUp {
			t.Errorf("%+v: got %+v", c, v)
		}
	}
}

// Of several brokers that fall behind, only the first leaves the service.
func TestLaggingBrokersDoNotAllFailTheProbe(t *testing.T) {
	for self, fails := range map[int32]bool{1: true, 2: false, 3: false} {
		tally := tallyFor(t, "vvv")
		tally.self = self
		for _, replicas := range []string{"bvv", "vbv", "vvb"} {
			tally.addPartition(positionsOf(tally.img, replicas, "1"))
		}
		probe := inSyncProbe{passed: true}
		probe.record(tally.finish(), true)
		if err := probe.result(); (err != nil) != fails {
			t.Errorf("broker %d: %v", self, err)
		}
	}
}

// A broker that is a little behind passes its own probe, so it must not excuse one that has left the in-sync set.
func TestSlowBrokerDoesNotHideALaggingOne(t *testing.T) {
	tally := tallyFor(t, "vvv")
	tally.self = 3
	for _, replicas := range []string{"bvv", "vvb"} {
		g := positionsOf(tally.img, replicas, "1")
		g.entry = &leaders.Leadership{InSync: []int32{1, 2}}
		tally.addPartition(g)
	}
	if !tally.finish().firstLagging {
		t.Error("broker 3 leaves it to broker 1 to fail the probe")
	}
}
