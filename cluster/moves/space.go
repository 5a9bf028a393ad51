package moves

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/balsa-broker/balsa/cluster/calls"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/replica"
	"github.com/balsa-broker/balsa/cluster/wire"
	"github.com/balsa-broker/balsa/internal/capacity"
	"github.com/balsa-broker/balsa/internal/work"
)

// The metadata has no sizes, so the Planner asks for them just before it starts moves.

// methodSpace passes the IDs of replicas that the receiver leads. An older broker does not know the call.
var methodSpace = calls.Method[[]uint64, spaceReport]{Kind: wire.KindSpace, Name: "space", Envelope: calls.Standard}

// spaceTimeout is short, because the controller's other duties wait for the answers.
const spaceTimeout = time.Second

type spaceReport struct {
	Disk capacity.Disk `json:"disk"`
	Logs []logReport   `json:"logs"` // in the order of the request
}

type logReport struct {
	Bytes int64 `json:"bytes"`
	// Lacks has the bytes that remain to be copied to each other member of the group, by replica ID. A voter has
	// the value promoted.
	Lacks map[uint64]int64 `json:"lacks,omitempty"`
}

const promoted = -1

// Serve makes the broker answer the Planners of all brokers. The function measure checks the local disk.
func (pl *Planner) Serve(r calls.Receiver, measure func() capacity.Disk) {
	calls.Serve(r, methodSpace.Handler(func(_ context.Context, ids []uint64) (report spaceReport, _ error) {
		for _, id := range ids {
			report.Logs = append(report.Logs, pl.reportLog(id))
		}
		report.Disk = measure()
		return report, nil
	}))
}

// reportLog describes a local replica without waking it. One that is unwritten or not open is reported as empty.
func (pl *Planner) reportLog(id uint64) logReport {
	r, ok := pl.Replicas.Get(id)
	if !ok || pl.Replicas.StateOf(r).Rest == replica.RestUnwritten {
		return logReport{}
	}
	p := pl.Replicas.Load(r)
	if p == nil {
		return logReport{}
	}
	report := logReport{Bytes: p.Summary().Size}
	if _, mp, ok := pl.Metadata.Image().Lookup(r.Key.Topic, r.Key.Partition); !ok || mp.Reassign == nil {
		return report
	}

	report.Lacks = map[uint64]int64{}
	backlogs, _ := p.Followers().Backlogs() // A replica that is not reported lacks the whole log.
	for _, b := range backlogs {
		report.Lacks[b.Replica.ID] = b.Bytes
	}
	for _, voter := range p.Group().Voters() {
		report.Lacks[voter.ID] = promoted
	}
	return report
}

// survey is the result of measure.
type survey struct {
	meta.Space
	// paused has, for each running move that waits for room, the broker that lacks it.
	paused map[meta.PartitionKey]int32
}

// measure returns the sizes of the given partitions, and the disks as they will be after all running moves.
//
// If a broker does not answer, its last ping describes its disk, and the partitions that it leads count as empty. A
// move is then not held up, and its leader still pauses it if it does not fit (see throttle.lacksRoom).
func (pl *Planner) measure(ctx context.Context, wanted []meta.PartitionKey) survey {
	img := pl.Metadata.Image() // The caller's image may lack the moves that it has just started.
	var running []meta.PartitionKey
	for t := range img.Topics() {
		for i := range t.Partitions {
			if p := &t.Partitions[i]; p.Reassign != nil && len(p.Reassign.Adding) > 0 {
				running = append(running, meta.PartitionKey{Topic: t.ID, Partition: p.ID})
			}
		}
	}
	disks, logs := pl.askForSpace(ctx, img, slices.Concat(wanted, running))

	s := survey{
		Disks: maps.Clone(disks), Sizes: map[meta.PartitionKey]int64{},
		paused: map[meta.PartitionKey]int32{},
	}
	for key, log := range logs {
		s.Sizes[key] = log.Bytes
	}

	// Subtract what is on its way.
	for _, key := range running {
		_, p, _ := img.Lookup(key.Topic, key.Partition)
		for _, r := range p.Replicas {
			lacks, reported := logs[key].Lacks[r.ID]
			if !slices.Contains(p.Reassign.Adding, r.ID) || lacks == promoted {
				continue
			}
			if !reported {
				lacks = logs[key].Bytes
			}
			s.Disks[r.Node] = s.Disks[r.Node].After(lacks)
			if !disks[r.Node].Fits(lacks) {
				s.paused[key] = r.Node
			}
		}
	}
	return s
}

// askForSpace asks every possible target for its disk, and the leaders of the partitions for their logs.
func (pl *Planner) askForSpace(
	ctx context.Context, img *meta.Image, keys []meta.PartitionKey,
) (capacity.Disks, map[meta.PartitionKey]logReport) {
	asked, ids := map[int32][]meta.PartitionKey{}, map[int32][]uint64{}
	placeable := pl.Peers.Placeable(img)
	for id := range img.Brokers {
		if placeable(id) {
			ids[id] = nil
		}
	}
	for _, key := range keys {
		_, p, exists := img.Lookup(key.Topic, key.Partition)
		leader, led := pl.Leader(key.Topic, key.Partition)
		if !exists || !led {
			continue
		}
		members := slices.Concat(p.Replicas, p.Removing)
		if i := slices.IndexFunc(members, func(r meta.Replica) bool { return r.Node == leader }); i >= 0 {
			asked[leader] = append(asked[leader], key)
			ids[leader] = append(ids[leader], members[i].ID)
		}
	}

	ctx, cancel := context.WithTimeout(ctx, spaceTimeout)
	defer cancel()
	outcomes := work.CallAll(slices.Collect(maps.Keys(ids)), func(node int32) (spaceReport, error) {
		return methodSpace.Call(ctx, pl.Peers, node, ids[node])
	})

	disks, logs := pl.Peers.Disks(), map[meta.PartitionKey]logReport{}
	for _, o := range outcomes {
		if o.Err != nil || len(o.Result.Logs) != len(asked[o.Node]) {
			pl.Log.Debug("Asking a broker for its free space", "peer", o.Node, "err", o.Err)
			continue
		}
		disks[o.Node] = o.Result.Disk
		for i, key := range asked[o.Node] {
			logs[key] = o.Result.Logs[i]
		}
	}
	return disks, logs
}

func keysOf(moves []meta.SetReplicas) []meta.PartitionKey {
	keys := make([]meta.PartitionKey, len(moves))
	for i, c := range moves {
		keys[i] = meta.PartitionKey{Topic: c.Topic, Partition: c.Partition}
	}
	return keys
}
