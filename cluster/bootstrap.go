package cluster

import (
	"cmp"
	"context"
	"encoding/json"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/balsa-broker/balsa/cluster/controller"
	"github.com/balsa-broker/balsa/cluster/gossip"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/wire"
	"github.com/balsa-broker/balsa/internal/retry"
)

// Founding a cluster (safety rule 3): N brokers with empty disks see each other by gossip, all of them say so and name
// the same N, and each then writes the same first configuration. A broker whose disk knows a cluster, or that sees a
// peer that does, never founds one; nor does one started with --join and no --bootstrap-expect.
//
// More than N may start at once, and whom each of them sees changes while they ask each other. So a broker keeps to the list that it named
// for longer than an answer may take, and to that of a founder who has written it: the others of that list are needed for the first election.

// bootstrapView is what a broker answers when asked about a new cluster.
type bootstrapView struct {
	HasState  bool   `json:"has_state"`
	ClusterID string `json:"cluster_id,omitempty"` // known
	Proposal  string `json:"proposal"`             // of a new cluster's id: the lowest node's counts
	Expect    int    `json:"expect"`
	// Features that the broker supports; none: it is older than features.
	Features map[string]meta.FeatureRange `json:"features,omitempty"`
	Members  []controller.Member          `json:"founders"` // whom it would found with, sorted; or did, when it has state
}

type bootstrapper struct {
	self     controller.Member
	expect   int
	proposal string

	mu          sync.Mutex
	met         map[int32]bool      // by broker: it knew a cluster when gossip last knew it
	named       []controller.Member // the list that this broker names
	since, told time.Time           // it was named first, and last
	written     []controller.Member // by another founder, with this one in it
}

func newBootstrapper(self controller.Member, expect int) *bootstrapper {
	return &bootstrapper{self: self, expect: expect, proposal: controller.NewClusterID(), met: map[int32]bool{}}
}

// initialMembers are the members of a new cluster as gossip shows them: the N lowest ids of those that expect N and have
// nothing. ok false: too few, or a cluster exists. Where too few are alive those count, too, that gossip holds for failed: on a
// busy machine it is wrong about one or another all the time. Nothing is founded with one that is gone, has another disk by now or
// belongs to a cluster: each has to answer with the same list (agree).
func (f *bootstrapper) initialMembers(known map[int32]gossip.Member) (list []controller.Member, ok bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for id, m := range known {
		f.met[id] = m.ClusterID != "" // one that is back with an empty disk knows none
	}
	list = []controller.Member{f.self}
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
		return nil, false // gossip forgets who was silent for a minute
	}
	if len(list) < f.expect {
		list = append(list, silent...)
	}
	if len(list) < f.expect {
		return nil, false
	}
	slices.SortFunc(list, func(a, b controller.Member) int { return cmp.Compare(a.Node, b.Node) })
	list = list[:f.expect]
	return list, slices.Contains(list, f.self)
}

// promiseDuration is for how long a founder may rely on a list that it was told: it asks the others for bootstrapCallTimeout, and writes.
const promiseDuration = bootstrapCallTimeout + time.Second

// list is the one of founders, or that which another founder has written. A list that was named is kept for promiseDuration, and another one is
// named only when nobody relies on it any more.
func (f *bootstrapper) list(known map[int32]gossip.Member) ([]controller.Member, bool) {
	next, ok := f.initialMembers(known)
	if f.expect == 1 { // it relies on nobody
		return next, ok
	}
	if slices.ContainsFunc(slices.Collect(maps.Values(known)), func(m gossip.Member) bool { return m.ClusterID != "" }) {
		return nil, false
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, m := range f.written {
		if now, ok := known[m.Node]; ok && now.Alive && now.Incarnation != m.Incarnation {
			f.written = nil // its disk is another one by now: that list is of no use any more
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
	return f.named, slices.Contains(f.named, f.self)
}

// others are those that may be founders: what they name counts, whether they are in the list or not.
func (f *bootstrapper) others(known map[int32]gossip.Member, list []controller.Member) []controller.Member {
	all := slices.Clone(list)
	for id, m := range known {
		if c := (controller.Member{Node: id, Incarnation: m.Incarnation}); f.expect > 1 && m.Alive && m.Expect == f.expect && !slices.Contains(all, c) {
			all = append(all, c)
		}
	}
	return all
}

// follow notes that a founder has written a list with this broker in it, which needs this broker: no other is named any more.
func (f *bootstrapper) follow(views map[int32]bootstrapView) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, id := range slices.Sorted(maps.Keys(views)) {
		if v := views[id]; f.written == nil && v.HasState && v.ClusterID == "" && slices.Contains(v.Members, f.self) {
			f.written = v.Members
		}
	}
}

// conflicts says whether a broker outside of the list names one that has nothing in common with it: both could found a cluster. One that is
// written already goes on.
func (f *bootstrapper) conflicts(list []controller.Member, views map[int32]bootstrapView) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	if slices.Equal(f.written, list) {
		return false
	}
	for _, v := range views {
		if len(v.Members) > 0 && !slices.ContainsFunc(v.Members, func(m controller.Member) bool { return slices.Contains(list, m) }) {
			return true
		}
	}
	return false
}

// agree says whether the others' views allow founding with list, and under which id.
func (f *bootstrapper) agree(list []controller.Member, views map[int32]bootstrapView) (clusterID string, ok bool) {
	for _, m := range list {
		v := bootstrapView{Proposal: f.proposal, Expect: f.expect, Members: list}
		if m != f.self {
			if v, ok = views[m.Node]; !ok {
				return "", false
			}
		}
		// One that has founded already with the same list waits for us; its configuration names our disk.
		if !slices.Equal(v.Members, list) {
			return "", false
		}
		if v.ClusterID != "" {
			clusterID = v.ClusterID
		}
	}
	if clusterID == "" {
		clusterID = f.proposal
		if list[0] != f.self {
			clusterID = views[list[0].Node].Proposal
		}
	}
	return clusterID, true
}

// bootstrapView answers a peer.
func (n *Node) bootstrapView() bootstrapView {
	v := bootstrapView{HasState: n.ctl.HasState(), ClusterID: n.ClusterID(), Proposal: n.bootstrapper.proposal, Expect: n.bootstrapper.expect, Features: n.features}
	if v.HasState {
		for _, m := range n.ctl.Members() {
			v.Members = append(v.Members, m.Member)
		}
		slices.SortFunc(v.Members, func(a, b controller.Member) int { return cmp.Compare(a.Node, b.Node) })
		return v
	}
	if n.bootstrapper.expect > 0 {
		v.Members, _ = n.bootstrapper.list(n.gossip.Known())
	}
	return v
}

// bootstrapLoop founds the cluster if that is this broker's part, and ends when there is one. Before that everybody whom this broker
// is to join was asked once (see gossip.asked): one that is reachable and knows a cluster is joined, also by a broker that would found one
// alone.
func (n *Node) bootstrapLoop(ctx context.Context) {
	if n.bootstrapper.expect == 0 {
		return
	}
	select {
	case <-n.gossip.Asked:
	case <-ctx.Done():
		return
	}
	told := 0
	for !n.ctl.HasState() && n.ClusterID() == "" {
		if here, of := n.bootstrapProgress(); here != told && here < of {
			told = here
			n.log.Info("Waiting for the others to found a cluster with", "here", here, "of", of, "looking_for", n.gossip.Targets())
		}
		known := n.gossip.Known()
		list, named := n.bootstrapper.list(known)
		views := n.fetchViews(ctx, n.bootstrapper.others(known, list))
		n.bootstrapper.follow(views)
		if named {
			if id, ok := n.bootstrapper.agree(list, views); ok && !n.bootstrapper.conflicts(list, views) && n.ClusterID() == "" && !n.ctl.HasState() {
				n.log.Info("Founding a cluster", "cluster", id, "brokers", nodesOf(list))
				if len(list) > 1 && list[0] == n.bootstrapper.self {
					n.wg.Go(func() { n.electFirstController(ctx, list) })
				}
				if err := n.ctl.Bootstrap(ctx, list, id, n.commonFeatures(list, views)); err != nil && ctx.Err() == nil {
					n.log.Error("Founding a cluster", "err", err)
				}
			}
		}
		if retry.Sleep(ctx, 100*time.Millisecond) != nil {
			return
		}
	}
}

// electFirstController: the lowest of the founders stands as soon as all have the first configuration, instead of waiting
// for Raft's timers. Should one fall out meanwhile, these find a controller.
func (n *Node) electFirstController(ctx context.Context, list []controller.Member) {
	for range 20 {
		ready := n.ctl.HasState()
		views := n.fetchViews(ctx, list)
		for _, m := range list {
			if m != n.bootstrapper.self && !views[m.Node].HasState {
				ready = false
			}
		}
		if n.ClusterID() != "" {
			return
		}
		if ready {
			if err := n.ctl.Campaign(); err != nil {
				n.log.Debug("Standing for controller", "err", err)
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

func (n *Node) fetchViews(ctx context.Context, list []controller.Member) map[int32]bootstrapView {
	return n.bootstrapper.ask(ctx, list, func(ctx context.Context, node int32) ([]byte, error) {
		b, err := n.Call(ctx, node, wire.KindBootstrap, nil)
		if err != nil {
			n.log.Debug("Asking about a new cluster", "node", node, "err", err)
		}
		return b, err
	})
}

const bootstrapCallTimeout = 2 * time.Second // one broker's answer

// ask returns the views of those in list that answer.
func (f *bootstrapper) ask(ctx context.Context, list []controller.Member, call func(ctx context.Context, node int32) ([]byte, error)) map[int32]bootstrapView {
	views := make(map[int32]bootstrapView)
	ctx, cancel := context.WithTimeout(ctx, bootstrapCallTimeout)
	defer cancel()
	others := make(map[int32][]byte)
	for _, m := range list {
		if m != f.self {
			others[m.Node] = nil
		}
	}
	askEach(others, func(node int32, _ []byte) ([]byte, error) { return call(ctx, node) }, func(node int32, answer []byte) {
		var v bootstrapView
		if json.Unmarshal(answer, &v) == nil {
			views[node] = v
		}
	})
	return views
}
