package moves

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
)

// The controller moves the replicas off brokers that are being decommissioned (docs/design/operate.md).

// Planner runs on the controller and decides which replicas to move or add. It empties brokers that are leaving or
// stay down, fills new brokers, and raises replication factors. Its decisions need no stored state, so a new controller
// continues where the old one stopped.
type Planner struct {
	Env
	Leader       func(t meta.TopicID, p int32) (node int32, ok bool)
	Asleep       func(t meta.TopicID, p int32) bool
	DeleteTopics func(context.Context, []meta.TopicID) []error

	raiseWarned    time.Time           // when RaiseFactors last logged a lack of room
	removableSince map[int32]time.Time // the leaving brokers that the last call of Evacuate found removable
	healings       map[int32]*healing  // the brokers that the last call of Heal found fenced
}

// DepartureTime is how long the controller lets a live broker close its clients' connections and retire itself. It
// exceeds the time limits of those connections. An older broker does neither, so it is retired after this time.
const DepartureTime = 15 * time.Second

// Evacuate takes the next steps for each broker that is leaving. It starts a limited number of moves, redirects moves
// whose target broker is lost, and retires a removable broker that is down or has not retired itself in time.
func (pl *Planner) Evacuate(ctx context.Context, img *meta.Image, lost func(int32) bool) {
	before := pl.removableSince
	pl.removableSince = map[int32]time.Time{}
	for _, b := range img.Brokers {
		if !b.Leaving || ctx.Err() != nil {
			continue
		}

		// A live broker retires itself, after it has closed its clients' connections.
		ev := meta.Evacuate(img, b.ID, pl.Peers.Placeable(img), lost)
		if pl.removable(b, ev) {
			since := cmp.Or(before[b.ID], time.Now())
			pl.removableSince[b.ID] = since
			if !pl.Peers.Alive(b.ID) || time.Since(since) >= DepartureTime {
				pl.Retire(ctx, b)
			}
			continue
		}

		if ev.Replicas > 0 {
			pl.BeginMoves(ctx, b.ID, pl.nextMoves(ctx, img, ev))
		}
	}
}

// nextMoves returns the moves of an evacuation that may start now.
func (pl *Planner) nextMoves(ctx context.Context, img *meta.Image, ev meta.Evacuation) []meta.SetReplicas {
	begin, copied := ev.Again, 0
	for _, m := range ev.Moving {
		if t := img.Topic(m.Topic); pl.copying(t, &t.Partitions[m.Partition]) {
			copied++
		}
	}
	for _, c := range ev.Next {
		if copied+len(begin)-len(ev.Again) >= pl.Metadata.Config().DecommissionMoves() {
			break
		}
		// A partition without a leader cannot be copied, so its move would only occupy a slot.
		if _, led := pl.Leader(c.Topic, c.Partition); led {
			begin = append(begin, c)
		}
	}
	begin = append(begin, pl.smallMoves(ctx, ev, begin)...)
	begin, _ = pl.withinRoom(ctx, img, ev, begin) // WaitsForRoom tells the operator
	return begin
}

// Reset is called while this broker is not the controller, so that it waits anew if it becomes the controller again.
func (pl *Planner) Reset() {
	pl.removableSince = nil
	pl.healings = nil
}

// smallPerMove is how many small, sleeping partitions may move at a time for each of balsa.decommission.moves. The
// SleepMover copies them in batches of a limited size.
const smallPerMove = 128

// smallMoves returns the next moves of an evacuation that need no wake, apart from those that are already chosen.
func (pl *Planner) smallMoves(ctx context.Context, ev meta.Evacuation, chosen []meta.SetReplicas) []meta.SetReplicas {
	// Wait until a whole batch is free, because each call asks the leaders for sizes.
	limit := smallPerMove * pl.Metadata.Config().DecommissionMoves()
	free := limit - len(ev.Moving) - len(chosen)
	if free < limit/2 {
		return nil
	}

	var moves []meta.SetReplicas
	taken := keysOf(chosen)
	for _, c := range ev.Next {
		key := meta.PartitionKey{Topic: c.Topic, Partition: c.Partition}
		if len(moves) < free && pl.Asleep(c.Topic, c.Partition) && !slices.Contains(taken, key) {
			moves = append(moves, c)
		}
	}
	if len(moves) == 0 {
		return nil
	}

	// A partition whose leader has not answered may be large.
	sizes := pl.measure(ctx, keysOf(moves)).Sizes
	return slices.DeleteFunc(moves, func(c meta.SetReplicas) bool {
		size, known := sizes[meta.PartitionKey{Topic: c.Topic, Partition: c.Partition}]
		return !known || size > MaxSleepingLog
	})
}

// BeginMoves starts moves off a broker that is being decommissioned.
func (pl *Planner) BeginMoves(ctx context.Context, leaving int32, moves []meta.SetReplicas) {
	pl.proposeMoves(ctx, leaving, moves)
	if b := pl.Metadata.Image().Brokers[leaving]; b != nil && !b.Leaving {
		pl.revertMoves(ctx, leaving, moves)
	}
}

// moveTimeout limits the proposal of a batch of moves.
const moveTimeout = 2 * time.Second

func (pl *Planner) proposeMoves(ctx context.Context, from int32, moves []meta.SetReplicas) {
	commands := make([]meta.Command, len(moves))
	for i, c := range moves {
		commands[i] = c
	}
	ctx, cancel := context.WithTimeout(ctx, moveTimeout)
	defer cancel()
	if err := cmp.Or(pl.Metadata.Change(ctx, commands...)...); err != nil {
		pl.Log.Debug("Moving a replica off a broker", "peer", from, "err", err)
	}
}

// revertMoves cancels those of the moves that are in progress, because their reason has ended.
func (pl *Planner) revertMoves(ctx context.Context, broker int32, moves []meta.SetReplicas) {
	var commands []meta.Command
	img := pl.Metadata.Image()
	for _, c := range moves {
		if _, p, ok := img.Lookup(c.Topic, c.Partition); ok && p.Reassign != nil && slices.Equal(p.Nodes(), c.Nodes) {
			c.Epoch, c.Nodes = p.Epoch, p.Reassign.Before
			commands = append(commands, c)
		}
	}
	ctx, cancel := context.WithTimeout(ctx, moveTimeout)
	defer cancel()
	if err := cmp.Or(pl.Metadata.Change(ctx, commands...)...); err != nil {
		pl.Log.Warn("Moves that are no longer needed may continue", "peer", broker, "err", err)
	}
}

func AnyLeaving(img *meta.Image) bool {
	for _, b := range img.Brokers {
		if b.Leaving {
			return true
		}
	}
	return false
}

// copying reports whether a new replica of the partition is copying the log. Only such moves count against the limit on
// concurrent moves, because a move that waits for a leader or for its target broker may wait forever.
func (pl *Planner) copying(t *meta.Topic, p *meta.Partition) bool {
	_, led := pl.Leader(t.ID, p.ID)
	return led && slices.ContainsFunc(p.AddingNodes(), pl.Peers.Alive)
}

// Removable reports whether a broker is leaving, is no controller voter, and holds nothing but temporary queues.
func (pl *Planner) Removable(img *meta.Image, b *meta.Broker) bool {
	noneLost := func(int32) bool { return false }
	return b.Leaving && pl.removable(b, meta.Evacuate(img, b.ID, pl.Peers.Placeable(img), noneLost))
}

func (pl *Planner) removable(b *meta.Broker, ev meta.Evacuation) bool {
	return ev.Replicas == 0 && !slices.Contains(pl.Metadata.Voters(), b.ID)
}

// Retire removes a removable broker from the cluster. Any broker may call it, concurrently with the other methods.
func (pl *Planner) Retire(ctx context.Context, b *meta.Broker) {
	deleting, cancel := context.WithTimeout(ctx, 2*time.Second)
	// If a temporary queue cannot be deleted, the controller rejects RetireBroker, and a later call tries again.
	pl.DeleteTopics(deleting, pl.Metadata.Image().TemporaryOn(b.ID))
	cancel()
	err := pl.Metadata.Propose(ctx, 2*time.Second, meta.RetireBroker{ID: b.ID, Incarnation: b.Incarnation})
	if err != nil {
		if ctx.Err() == nil {
			pl.Log.Debug("Retiring a broker", "peer", b.ID, "err", err)
		}
		return
	}
	pl.Log.Info("Broker decommissioned", "peer", b.ID)
}
