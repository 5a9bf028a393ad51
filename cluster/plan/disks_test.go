package plan

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/balsa-broker/balsa/internal/capacity"
)

// worldWithDisks draws a cluster whose disks differ in size. A third of them is nearly full.
func worldWithDisks(r *rand.Rand) world {
	w := cyclicWorld(r, 3+r.IntN(3), 1+r.IntN(3), func() int { return 1 + r.IntN(16) })
	for range r.IntN(3) {
		w.brokers = append(w.brokers, Broker{ID: int32(len(w.brokers) + 1), Rack: fmt.Sprint(r.IntN(3)), Alive: true})
	}
	if r.IntN(4) == 0 {
		w.separate()
	}
	for i := range w.parts {
		p := &w.parts[i]
		p.Bytes = r.Int64N(1 << r.IntN(11))
		p.Written = r.Int64N(1 << (16 + r.IntN(10)))
	}
	for i := range w.brokers {
		disk := capacity.Disk{SizeBytes: 100_000 << r.IntN(4), FreeBytes: 100_000, MarkBytes: 1000}
		if r.IntN(3) == 0 {
			disk.FreeBytes = 800 + r.Int64N(2000)
			disk.Full = disk.FreeBytes < disk.MarkBytes
		}
		w.brokers[i].Disk = disk
	}
	w.o = Options{SlackBytes: 10, Measured: r.IntN(2) == 0}
	return w
}

// Whatever the disks are:
//   - A plan stays within the room of each disk, and keeps every replication factor.
//   - Further plans use the room that was freed, and soon find nothing to move.
func TestPlansStayWithinTheRoomOfEachDisk(t *testing.T) {
	for seed := range uint64(500) {
		w := worldWithDisks(rand.New(rand.NewPCG(seed, 3)))
		for round := 0; ; round++ {
			p := Make(w.brokers, w.parts, w.o)
			if len(p.Moves) == 0 {
				break
			}
			if round == 8 {
				t.Fatalf("seed %d: the ninth plan still moves %+v, want an end", seed, p.Moves)
			}

			received := map[int32]int64{}
			for _, m := range p.Moves {
				if len(slices.Compact(slices.Sorted(slices.Values(m.To)))) != len(m.From) {
					t.Fatalf("seed %d: the move %+v changes the replication factor", seed, m)
				}
				for _, id := range m.Added {
					received[id] += m.Bytes / int64(len(m.Added))
				}
			}
			for id, bytes := range received {
				if disk := w.broker(id).Disk; disk.FreeBytes-bytes < disk.MarkBytes {
					t.Fatalf("seed %d: broker %d gets %d bytes, which take %+v below its mark", seed, id, bytes, disk)
				}
			}

			w = w.after(p)
			for i := range w.brokers {
				w.brokers[i].Disk.FreeBytes -= p.After[i].Bytes - p.Before[i].Bytes
			}
		}
	}
}

func TestDisksAreFilledByShare(t *testing.T) {
	for _, perTopic := range []int{1, 5, 80} {
		for _, factor := range []int{1, 2} {
			brokers, parts := grown(4, 0, 80, factor)
			for i, size := range []int64{1 << 40, 1 << 40, 2 << 40, 4 << 40} {
				brokers[i].Rack = ""
				brokers[i].Disk = capacity.Disk{SizeBytes: size, FreeBytes: size}
			}
			for i := range parts {
				parts[i].Topic, parts[i].ID = fmt.Sprint("t", i/perTopic), int32(i%perTopic)
			}
			for i, l := range Make(brokers, parts, Options{}).After {
				if want := []int{10, 10, 20, 40}[i] * factor; l.Replicas < want-1 || l.Replicas > want+1 {
					t.Errorf("%d partitions per topic, factor %d: broker %d gets %d replicas, want about %d",
						perTopic, factor, l.Broker, l.Replicas, want)
				}
			}
		}
	}
}

func TestPlanNamesTheBrokerWithoutRoomForItsShare(t *testing.T) {
	brokers, parts := grown(2, 1, 10, 1)
	for i := range parts {
		parts[i].Bytes = 100
	}
	brokers[1].Disk = capacity.Disk{SizeBytes: 10_000, FreeBytes: 750, MarkBytes: 400}
	if p := Make(brokers, parts, Options{}); len(p.Moves) != 2 || !slices.Equal(p.Cramped, []int32{2}) {
		t.Errorf("with room for two replicas, %d move and %v lack room, want 2 and broker 2", len(p.Moves), p.Cramped)
	}
}
