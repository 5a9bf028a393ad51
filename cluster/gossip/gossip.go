// Package gossip knows which brokers there are, and which of them are gone.
package gossip

import (
	"cmp"
	"context"
	"fmt"
	stdlog "log"
	"log/slog"
	"maps"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/memberlist"
	"github.com/hashicorp/serf/serf"

	"github.com/balsa-broker/balsa/cluster/timing"
	"github.com/balsa-broker/balsa/internal/raftlog"
	"github.com/balsa-broker/balsa/internal/refusals"
	"github.com/balsa-broker/balsa/internal/retry"
)

// Membership is this broker's membership in Serf. It finds the other brokers and notices when they fall silent. It keeps out brokers of
// other clusters, and a second broker with a node id that is in use.
//
// A member's name is "<node>.<incarnation>.<run>", so each start of a process is another member. A broker that restarts under another
// address does not compete with its former run for a name.
type Membership struct {
	// Asked is closed when every address of --join has answered or failed once, and those that answered are known. A broker that would
	// found a cluster alone waits until another one has answered, if --join names any: the network may come up later than the broker.
	Asked chan struct{}

	opt  Options
	log  *slog.Logger
	serf *serf.Serf
	name string
	Addr string // advertised, as others should join it

	mu      sync.Mutex
	tags    map[string]string
	members map[string]Member
	newest  map[int32]Member // of members, see known; nil: to be worked out
	hints   map[int32]Hint   // last known addresses, also of brokers that are gone
	refused refusal
	warned  map[string]time.Time
	// mismatches are brokers whose gossip this one cannot read, or that cannot read its own.
	mismatches refusals.List

	events chan serf.Event
	stop   context.CancelFunc
	wg     sync.WaitGroup
}

// Options of Start.
type Options struct {
	Self      Member // this broker, as the others are told
	Listen    string
	Advertise string // host:port; empty: the listener's
	Join      []string
	Hints     map[int32]Hint
	Timing    timing.Settings
	Transport memberlist.Transport // nil: TCP and UDP on listen
	Encryption
	broadcast time.Duration // how long to wait until changed tags are sent; 0: a second
	keysEvery time.Duration // how often the key file is compared; 0: keysEvery
	// OnChange is called after a member appeared, changed or went; it must not block.
	OnChange func(node int32)
	// OnHints gets the known addresses when they changed.
	OnHints func(map[int32]Hint)
	Logger  *slog.Logger
}

// Start joins the gossip, or begins it. The membership lasts until Leave or Kill, whatever becomes of ctx.
func Start(ctx context.Context, opt Options) (_ *Membership, err error) {
	host, port, err := SplitHostPort(opt.Listen)
	if err != nil {
		return nil, fmt.Errorf("cluster: gossip listener: %w", err)
	}
	ctx, stop := context.WithCancel(context.WithoutCancel(ctx))
	defer func() {
		if err != nil {
			stop()
		}
	}()
	g := &Membership{
		Asked: make(chan struct{}),
		opt:   opt, log: opt.Logger, name: opt.Self.name(), members: make(map[string]Member), hints: make(map[int32]Hint),
		warned: make(map[string]time.Time), events: make(chan serf.Event, 4096), stop: stop,
	}
	maps.Copy(g.hints, opt.Hints)

	ml := memberlist.DefaultLANConfig()
	if host != "" && opt.Transport == nil { // memberlist takes a name for all interfaces, and tells the others an address that is none
		if host, err = resolveIP(ctx, host); err != nil {
			return nil, fmt.Errorf("cluster: gossip listener: %w", err)
		}
	}
	ml.BindAddr, ml.BindPort = host, port
	ml.AdvertisePort = port
	if opt.Advertise != "" {
		ahost, aport, err := SplitHostPort(opt.Advertise)
		if err != nil {
			return nil, fmt.Errorf("cluster: advertised gossip address: %w", err)
		}
		if aport != 0 {
			ml.AdvertisePort = aport
		}
		if ml.AdvertiseAddr, err = resolveIP(ctx, ahost); err != nil {
			return nil, fmt.Errorf("cluster: advertised gossip address: %w", err)
		}
	}
	ml.Transport = opt.Transport
	t := opt.Timing
	ml.ProbeInterval, ml.ProbeTimeout = t.GossipProbeInterval, t.GossipProbeTimeout
	ml.SuspicionMult, ml.SuspicionMaxTimeoutMult = t.GossipSuspicionMult, t.GossipSuspicionMaxMult
	ml.AwarenessMaxMultiplier = 4
	ml.GossipInterval, ml.PushPullInterval = t.Gossip, t.GossipExchange
	ml.TCPTimeout = 2 * time.Second
	ml.EnableCompression = false // a probe is fifty bytes: packing it costs more than all else that gossip does
	ml.Merge, ml.Alive = g, g
	ml.GossipVerifyOutgoing, ml.GossipVerifyIncoming = opt.Send, opt.Require
	var keys *keyring
	if opt.KeyFile != "" {
		if keys, err = openKeyring(opt.KeyFile); err != nil {
			return nil, err
		}
		ml.Keyring = keys.Keyring
	}

	cfg := serf.DefaultConfig()
	cfg.Init()
	cfg.NodeName = g.name
	cfg.MemberlistConfig = ml
	cfg.EventCh = g.events
	cfg.EnableNameConflictResolution = false
	cfg.DisableCoordinates = true
	cfg.BroadcastTimeout = cmp.Or(opt.broadcast, time.Second)
	cfg.LeavePropagateDelay = 300 * time.Millisecond
	cfg.ReconnectInterval = t.GossipReconnect
	cfg.ReconnectTimeout = time.Minute // beyond it we look for the broker ourselves (joinLoop)
	cfg.TombstoneTimeout = time.Minute
	cfg.LogOutput = nil
	cfg.Logger = stdlog.New(logFilter{g, raftlog.New(opt.Logger).StandardWriter(nil)}, "", 0)
	ml.LogOutput, ml.Logger = nil, cfg.Logger

	self := opt.Self
	if self.GossipAddr == "" {
		self.GossipAddr = opt.Advertise
	}
	if port == 0 || self.GossipAddr == "" || strings.HasSuffix(self.GossipAddr, ":0") {
		self.GossipAddr = "" // known once the port is bound
	}
	g.tags = self.encodeTags()
	cfg.Tags = g.tags
	if n := tagsSize(g.tags); n > memberlist.MetaMaxSize-40 {
		return nil, fmt.Errorf("cluster: rack, version and addresses take %d bytes of gossip's %d", n, memberlist.MetaMaxSize-40)
	}
	g.wg.Go(func() { g.eventLoop(ctx) })
	s, err := serf.Create(cfg)
	if err != nil {
		stop()
		g.wg.Wait()
		return nil, fmt.Errorf("cluster: gossip on %s: %w", opt.Listen, err)
	}
	g.serf = s
	local := s.LocalMember()
	g.Addr = self.GossipAddr
	if g.Addr == "" {
		ahost := local.Addr.String()
		if opt.Advertise != "" {
			ahost, _, _ = SplitHostPort(opt.Advertise)
		}
		g.Addr = net.JoinHostPort(ahost, strconv.Itoa(int(local.Port)))
		if err := g.setTags(map[string]string{tagGossip: g.Addr}); err != nil {
			g.Kill()
			return nil, err
		}
	}
	g.wg.Go(func() { g.joinLoop(ctx) })
	if keys != nil {
		g.wg.Go(func() { g.followKeys(ctx, keys, cmp.Or(opt.keysEvery, keysEvery)) })
	}
	return g, nil
}

// JoinedCluster tells the others that this broker belongs to a cluster and has its metadata.
func (g *Membership) JoinedCluster(id string) error {
	return g.setTags(map[string]string{tagClusterID: id, tagState: "1"})
}

// setTags changes some of this broker's tags; an empty value removes one.
func (g *Membership) setTags(change map[string]string) error {
	g.mu.Lock()
	next := make(map[string]string, len(g.tags)+len(change))
	maps.Copy(next, g.tags)
	same := true
	for k, v := range change {
		if next[k] == v {
			continue
		}
		same = false
		if v == "" {
			delete(next, k)
		} else {
			next[k] = v
		}
	}
	g.tags = next
	g.mu.Unlock()
	if same {
		return nil
	}
	if err := g.serf.SetTags(next); err != nil {
		// They hold once they are this member's. That the others did not hear of them in time is no reason to fail:
		// those that are alive do, with one of the next messages.
		if maps.Equal(g.serf.LocalMember().Tags, next) {
			g.log.Debug("Gossip of changed tags is slow", "err", err)
			return nil
		}
		return fmt.Errorf("cluster: gossip tags: %w", err)
	}
	return nil
}

// Known returns the newest run of each broker, the living before the dead, without this broker. It is not to be changed.
func (g *Membership) Known() map[int32]Member {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.newest != nil {
		return g.newest
	}
	out := make(map[int32]Member)
	for name, m := range g.members {
		if name == g.name || m.Node == g.opt.Self.Node {
			continue
		}
		if o, ok := out[m.Node]; !ok || newer(m, o) {
			out[m.Node] = m
		}
	}
	g.newest = out
	return out
}

func (g *Membership) Member(node int32) (Member, bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	var best Member
	found := false
	for _, m := range g.members {
		if m.Node == node && (!found || newer(m, best)) {
			best, found = m, true
		}
	}
	return best, found
}

func (g *Membership) Hint(node int32) (Hint, bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	h, ok := g.hints[node]
	return h, ok
}

func (g *Membership) eventLoop(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case e := <-g.events:
			me, ok := e.(serf.MemberEvent)
			if !ok {
				continue
			}
			for _, sm := range me.Members {
				g.apply(me.Type, sm)
			}
		}
	}
}

func (g *Membership) apply(t serf.EventType, sm serf.Member) {
	m, err := decodeMember(sm.Tags)
	if err != nil {
		return
	}
	m.Alive = t == serf.EventMemberJoin || t == serf.EventMemberUpdate && sm.Status == serf.StatusAlive
	var hints map[int32]Hint
	g.mu.Lock()
	g.newest = nil
	if t == serf.EventMemberReap {
		delete(g.members, sm.Name)
	} else {
		g.members[sm.Name] = m
	}
	if m.Alive && m.Node != g.opt.Self.Node && m.GossipAddr != "" {
		h := Hint{Gossip: m.GossipAddr, Cluster: m.ClusterAddr}
		if g.hints[m.Node] != h {
			g.hints[m.Node] = h
			hints = maps.Clone(g.hints)
		}
	}
	g.mu.Unlock()
	if hints != nil && g.opt.OnHints != nil {
		g.opt.OnHints(hints)
	}
	if m.Node != g.opt.Self.Node {
		switch t {
		case serf.EventMemberJoin:
			g.log.Info("Broker found", "node", m.Node, "address", m.ClusterAddr, "disk", strconv.FormatUint(m.Incarnation, 16))
		case serf.EventMemberFailed:
			if now, _ := g.Member(m.Node); !now.Alive { // else it was started again
				g.log.Warn("Broker is silent", "node", m.Node, "address", m.ClusterAddr)
			}
		case serf.EventMemberLeave:
			g.log.Info("Broker left", "node", m.Node)
		}
	}
	if g.opt.OnChange != nil {
		g.opt.OnChange(m.Node)
	}
}

// joinLoop looks for brokers that are not here, for ever: those of --join, and those seen before.
func (g *Membership) joinLoop(ctx context.Context) {
	pause := retry.Backoff{Min: 100 * time.Millisecond, Max: 5 * time.Second}
	last := ""
	for asked := false; ; {
		targets := g.Targets()
		if len(targets) > 0 {
			_, err := g.serf.Join(targets, true)
			switch {
			case ctx.Err() != nil:
				return
			case err == nil:
				last = ""
			case err.Error() != last:
				last = err.Error()
				g.log.Info("Looking for brokers", "addresses", targets, "err", err)
			}
		}
		if !asked && (g.opt.Self.Expect != 1 || len(g.opt.Join) == 0 || len(g.serf.Members()) > 1 || g.onlyItself(ctx, targets)) {
			asked = true
			for g.eventsPending() { // the events are on their way
				if retry.Sleep(ctx, time.Millisecond) != nil {
					return
				}
			}
			close(g.Asked)
		}
		if pause.Wait(ctx) != nil {
			return
		}
	}
}

// eventsPending says whether there are members whose event has not arrived. One that has failed since may know a cluster, too.
func (g *Membership) eventsPending() bool {
	members := g.serf.Members()
	g.mu.Lock()
	defer g.mu.Unlock()
	return slices.ContainsFunc(members, func(m serf.Member) bool {
		_, heard := g.members[m.Name]
		return !heard
	})
}

// Targets are the addresses of --join, and then those of former peers, at which no living member is known. They are tried one by one, and
// former ones may be dead for good.
func (g *Membership) Targets() []string {
	g.mu.Lock()
	defer g.mu.Unlock()
	alive := make(map[int32]bool)
	addrs := map[string]bool{g.Addr: true}
	for _, m := range g.members {
		if m.Alive {
			alive[m.Node] = true
			addrs[m.GossipAddr] = true
		}
	}
	var out []string
	for _, a := range g.opt.Join {
		if !addrs[a] {
			addrs[a] = true
			out = append(out, a)
		}
	}
	named := len(out)
	for id, h := range g.hints {
		if !alive[id] && h.Gossip != "" && !addrs[h.Gossip] {
			addrs[h.Gossip] = true
			out = append(out, h.Gossip)
		}
	}
	slices.Sort(out[named:])
	return out
}

// Forget removes the addresses of brokers that are not alive and that gone names. Nobody looks for them any more. Their members stay until Serf
// lets go of them: unheard compares the two.
func (g *Membership) Forget(gone func(node int32) bool) {
	g.mu.Lock()
	alive := make(map[int32]bool)
	for _, m := range g.members {
		alive[m.Node] = alive[m.Node] || m.Alive
	}
	before := len(g.hints)
	maps.DeleteFunc(g.hints, func(node int32, _ Hint) bool { return !alive[node] && gone(node) })
	var hints map[int32]Hint
	if len(g.hints) < before {
		hints = maps.Clone(g.hints)
	}
	g.mu.Unlock()
	if hints != nil && g.opt.OnHints != nil {
		g.opt.OnHints(hints)
	}
}

// Leave says goodbye and stops.
func (g *Membership) Leave() {
	if err := g.serf.Leave(); err != nil {
		g.log.Debug("Leaving gossip", "err", err)
	}
	g.Kill()
}

// Kill stops without a word.
func (g *Membership) Kill() {
	g.stop()
	if g.serf != nil {
		_ = g.serf.Shutdown()
	}
	g.wg.Wait()
}
