package moves

import (
	"context"
	"fmt"
	"slices"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/humanize"
)

// withinRoom gives the moves of an evacuation targets whose disks have room, and adds new targets for its running moves
// that wait for room. The result waits explains the moves for which no broker has room.
func (pl *Planner) withinRoom(
	ctx context.Context, img *meta.Image, ev meta.Evacuation, moves []meta.SetReplicas,
) (begin []meta.SetReplicas, waits []meta.Waiting) {
	if len(moves)+len(ev.Moving) == 0 {
		return nil, nil
	}
	keys := keysOf(moves)
	s := pl.measure(ctx, keys)
	replacer := meta.NewReplacer(img, pl.Peers.Placeable(img), s.Space)
	replace := func(key meta.PartitionKey, node int32, obstacle string) {
		t, p, _ := img.Lookup(key.Topic, key.Partition)
		if c, ok := replacer.Replace(t, p, node); ok {
			begin = append(begin, c)
			return
		}
		reason := fmt.Sprintf(
			"%s has room for its %s above balsa.disk.min.free.bytes: free some space, or add a broker",
			obstacle, humanize.Bytes(s.Sizes[key]))
		waits = append(waits, meta.Waiting{Topic: t.Name, Partition: p.ID, Reason: reason})
	}

	// The operator cannot cancel a single move of a decommission, so one whose target has filled up is redirected.
	for _, m := range ev.Moving {
		t := img.Topic(m.Topic)
		p, key := &t.Partitions[m.Partition], meta.PartitionKey{Topic: t.ID, Partition: m.Partition}
		target, paused := s.paused[key]
		if paused && p.Recovery == nil && slices.Contains(p.AddingNodes(), target) && !slices.Contains(keys, key) {
			replace(key, target, fmt.Sprintf("neither broker %d, the target of the move, nor another broker", target))
		}
	}

	// Each move replaces one broker: the leaving one, or a target that is lost.
	for i, c := range moves {
		_, p, _ := img.Lookup(c.Topic, c.Partition)
		replaced := slices.DeleteFunc(p.Nodes(), func(id int32) bool { return slices.Contains(c.Nodes, id) })
		replace(keys[i], replaced[0], "no broker")
	}
	return begin, waits
}

// WaitsForRoom returns the running and the next moves of an evacuation that wait for disk space. It changes nothing,
// and works on every broker.
func (pl *Planner) WaitsForRoom(ctx context.Context, img *meta.Image, ev meta.Evacuation) []meta.Waiting {
	var next []meta.SetReplicas
	for _, c := range ev.Next {
		if len(next) >= pl.Metadata.Config().DecommissionMoves() {
			break
		}
		if _, led := pl.Leader(c.Topic, c.Partition); led {
			next = append(next, c)
		}
	}
	_, waits := pl.withinRoom(ctx, img, ev, next)
	return waits
}
