package upkeep

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/balsa-broker/balsa/cluster/calls"
	"github.com/balsa-broker/balsa/cluster/leaders"
	"github.com/balsa-broker/balsa/cluster/locate"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/peers"
	"github.com/balsa-broker/balsa/cluster/replica"
	"github.com/balsa-broker/balsa/cluster/storage"
	"github.com/balsa-broker/balsa/cluster/wire"
	"github.com/balsa-broker/balsa/internal/work"
	"github.com/balsa-broker/balsa/partition"
)

// FullFollowers does the periodic work of a broker whose followers reject client records, because the rest of its disk
// is reserved (safety rule 14). It visits only the replicas that are awake.
type FullFollowers struct {
	peers    *peers.View
	locator  *locate.Locator
	disk     *storage.Disk
	replicas *replica.Table
	leaders  *leaders.Table
}

// NewFullFollowers returns a FullFollowers, whose method Tend the caller runs periodically.
func NewFullFollowers(o Options) *FullFollowers {
	return &FullFollowers{peers: o.Peers, locator: o.Locator, disk: o.Disk, replicas: o.Replicas, leaders: o.Leaders}
}

// LagHandler returns the handler for the reports of other brokers' full followers. The function get is called for each
// request, so the handler can be registered before the FullFollowers exists.
func LagHandler(get func() *FullFollowers) calls.Handler {
	return methodLag.Handler(func(ctx context.Context, lags []partition.Lag) ([]partition.Backlog, error) {
		return get().answerLags(ctx, lags)
	})
}

// methodLag reports followers to their leaders' broker, which returns one backlog for each. An older broker does not
// know the call. Its groups stay awake, and wait until the follower has space.
var methodLag = calls.Method[[]partition.Lag, []partition.Backlog]{
	Kind: wire.KindReserve, Name: "lag", Envelope: calls.Standard,
}

const (
	lagTimeout     = 2 * time.Second
	maxLagsPerCall = 2000
)

// laggard is a local follower that has rejected records.
type laggard struct {
	p       *partition.Partition
	lag     partition.Lag
	backlog partition.Backlog // zero if the leader has not answered
}

// Tend lets the local followers unblock their groups, delete old segments, and fall asleep.
func (ff *FullFollowers) Tend(ctx context.Context) {
	followers := map[meta.PartitionKey]*partition.Partition{}
	points := map[meta.PartitionKey]*partition.SleepPoint{}
	var laggards []*laggard
	for _, r := range ff.replicas.Open() {
		p, leads := r.Led()
		if p == nil || leads {
			continue
		}
		followers[r.Key] = p
		lag, lags := p.Reserve().Lag()
		if !lags {
			continue
		}
		laggards = append(laggards, &laggard{p: p, lag: lag})
		if entry, ok := ff.leaders.Get(r.Key); ok && entry.Asleep != nil {
			points[r.Key] = entry.Asleep
		}
	}
	ff.reportLags(ctx, laggards)
	ff.reportLags(ctx, admitBacklogs(laggards, ff.disk.ReserveLeft()))

	// The commands that move the log start can be stuck behind rejected records. The points were read before the
	// offsets, so a follower falls asleep only after it has learned the final log start.
	for k, o := range ff.locator.Offsets(ctx, slices.Collect(maps.Keys(followers))) {
		followers[k].FollowStart(o.Start)
		if at := points[k]; at != nil {
			followers[k].Sleep().Follow(at)
		}
	}
}

// admitBacklogs admits the backlogs that block their groups, as far as they fit into the given space together. The
// smallest come first, which unblocks the most groups. It returns the followers that it has admitted.
func admitBacklogs(laggards []*laggard, spaceBytes int64) (admitted []*laggard) {
	var blocking []*laggard
	for _, l := range laggards {
		if l.lag.Accepts {
			spaceBytes -= l.backlog.Bytes
		} else if l.p.Reserve().Blocks(l.backlog) {
			blocking = append(blocking, l)
		}
	}
	slices.SortFunc(blocking, func(a, b *laggard) int { return cmp.Compare(a.backlog.Bytes, b.backlog.Bytes) })
	for _, l := range blocking {
		if l.backlog.Bytes > spaceBytes {
			break
		}
		spaceBytes -= l.backlog.Bytes
		l.p.Reserve().Admit(l.backlog)
		l.lag.Accepts = true
		admitted = append(admitted, l)
	}
	return admitted
}

// reportLags reports the followers to their leaders, and stores the backlogs that these return.
func (ff *FullFollowers) reportLags(ctx context.Context, laggards []*laggard) {
	ctx, cancel := context.WithTimeout(ctx, lagTimeout)
	defer cancel()
	byNode := map[int32][]*laggard{}
	for _, l := range laggards {
		byNode[l.lag.Leader.Node] = append(byNode[l.lag.Leader.Node], l)
	}
	// The next pass repeats a call that fails.
	work.CallAll(slices.Collect(maps.Keys(byNode)), func(node int32) (none struct{}, _ error) {
		for some := range slices.Chunk(byNode[node], maxLagsPerCall) {
			lags := make([]partition.Lag, len(some))
			for i, l := range some {
				lags[i] = l.lag
			}
			backlogs, err := methodLag.Call(ctx, ff.peers, node, lags)
			if err != nil {
				return none, err
			}
			for i := range min(len(some), len(backlogs)) {
				some[i].backlog = backlogs[i]
			}
		}
		return none, nil
	})
}

// answerLags serves methodLag.
func (ff *FullFollowers) answerLags(_ context.Context, lags []partition.Lag) ([]partition.Backlog, error) {
	backlogs := make([]partition.Backlog, len(lags))
	for i, lag := range lags {
		if r, ok := ff.replicas.Get(lag.Leader.ID); ok {
			if p := r.Partition(); p != nil {
				backlogs[i] = p.Followers().AnswerLag(lag)
			}
		}
	}
	return backlogs, nil
}
