package meta

import (
	"bytes"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"
)

// drainable is a world of brokers 1.. in these racks that has features, without which no broker is marked.
func drainable(t *testing.T, racks ...string) *world {
	w := &world{t: t, img: NewImage()}
	w.must(FinalizeFeatures{Levels: map[string]int16{FeatureMetadata: MetadataLevel}})
	for i, r := range racks {
		w.must(RegisterBroker{Broker: Broker{ID: int32(i + 1), Incarnation: uint64(101 + i), Rack: r, Features: supports(1, 2)}})
	}
	return w
}

func (w *world) create(name string, parts ...[]int32) *Topic {
	w.t.Helper()
	return w.must(CreateTopic{ID: TopicID{name[0]}, Name: name, Partitions: parts}).(*Topic)
}

func TestDrainedBrokerGetsNoReplicas(t *testing.T) {
	w := drainable(t, "a", "b", "c", "c")
	topic := w.create("t", []int32{1, 2, 3})
	w.must(DrainBroker{ID: 3, Drained: true})
	w.must(DrainBroker{ID: 3, Drained: true}) // the same again
	for _, c := range []Command{
		CreateTopic{ID: TopicID{9}, Name: "u", Partitions: [][]int32{{1, 3}}},
		CreatePartitions{Topic: topic.ID, From: 1, Partitions: [][]int32{{3, 1, 2}}},
	} {
		if e := w.refused(c, ErrInvalidAssignment); !strings.Contains(e.Message, "broker 3 is drained") {
			t.Errorf("%T: %s", c, e)
		}
	}
	parts, err := Place(w.img, 20, 3, func(int32) bool { return true }, nil)
	if err != nil || slices.Contains(slices.Concat(parts...), 3) {
		t.Errorf("%v, %v", parts, err)
	}
	_, err = Place(w.img, 1, 4, func(int32) bool { return true }, nil)
	if !errors.Is(err, ErrInvalidFactor) || !strings.Contains(err.Error(), "1 are drained") {
		t.Error(err)
	}
	// What it has it keeps, in another order too; and gives away, and gets back while it is still there.
	w.must(SetReplicas{Topic: topic.ID, Epoch: -1, Nodes: []int32{3, 2, 1}})
	w.must(SetReplicas{Topic: topic.ID, Epoch: -1, Nodes: []int32{1, 2, 4}})
	back, err := ValidateReassign(w.img, "t", 0, nil, true, w.img.Unfenced)
	if err != nil {
		t.Fatal(err)
	}
	w.must(back)
	w.must(SetReplicas{Topic: topic.ID, Epoch: -1, Nodes: []int32{1, 2, 4}})
	_, p, _ := w.img.Lookup(topic.ID, 0)
	w.must(ReplicasAdded{Topic: topic.ID, IDs: p.Reassign.Adding})
	w.must(ReplicasRemoved{Topic: topic.ID, IDs: []uint64{p.Removing[0].ID}})
	w.refused(SetReplicas{Topic: topic.ID, Epoch: -1, Nodes: []int32{1, 2, 3}}, ErrInvalidAssignment)
	if _, err := ValidateReassign(w.img, "t", 0, []int32{1, 2, 3}, true, w.img.Unfenced); !errors.Is(err, ErrInvalidAssignment) {
		t.Error(err)
	}
	w.must(DrainBroker{ID: 3})
	w.must(SetReplicas{Topic: topic.ID, Epoch: -1, Nodes: []int32{1, 2, 3}})
}

// An operator's mark survives the broker's registrations and the loss of its disk. At least one broker stays unmarked.
func TestMarks(t *testing.T) {
	w := drainable(t, "", "")
	w.must(DrainBroker{ID: 1, Drained: true})
	w.refused(DrainBroker{ID: 2, Drained: true}, ErrInvalid)
	w.refused(DecommissionBroker{ID: 2}, ErrInvalid)
	w.refused(DrainBroker{ID: 9, Drained: true}, ErrUnknownBroker)
	w.refused(DecommissionBroker{ID: 9}, ErrUnknownBroker)
	w.must(RegisterBroker{Broker: Broker{ID: 1, Incarnation: 101, ClusterAddr: "moved:1", Features: supports(1, 2)}})
	w.must(DecommissionBroker{ID: 1})
	w.must(FenceBroker{ID: 1, Incarnation: 101})
	w.must(RegisterBroker{Broker: Broker{ID: 1, Incarnation: 7, Drained: false, Features: supports(1, 2)}})
	if b := w.img.Brokers[1]; !b.Drained || !b.Leaving || b.Fenced {
		t.Errorf("%+v", b)
	}
	if e := w.refused(DrainBroker{ID: 1}, ErrInvalid); !strings.Contains(e.Message, "cancel that first") {
		t.Error(e)
	}
	w.must(DecommissionBroker{ID: 1, Cancel: true})
	if b := w.img.Brokers[1]; !b.Drained || b.Leaving {
		t.Errorf("drained before, drained after: %+v", b)
	}
	w.must(DrainBroker{ID: 1})
	if w.img.Draining(1) {
		t.Error("still drained")
	}
	old := newWorld(t, "", "")
	old.refused(DrainBroker{ID: 1, Drained: true}, ErrUnsupported) // a broker among them could not read it
}

func nobody(int32) bool { return false }

// A move whose target is lost is redirected to another broker, and still removes the replica from the leaving one.
func TestEvacuateElsewhere(t *testing.T) {
	w := drainable(t, "a", "b", "c", "c", "c")
	topic := w.create("t", []int32{4, 1, 2})
	w.must(DecommissionBroker{ID: 4})
	w.must(Evacuate(w.img, 4, w.img.Unfenced, nobody).Next[0])
	w.must(FenceBroker{ID: 3, Incarnation: 103})
	if ev := Evacuate(w.img, 4, w.img.Unfenced, nobody); len(ev.Again)+len(ev.Next) != 0 || len(ev.Moving) != 1 {
		t.Fatalf("it may come back: %+v", ev)
	}
	ev := Evacuate(w.img, 4, w.img.Unfenced, func(id int32) bool { return id == 3 })
	if len(ev.Again) != 1 || !slices.Equal(ev.Again[0].Nodes, []int32{5, 1, 2}) {
		t.Fatalf("%+v", ev)
	}
	w.must(ev.Again[0])
	_, p, _ := w.img.Lookup(topic.ID, 0)
	if !slices.Equal(p.Reassign.Before, []int32{4, 1, 2}) || !slices.Contains(p.RemovingNodes(), 4) || !slices.Equal(p.AddingNodes(), []int32{5}) {
		t.Errorf("%+v %+v", p, p.Reassign)
	}
}

// The target of a move dies and is decommissioned. The move is redirected, or reverted if no other broker is available.
func TestEvacuateWhatIsOnItsWay(t *testing.T) {
	for _, c := range []struct {
		brokers string
		want    []int32
	}{{"aaaaa", []int32{1, 2, 5}}, {"aaaa", []int32{1, 2, 3}}} {
		w := drainable(t, strings.Split(c.brokers, "")...)
		topic := w.create("t", []int32{1, 2, 3})
		w.must(SetReplicas{Topic: topic.ID, Epoch: -1, Nodes: []int32{1, 2, 4}})
		w.must(FenceBroker{ID: 4, Incarnation: 104})
		w.must(DecommissionBroker{ID: 4})
		ev := Evacuate(w.img, 4, w.img.Unfenced, nobody)
		if len(ev.Next) != 1 || !slices.Equal(ev.Next[0].Nodes, c.want) {
			t.Fatalf("%+v, want %v", ev, c.want)
		}
		w.must(ev.Next[0])
		if ev := Evacuate(w.img, 4, w.img.Unfenced, nobody); len(ev.Moving) != 1 || len(ev.Next)+len(ev.Stuck) != 0 {
			t.Errorf("%+v", ev)
		}
	}
}

func TestAReplicaCannotReturnToALeavingBroker(t *testing.T) {
	w := drainable(t, "a", "b", "c", "a", "b")
	w.create("t", []int32{2, 3, 4})
	w.must(DecommissionBroker{ID: 4})
	w.must(Evacuate(w.img, 4, w.img.Unfenced, nobody).Next[0])
	for _, nodes := range [][]int32{nil, {2, 3, 4}, {4, 1, 2}} {
		_, err := ValidateReassign(w.img, "t", 0, nodes, true, w.img.Unfenced)
		if !errors.Is(err, ErrInvalidAssignment) || !strings.Contains(err.Error(), "decommission 4 --cancel") {
			t.Errorf("to %v: %v", nodes, err)
		}
	}
	if _, err := ValidateReassign(w.img, "t", 0, []int32{2, 3, 5}, true, w.img.Unfenced); err != nil {
		t.Errorf("to another target: %v", err)
	}
}

func TestARestartedEvacuationRespectsRacks(t *testing.T) {
	w := drainable(t, "a", "b", "c", "a", "b")
	w.create("t", []int32{2, 3, 4})
	for range 2 {
		w.must(DecommissionBroker{ID: 4})
		move := Evacuate(w.img, 4, w.img.Unfenced, nobody).Next[0]
		if !slices.Equal(move.Nodes, []int32{2, 3, 1}) {
			t.Fatalf("moves to %v", move.Nodes)
		}
		w.must(move)
		w.must(DecommissionBroker{ID: 4, Cancel: true})
	}
}

func TestDecommission(t *testing.T) {
	w := drainable(t, "a", "b", "c", "c")
	topic := w.create("t", []int32{4, 1, 2}, []int32{1, 2, 3})
	w.refused(RetireBroker{ID: 4, Incarnation: 104}, ErrInvalid)
	w.must(DecommissionBroker{ID: 4})
	w.refused(RetireBroker{ID: 4, Incarnation: 104}, ErrInvalid) // holds a replica
	ev := Evacuate(w.img, 4, w.img.Unfenced, nobody)
	if ev.Replicas != 1 || len(ev.Next) != 1 || !slices.Equal(ev.Next[0].Nodes, []int32{3, 1, 2}) {
		t.Fatalf("%+v", ev)
	}
	w.must(ev.Next[0])
	if ev = Evacuate(w.img, 4, w.img.Unfenced, nobody); len(ev.Moving) != 1 || ev.Replicas != 1 || len(ev.Next)+len(ev.Stuck) != 0 {
		t.Fatalf("%+v", ev)
	}
	// A cancellation reverts the moves in progress.
	w.must(DecommissionBroker{ID: 4, Cancel: true})
	if _, p, _ := w.img.Lookup(topic.ID, 0); p.Reassign != nil && len(p.RemovingNodes()) != 1 || p.Replicas[0].Node != 4 {
		t.Fatalf("%+v", p)
	}
	_, p, _ := w.img.Lookup(topic.ID, 0)
	w.must(ReplicasRemoved{Topic: topic.ID, IDs: []uint64{p.Removing[0].ID}})
	w.must(DecommissionBroker{ID: 4})
	w.must(Evacuate(w.img, 4, w.img.Unfenced, nobody).Next[0])
	_, p, _ = w.img.Lookup(topic.ID, 0)
	w.must(ReplicasAdded{Topic: topic.ID, IDs: p.Reassign.Adding})
	w.refused(RetireBroker{ID: 4, Incarnation: 104}, ErrInvalid)
	w.must(ReplicasRemoved{Topic: topic.ID, IDs: []uint64{p.Removing[0].ID}})
	w.refused(RetireBroker{ID: 4, Incarnation: 9}, ErrStaleBroker)
	w.must(RetireBroker{ID: 4, Incarnation: 104})
	w.must(RetireBroker{ID: 4, Incarnation: 104}) // the same again
	e := w.refused(RegisterBroker{Broker: Broker{ID: 4, Incarnation: 104, Features: supports(1, 2)}}, ErrStaleBroker)
	if !strings.Contains(e.Message, "was decommissioned") {
		t.Error(e)
	}
	w.must(RegisterBroker{Broker: Broker{ID: 4, Incarnation: 5, Features: supports(1, 2)}})
	if w.img.Draining(4) {
		t.Error("the new disk has the old one's mark")
	}
}

func TestEvacuateSaysWhatIsInTheWay(t *testing.T) {
	w := drainable(t, "", "", "", "")
	w.create("a", []int32{1, 2, 3}, []int32{4, 2, 3})
	w.must(DecommissionBroker{ID: 4})
	w.must(SetReplicas{Topic: TopicID{'a'}, Partition: 1, Epoch: -1, Nodes: []int32{4, 2}}) // an operator's reassignment
	if ev := Evacuate(w.img, 4, w.img.Unfenced, nobody); len(ev.Stuck) != 1 || !strings.Contains(ev.Stuck[0].Reason, "another reassignment") {
		t.Errorf("%+v", ev)
	}
	if ev := Evacuate(w.img, 3, w.img.Unfenced, nobody); len(ev.Stuck) != 1 || ev.Stuck[0].Topic != "a" || !strings.Contains(ev.Stuck[0].Reason, "has a replica of it already") {
		t.Errorf("%+v", ev)
	}
	if ev := Evacuate(w.img, 2, func(id int32) bool { return id != 1 }, nobody); len(ev.Next) != 0 || ev.Replicas != 2 {
		t.Errorf("%+v", ev)
	}
}

// Invariants of a decommission, from any placement: each move keeps the replication factor and the other replicas'
// brokers. Its target is alive, not drained, new to the partition, and in a rack with the fewest of the partition's
// replicas. With enough brokers no move is stuck. After the moves the broker is empty and is retired.
func TestEvacuateProperties(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		n := rapid.IntRange(2, 8).Draw(rt, "brokers")
		racks := rapid.IntRange(1, 4).Draw(rt, "racks")
		img := NewImage()
		do := func(c Command) any {
			next, result, err := Apply(img, img.Version+1, c)
			if err != nil {
				rt.Fatalf("%+v: %v", c, err)
			}
			img = next
			return result
		}
		do(FinalizeFeatures{Levels: map[string]int16{FeatureMetadata: MetadataLevel}})
		for i := range n {
			do(RegisterBroker{Broker: Broker{ID: int32(i + 1), Incarnation: 1, Rack: fmt.Sprint(i % racks), Features: supports(1, 2)}})
		}
		node := rapid.Int32Range(1, int32(n)).Draw(rt, "leaves")
		factor := rapid.IntRange(1, n-1).Draw(rt, "factor")
		parts, err := Place(img, rapid.IntRange(1, 30).Draw(rt, "partitions"), factor, img.Unfenced, nil)
		if err != nil {
			rt.Fatal(err)
		}
		do(CreateTopic{ID: TopicID{1}, Name: "t", Partitions: parts})
		do(DecommissionBroker{ID: node})
		first := Evacuate(img, node, img.Unfenced, nobody)
		if len(first.Stuck) > 0 || len(first.Next) != first.Replicas {
			rt.Fatalf("%+v", first)
		}
		for _, c := range first.Next {
			_, p, _ := img.Lookup(c.Topic, c.Partition)
			counts := map[string]int{}
			for _, r := range p.Replicas {
				if r.Node != node {
					counts[img.Brokers[r.Node].Rack]++
				}
			}
			to := int32(-1)
			for k, r := range p.Replicas {
				if r.Node == node {
					to = c.Nodes[k]
				} else if c.Nodes[k] != r.Node {
					rt.Fatalf("%v became %v", p.Replicas, c.Nodes)
				}
			}
			for id, b := range img.Brokers {
				if _, has := p.OnNode(id); !has && counts[b.Rack] < counts[img.Brokers[to].Rack] {
					rt.Fatalf("%v: broker %d is in a rack with fewer", c.Nodes, id)
				}
			}
			do(c)
			_, p, _ = img.Lookup(c.Topic, c.Partition)
			do(ReplicasAdded{Topic: c.Topic, Partition: c.Partition, IDs: p.Reassign.Adding})
			do(ReplicasRemoved{Topic: c.Topic, Partition: c.Partition, IDs: []uint64{p.Removing[0].ID}})
		}
		if ev := Evacuate(img, node, img.Unfenced, nobody); ev.Replicas != 0 {
			rt.Fatalf("%+v", ev)
		}
		do(RetireBroker{ID: node, Incarnation: 1})
	})
}

// The format of marks does not change by accident, and an image without any is written as before there were some.
func TestMarksGolden(t *testing.T) {
	w := drainable(t, "")
	w.must(RegisterBroker{Broker: Broker{ID: 3, Incarnation: 9, Features: supports(1, 2)}})
	plain := EncodeImage(w.img)
	if plain[len(imageMagic)] != 2 {
		t.Errorf("version %d without marks", plain[len(imageMagic)])
	}
	w.must(DrainBroker{ID: 1, Drained: true})
	w.img.Retired = []Retired{{5, 7}}
	b := EncodeImage(w.img)
	w.img.Brokers[1].Drained = false
	if b[len(imageMagic)] != 3 {
		t.Errorf("version %d with marks", b[len(imageMagic)])
	}
	want := "01" + "02" + "01" + "01" + "0a" + "0000000000000007"
	if tail := hex.EncodeToString(b[:len(b)-4]); !strings.HasSuffix(tail, want) {
		t.Errorf("%s does not end in %s", tail, want)
	}
	back, err := DecodeImage(b)
	if err != nil || !back.Draining(1) || back.Draining(3) || !slices.Equal(back.Retired, []Retired{{5, 7}}) || !bytes.Equal(EncodeImage(back), b) {
		t.Errorf("%+v, %v", back, err)
	}
}

// The factor caps min.insync.replicas. It must not exceed the replicas that can be in sync, and must not weaken a
// minimum that both the old and the new factor satisfy.
func TestReplicationFactorDuringAMove(t *testing.T) {
	for _, c := range []struct{ from, to, want int }{{1, 3, 1}, {3, 1, 1}, {3, 3, 3}, {3, 5, 3}, {5, 3, 3}} {
		p := Partition{Replicas: make([]Replica, c.to), Reassign: &Reassignment{Before: make([]int32, c.from)}}
		if got := p.ReplicationFactor(); got != c.want {
			t.Errorf("%+v: %d", c, got)
		}
	}
}
