package operations

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/balsa-broker/balsa/internal/testkit"
)

const testMark = 1000

func nodeWithDisk(id int32, size, free int64) Node {
	n := Node{
		ID: id, Up: true, FreeBytes: &free, DiskBytes: &size,
		Version: "1", MinFreeBytes: new(int64(testMark)), DiskFull: free < testMark,
	}
	n.RoomBytes = new(n.disk().RoomBytes())
	return n
}

// drawView returns five brokers with unequal disks, of which about half are nearly full. Some partitions are moving.
func drawView(r *rand.Rand) *View {
	v := &View{}
	for id := range int32(5) {
		free := int64(100_000)
		if r.IntN(2) == 0 {
			free = 800 + r.Int64N(2500)
		}
		n := nodeWithDisk(id, 100_000<<r.IntN(4), free)
		n.Rack = fmt.Sprint(r.IntN(3))
		v.Nodes = append(v.Nodes, n)
	}
	for id := range 1 + r.Int32N(20) {
		brokers, size := r.Perm(4), r.Int64N(800)
		s := PartitionState{Topic: "t", Partition: id, Leader: int32(brokers[0]), Sizes: map[int32]int64{}}
		for _, b := range brokers[:1+r.IntN(2)] {
			s.Replicas = append(s.Replicas, int32(b))
			s.Sizes[int32(b)] = size
		}
		s.InSync = slices.Clone(s.Replicas)
		if r.IntN(6) == 0 {
			s.Moving = true
			s.Adding = []int32{4}
			s.Removing = []int32{s.Leader}
			s.Replicas = append(s.Replicas, 4)
			s.Sizes[4] = r.Int64N(size + 1)
		}
		v.Partitions = append(v.Partitions, s)
	}
	return v
}

// plansFor returns the moves of every kind of plan.
func plansFor(t *testing.T, v *View) map[string][]Move {
	plans := map[string][]Move{"rebalance": movesOf(new(PlanOptions).planExisting(v).Moves)}

	d := &Decommission{Throttler: Throttler{removes: []int32{0}}}
	d.predict(v)
	plans["decommission"] = d.Moves

	for name, request := range map[string]MoveRequest{
		"to": {To: []int32{3, 4}}, "spread": {Spread: []int32{2, 3, 4}}, "factor": {Factor: 3},
		"spread and factor": {Spread: []int32{1, 2, 3, 4}, Factor: 3},
	} {
		request.Partitions = []string{"t"}
		moves, err := request.selectFrom(v)
		testkit.Must(t, err)
		if request.To == nil {
			testkit.Must(t, request.place(v, moves))
		}
		plans[name] = moves
	}
	return plans
}

// For every kind of plan, on unequal and nearly full disks:
//   - A plan that takes a broker below its mark, together with the running moves, warns of that broker.
//   - A rebalance never does so.
//   - A decommission does not, if enough brokers have plenty of room.
func TestNoPlanTakesABrokerBelowItsMarkWithoutSayingSo(t *testing.T) {
	overfilled := 0
	for seed := range uint64(300) {
		v := drawView(rand.New(rand.NewPCG(seed, 1)))
		roomy := slices.DeleteFunc(slices.Clone(v.Nodes[1:]), func(n Node) bool { return *n.FreeBytes < 100_000 })
		for kind, moves := range plansFor(t, v) {
			p := &MovePlan{Moves: moves}
			testkit.Must(t, p.check(v))
			p.warnOfDisks(v, p.stillToReceive(v.Partitions))

			for _, n := range v.Nodes {
				free, startsCopy := freeAfter(v, moves, n)
				if !startsCopy || free >= testMark {
					continue
				}
				overfilled++
				if kind == "rebalance" || (kind == "decommission" && len(roomy) >= 2) {
					t.Errorf("seed %d: the %s leaves broker %d with %d bytes, want its mark", seed, kind, n.ID, free)
				}
				if !strings.Contains(strings.Join(p.Warnings, " "), fmt.Sprintf("broker %d ", n.ID)) {
					t.Errorf("seed %d: %q leaves broker %d with %d bytes, but warns only of %q",
						seed, kind, n.ID, free, p.Warnings)
				}
			}
		}
	}
	if overfilled == 0 {
		t.Error("no plan took a broker below its mark, want some that test the warning")
	}
}

// freeAfter returns a broker's free space once all copies have arrived, and whether the moves start one of them.
func freeAfter(v *View, moves []Move, n Node) (free int64, startsCopy bool) {
	free = *n.FreeBytes
	for i := range v.Partitions {
		s := &v.Partitions[i]
		target := s.target()
		if k := slices.IndexFunc(moves, func(m Move) bool { return m.Partition == s.Partition }); k >= 0 {
			target = moves[k].To
		}
		if slices.Contains(target, n.ID) {
			free -= s.Sizes[s.Leader] - s.Sizes[n.ID]
			startsCopy = startsCopy || !slices.Contains(s.Replicas, n.ID)
		}
	}
	return free, startsCopy
}

func TestProgressNamesTheDiskThatAMoveWaitsFor(t *testing.T) {
	for free, want := range map[int64]string{
		900:  "waits: the disk of broker 2 is full",
		1300: "waits: the disk of broker 2 has room for only 50 B",
		1310: StepCopying,
	} {
		states := []PartitionState{
			{Leader: 1, Replicas: []int32{1, 2}, Adding: []int32{2}, Sizes: map[int32]int64{1: 100, 2: 40}},
		}
		(&View{Nodes: []Node{nodeWithDisk(2, 100_000, free)}}).findCramped(states)
		if got := states[0].Step(); got != want {
			t.Errorf("with %d bytes free, the state is %q, want %q", free, got, want)
		}
	}
}
