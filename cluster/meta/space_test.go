package meta

import (
	"fmt"
	"slices"
	"testing"

	"github.com/balsa-broker/balsa/internal/capacity"
)

// emptyDisks returns disks of these sizes for the brokers from 1.
func emptyDisks(sizes ...int64) capacity.Disks {
	disks := capacity.Disks{}
	for i, size := range sizes {
		disks[int32(i+1)] = capacity.Disk{SizeBytes: size, FreeBytes: size}
	}
	return disks
}

func TestNewPartitionsAvoidDisksWithoutRoom(t *testing.T) {
	w := drainable(t, "a", "b", "c", "d")
	disks := emptyDisks(1000, 1000, 1000)
	disks[3] = capacity.Disk{SizeBytes: 1000, FreeBytes: 110, MarkBytes: 100}
	disks[4] = capacity.Disk{Full: true}
	for factor := 1; factor <= 4; factor++ {
		parts, err := Place(w.img, 8, factor, w.img.Unfenced, disks)
		if err != nil {
			t.Fatal(err)
		}
		for _, nodes := range parts {
			if nodes[0] > 2 || int(slices.Max(nodes)) > max(2, factor) {
				t.Errorf("%d replicas are placed on %v, want the brokers with the most room", factor, nodes)
			}
		}
	}
}

func TestNewPartitionsFillDisksByShare(t *testing.T) {
	for _, c := range []struct {
		perTopic, factor  int
		sizes             []int64
		replicas, leaders []int // of 80 partitions; nil if the shares leave no choice
	}{
		{1, 1, []int64{100, 100, 200, 400}, []int{10, 10, 20, 40}, nil},
		{5, 1, []int64{100, 100, 200, 400}, []int{10, 10, 20, 40}, nil},
		{80, 2, []int64{100, 100, 200, 400}, []int{20, 20, 40, 80}, nil},
		{8, 4, []int64{100, 100, 200, 400}, []int{80, 80, 80, 80}, []int{20, 20, 20, 20}},
	} {
		w := drainable(t, "", "", "", "")
		for i := range 80 / c.perTopic {
			parts, err := Place(w.img, c.perTopic, c.factor, w.img.Unfenced, emptyDisks(c.sizes...))
			if err != nil {
				t.Fatal(err)
			}
			w.must(CreateTopic{ID: TopicID{byte(i + 1)}, Name: fmt.Sprint("t", i), Partitions: parts})
		}
		for i, want := range c.replicas {
			got := w.img.ReplicaCounts(int32(i + 1))
			if got.Replicas < want-1 || got.Replicas > want+1 || (c.leaders != nil && got.Leaders != c.leaders[i]) {
				t.Errorf("broker %d has %+v, want the counts of %+v", i+1, got, c)
			}
		}
	}
}

func TestReplacerCountsItsOwnChoices(t *testing.T) {
	w := drainable(t, "", "", "")
	topic := w.create("t", []int32{1}, []int32{1}, []int32{1}, []int32{1})
	w.must(DecommissionBroker{ID: 1})
	space := Space{Disks: emptyDisks(250, 250, 250), Sizes: map[PartitionKey]int64{}}
	space.Disks[2] = space.Disks[2].After(150)
	for part := range int32(4) {
		space.Sizes[PartitionKey{topic.ID, part}] = 100
	}

	var targets []int32
	replacer := NewReplacer(w.img, w.img.Unfenced, space)
	for i := range topic.Partitions {
		c, _ := replacer.Replace(topic, &topic.Partitions[i], 1)
		targets = append(targets, c.Nodes...)
	}
	if want := []int32{2, 3, 3}; !slices.Equal(targets, want) {
		t.Errorf("four replicas go to %v, want %v and no room for the last", targets, want)
	}
}
