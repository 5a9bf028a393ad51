package membership

import (
	"cmp"
	"context"
	"encoding/json"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/balsa-broker/balsa/cluster/controller"
	"github.com/balsa-broker/balsa/cluster/gossip"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/metaclient"
	"github.com/balsa-broker/balsa/cluster/peers"
	"github.com/balsa-broker/balsa/cluster/timing"
	"github.com/balsa-broker/balsa/cluster/wire"
	"github.com/balsa-broker/balsa/internal/hostaddr"
	"github.com/balsa-broker/balsa/internal/retry"
	"github.com/balsa-broker/balsa/internal/work"
)

// To bootstrap a cluster (safety rule 3), N brokers with empty disks discover each other by gossip. When all of them
// report the same list of N members, each writes the same initial configuration. A broker never bootstraps if it or a
// visible peer already belongs to a cluster, or if it was started with --join and without --bootstrap-expect.
//
// More than N brokers may start at once, so the lists can change during the exchange. A broker therefore keeps
// reporting the same list for longer than a request can take. It also adopts a list that another member has already
// written, because the first election needs the members of that list.

// bootstrapView is a broker's response to a bootstrap request.
type bootstrapView struct {
	HasState  bool   `json:"has_state"`
	ClusterID string `json:"cluster_id,omitempty"` // empty until known
	// Proposal is the cluster ID that this broker proposes. The proposal of the member with the lowest node ID is used.
	Proposal string `json:"proposal"`
	Expect   int    `json:"expect"`
	// Features lists what the broker supports. It is empty for versions that predate feature levels.
	Features map[string]meta.FeatureRange `json:"features,omitempty"`
	// Members lists the initial members in order. If HasState is true, the broker has written this list to its Raft
	// log. Otherwise the list is only proposed.
	Members []controller.Member `json:"founders"`
	// NeedsRecovery is set if too many voters have empty disks for a controller to be elected.
	NeedsRecovery *peers.Voting `json:"needs_recovery,omitempty"`
}

// Bootstrapper forms a new cluster, and finalizes its first feature levels.
type Bootstrapper struct {
	self     int32
	log      *slog.Logger
	timing   timing.Settings
	tasks    *sync.WaitGroup
	metadata *metaclient.Client
	peers    *peers.View
	ctl      *controller.Controller

	clusterAddr string // as advertised
	features    map[string]meta.FeatureRange
	unasked     bool
	contacted   func() bool

	member   controller.Member
	expect   int
	proposal string
	// reported is set while the members of an existing cluster report that it needs a recovery
	reported atomic.Pointer[peers.Voting]

	mu    sync.Mutex          // guards the fields below
	met   map[int32]bool      // whether each broker belonged to a cluster when last seen
	named []controller.Member // the list that this broker reports
	// since and told are the times at which the list in the field named was first and last reported.
	since, told time.Time
	// written is a list that includes this broker and that another member has already written to its Raft log.
	written []controller.Member
}

// NewBootstrapper returns a Bootstrapper, which does its work in Run and CheckRecovery.
func NewBootstrapper(o Options) *Bootstrapper {
	return &Bootstrapper{
		self: o.Registration.ID, log: o.Logger, timing: o.Timing, tasks: o.Tasks,
		metadata: o.Metadata, peers: o.Peers, ctl: o.Controller,
		clusterAddr: o.Registration.ClusterAddr, features: o.Features, unasked: o.Unasked, contacted: o.Contacted,
		member: o.Identity.Member(), expect: o.Expect, proposal: controller.NewClusterID(), met: map[int32]bool{},
	}
}

// Answer returns the response to wire.KindBootstrap.
func (f *Bootstrapper) Answer() ([]byte, error) { return json.Marshal(f.bootstrapView()) }

// initialMembers returns the members of a new cluster according to gossip: the N lowest IDs among the brokers that
// expect N. ok is false if there are too few, if this broker is not among them, or if a cluster exists.
//
// If too few brokers are alive, those that gossip considers failed are included, because gossip is often wrong on a
// busy machine. This is safe: agree requires every member to respond with the same list.
func (f *Bootstrapper) initialMembers(known map[int32]gossip.Member) (list []controller.Member, ok bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for id, m := range known {
		f.met[id] = m.ClusterID != "" // becomes false if the broker returns with an empty disk
	}
	list = []controller.Member{f.member}
	var silent []controller.Member
	for id, m := range known {
		if m.ClusterID != "" {
			return nil, false
		}
		if m.Expect == f.expect {
			if c := (controller.Member{Node: id, Incarnation: m.Incarnation}); m.Alive {
				list = append(list, c)
			} else {
				silent = append(silent, c)
			}
		}
	}
	if f.expect == 1 && slices.Contains(slices.Collect(maps.Values(f.met)), true) {
		// A cluster was seen earlier. It may still exist, because gossip forgets a broker after a minute of silence.
		return nil, false
	}
	if len(list) < f.expect {
		list = append(list, silent...)
	}
	if len(list) < f.expect {
		return nil, false
	}
	slices.SortFunc(list, func(a, b controller.Member) int { return cmp.Compare(a.Node, b.Node) })
	list = list[:f.expect]
	return list, slices.Contains(list, f.member)
}

// promiseDuration is how long another broker may rely on a reported list: long enough to ask all members and write the
// configuration.
const promiseDuration = bootstrapCallTimeout + time.Second

// list returns the initial members that this broker reports to others. A list that another member has written takes
// precedence over the result of initialMembers. Once reported, a list is kept for at least promiseDuration. A different
// list is reported only when no broker can still rely on the old list.
func (f *Bootstrapper) list(known map[int32]gossip.Member) ([]controller.Member, bool) {
	next, ok := f.initialMembers(known)
	if f.expect == 1 { // a single broker needs no agreement
		return next, ok
	}
	if slices.ContainsFunc(slices.Collect(maps.Values(known)), func(m gossip.Member) bool { return m.ClusterID != "" }) {
		return nil, false
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, m := range f.written {
		if now, ok := known[m.Node]; ok && now.Alive && now.Incarnation != m.Incarnation {
			f.written = nil // a member's disk was replaced, so the list is obsolete
		}
	}
	if f.written != nil {
		next = f.written
	}
	now := time.Now()
	switch {
	case slices.Equal(next, f.named):
	case f.written == nil && now.Sub(f.since) < promiseDuration:
	case now.Sub(f.told) < promiseDuration:
		return nil, false
	default:
		f.named, f.since = next, now
	}
	if len(f.named) == 0 {
		return nil, false
	}
	f.told = now
	return f.named, slices.Contains(f.named, f.member)
}

// others returns the brokers to send bootstrap requests to: the members of list, and all other live brokers with the
// same --bootstrap-expect.
func (f *Bootstrapper) others(known map[int32]gossip.Member, list []controller.Member) []controller.Member {
	all := slices.Clone(list)
	for id, m := range known {
		if c := (controller.Member{Node: id, Incarnation: m.Incarnation}); f.expect > 1 && m.Alive && m.Expect == f.expect && !slices.Contains(all, c) {
			all = append(all, c)
		}
	}
	return all
}

// follow adopts a list that includes this broker and that another member has already written. From then on, this broker
// reports only that list.
func (f *Bootstrapper) follow(views map[int32]bootstrapView) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, id := range slices.Sorted(maps.Keys(views)) {
		if v := views[id]; f.written == nil && v.HasState && v.ClusterID == "" && slices.Contains(v.Members, f.member) {
			f.written = v.Members
		}
	}
}

// conflicts reports whether another broker proposes a list that shares no member with the given list, so that two
// clusters could form. A list that a member has already written never conflicts.
func (f *Bootstrapper) conflicts(list []controller.Member, views map[int32]bootstrapView) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	if slices.Equal(f.written, list) {
		return false
	}
	for _, v := range views {
		if len(v.Members) > 0 &&
			!slices.ContainsFunc(v.Members, func(m controller.Member) bool { return slices.Contains(list, m) }) {
			return true
		}
	}
	return false
}

// agree reports whether all members have responded with the same list, and returns the cluster ID to use.
func (f *Bootstrapper) agree(list []controller.Member, views map[int32]bootstrapView) (clusterID string, ok bool) {
	for _, m := range list {
		v := bootstrapView{Proposal: f.proposal, Expect: f.expect, Members: list}
		if m != f.member {
			if v, ok = views[m.Node]; !ok {
				return "", false
			}
		}
		// The check also applies to a member that has already written its configuration. That member reports the
		// written list, which identifies this broker by its disk.
		if !slices.Equal(v.Members, list) {
			return "", false
		}
		if v.ClusterID != "" {
			clusterID = v.ClusterID
		}
	}
	if clusterID == "" {
		clusterID = f.proposal
		if list[0] != f.member {
			clusterID = views[list[0].Node].Proposal
		}
	}
	return clusterID, true
}

// bootstrapView returns this broker's response to a bootstrap request.
func (f *Bootstrapper) bootstrapView() bootstrapView {
	v := bootstrapView{
		HasState: f.ctl.HasState(), ClusterID: f.metadata.ClusterID(), Proposal: f.proposal,
		Expect: f.expect, Features: f.features,
	}
	if voting := f.peers.Voting(); voting.NeedsRecovery() {
		v.NeedsRecovery = &voting
	}
	if v.HasState {
		for _, m := range f.ctl.Members() {
			v.Members = append(v.Members, m.Member)
		}
		slices.SortFunc(v.Members, func(a, b controller.Member) int { return cmp.Compare(a.Node, b.Node) })
		return v
	}
	if f.expect > 0 {
		v.Members, _ = f.list(f.peers.Gossip().Known())
	}
	return v
}

// Run bootstraps the cluster if this broker is an initial member, and returns once a cluster exists. It first
// waits for gossip to try the --join addresses, so that even a broker that expects only itself joins an existing
// cluster.
func (f *Bootstrapper) Run(ctx context.Context) {
	if f.expect == 0 {
		return
	}
	select {
	case <-f.peers.Gossip().Asked:
	case <-ctx.Done():
		return
	}

	// The first broker of a grown cluster has no --join. If it has lost its disk, the others are dialing it. Brokers on
	// other machines cannot dial a loopback address, so a broker that has one starts without this delay.
	if f.unasked && !f.ctl.HasState() && !hostaddr.IsLoopback(f.clusterAddr) {
		if retry.Sleep(ctx, f.timing.Unasked) != nil {
			return
		}
	}

	told := 0
	for !f.ctl.HasState() && f.metadata.ClusterID() == "" {
		if here, of := f.Progress(); here != told && here < of {
			told = here
			f.log.Info("Waiting for other brokers to bootstrap the cluster",
				"here", here, "of", of, "looking_for", f.peers.Gossip().Targets())
		}
		known := f.peers.Gossip().Known()
		list, named := f.list(known)
		views := f.fetchViews(ctx, f.others(known, list))
		f.follow(views)
		if named && (f.expect > 1 || !f.ClusterExists()) {
			if id, ok := f.agree(list, views); ok && !f.conflicts(list, views) &&
				f.metadata.ClusterID() == "" && !f.ctl.HasState() {
				f.log.Info("Bootstrapping a cluster", "cluster", id, "brokers", nodesOf(list))
				if len(list) > 1 && list[0] == f.member {
					f.tasks.Go(func() { f.electFirstController(ctx, list) })
				}
				err := f.ctl.Bootstrap(ctx, list, id, f.commonFeatures(list, views))
				if err != nil && ctx.Err() == nil {
					f.log.Error("Bootstrapping a cluster failed", "err", err)
				}
			}
		}
		if retry.Sleep(ctx, 100*time.Millisecond) != nil {
			return
		}
	}
}

// ClusterExists reports whether a member of a cluster is alive in gossip, or has dialed this broker as a member.
func (f *Bootstrapper) ClusterExists() bool {
	return f.contacted() || len(f.clusterMembers()) > 0
}

// electFirstController runs on the initial member with the lowest node ID. It starts an election as soon as all members
// have the initial configuration, without waiting for Raft's timers. If a member fails meanwhile, Raft's timers start
// the election.
func (f *Bootstrapper) electFirstController(ctx context.Context, list []controller.Member) {
	for range 20 {
		ready := f.ctl.HasState()
		views := f.fetchViews(ctx, list)
		for _, m := range list {
			if m != f.member && !views[m.Node].HasState {
				ready = false
			}
		}
		if f.metadata.ClusterID() != "" {
			return
		}
		if ready {
			if err := f.ctl.Campaign(); err != nil {
				f.log.Debug("Starting a controller election", "err", err)
			}
			return
		}
		if retry.Sleep(ctx, 20*time.Millisecond) != nil {
			return
		}
	}
}

func nodesOf(list []controller.Member) []int32 {
	out := make([]int32, len(list))
	for i, m := range list {
		out[i] = m.Node
	}
	return out
}

func (f *Bootstrapper) fetchViews(ctx context.Context, list []controller.Member) map[int32]bootstrapView {
	return f.ask(ctx, list, func(ctx context.Context, node int32) ([]byte, error) {
		b, err := f.peers.Call(ctx, node, wire.KindBootstrap, nil)
		if err != nil {
			f.log.Debug("Bootstrap request failed", "peer", node, "err", err)
		}
		return b, err
	})
}

const bootstrapCallTimeout = 2 * time.Second // per request

// ask sends a bootstrap request to the other members of list, and returns the responses by node ID.
func (f *Bootstrapper) ask(
	ctx context.Context, list []controller.Member, call func(ctx context.Context, node int32) ([]byte, error),
) map[int32]bootstrapView {
	views := make(map[int32]bootstrapView)
	ctx, cancel := context.WithTimeout(ctx, bootstrapCallTimeout)
	defer cancel()
	var others []int32
	for _, m := range list {
		if m != f.member && !slices.Contains(others, m.Node) {
			others = append(others, m.Node)
		}
	}
	for _, o := range work.CallAll(others, func(node int32) ([]byte, error) { return call(ctx, node) }) {
		var v bootstrapView
		if o.Err == nil && json.Unmarshal(o.Result, &v) == nil {
			views[o.Node] = v
		}
	}
	return views
}

// Progress returns how many initial members are alive, including this broker, and how many are required. The
// second result is 0 if a cluster exists or this broker does not bootstrap one.
func (f *Bootstrapper) Progress() (here, of int) {
	if f.metadata.ClusterID() != "" || f.ctl.HasState() || len(f.clusterMembers()) > 0 {
		return 0, 0
	}
	here = 1
	for id, m := range f.peers.Gossip().Known() {
		if id != f.self && m.Alive && m.Expect == f.expect {
			here++
		}
	}
	return here, f.expect
}
