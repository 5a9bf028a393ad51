// Package gossip discovers brokers and detects their failure.
package gossip

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	stdlog "log"
	"log/slog"
	"maps"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/memberlist"
	"github.com/hashicorp/serf/serf"

	"github.com/balsa-broker/balsa/cluster/timing"
	"github.com/balsa-broker/balsa/internal/raftlog"
	"github.com/balsa-broker/balsa/internal/refusals"
	"github.com/balsa-broker/balsa/internal/retry"
)

// Membership is this broker's membership in Serf. It discovers the other brokers and detects when they fail. It rejects
// brokers of other clusters and duplicate node IDs.
//
// A member's name is "<node>.<incarnation>.<run>", so each process is a new member. A broker that restarts at another
// address does not conflict with its previous process.
type Membership struct {
	// Asked is closed when every --join address has been tried once, and the brokers that responded are known. If this
	// broker would bootstrap a cluster alone, Asked stays open until another broker has responded, because the network
	// may come up later than the broker.
	Asked chan struct{}

	opt  Options
	log  *slog.Logger
	serf *serf.Serf
	name string
	Addr string // the advertised address

	mu      sync.Mutex // guards the fields from tags to warned
	tags    map[string]string
	members map[string]Member
	newest  map[int32]Member // cached result of Known; nil if stale
	hints   map[int32]Hint   // last known addresses, including those of brokers that are down
	refused refusal
	warned  map[string]time.Time
	// mismatches lists brokers whose gossip encryption is incompatible with this broker's.
	mismatches refusals.List

	tagging chan struct{} // a lock that keeps changes of tags in order, and is held while they are broadcast
	leaving atomic.Bool   // Leave has been called
	events  chan serf.Event
	stop    context.CancelFunc
	wg      sync.WaitGroup
}

// Options of Start.
type Options struct {
	Self      Member // this broker, as advertised
	Listen    string
	Advertise string // host:port; defaults to the listen address
	Join      []string
	Hints     map[int32]Hint
	Timing    timing.Settings
	Transport memberlist.Transport // nil selects TCP and UDP on the listen address
	Encryption
	// Keys returns the keys of the moment, if Encryption names no file. If it is nil too, gossip is plain text.
	Keys func() Keys
	// OnToken serves a stream from DialToken. It may be nil.
	OnToken func(net.Conn)

	broadcast time.Duration // how long to wait until changed tags are sent; default 1 s
	keysEvery time.Duration // how often the key file is checked; defaults to the constant keysEvery
	// OnChange is called after a member has joined, changed or left. It must not block.
	OnChange func(node int32)
	// OnHints is called with the known addresses when they change.
	OnHints func(map[int32]Hint)
	Logger  *slog.Logger
}

// Start starts gossip. The membership lasts until Leave or Kill, even if ctx ends.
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
		Asked: make(chan struct{}), tagging: make(chan struct{}, 1),
		opt: opt, log: opt.Logger, name: opt.Self.name(), members: make(map[string]Member), hints: make(map[int32]Hint),
		warned: make(map[string]time.Time), events: make(chan serf.Event, 4096), stop: stop,
	}
	maps.Copy(g.hints, opt.Hints)

	ml := memberlist.DefaultLANConfig()
	if host != "" && opt.Transport == nil {
		// memberlist would bind a host name to all interfaces, and advertise an invalid address.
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
	t := opt.Timing
	ml.ProbeInterval, ml.ProbeTimeout = t.GossipProbeInterval, t.GossipProbeTimeout
	ml.SuspicionMult, ml.SuspicionMaxTimeoutMult = t.GossipSuspicionMult, t.GossipSuspicionMaxMult
	ml.AwarenessMaxMultiplier = 4
	ml.GossipInterval, ml.PushPullInterval = t.Gossip, t.GossipExchange
	ml.TCPTimeout = 2 * time.Second
	ml.EnableCompression = false // a probe has about fifty bytes, and compressing it would dominate the CPU cost
	ml.Merge, ml.Alive = g, g
	ml.UDPBufferSize -= cipherOverhead
	var keys *keyring
	if opt.KeyFile != "" {
		if keys, err = openKeyring(opt.Encryption); err != nil {
			return nil, err
		}
		opt.Keys = keys.current
	} else if opt.Keys == nil {
		opt.Keys = func() Keys { return Keys{} }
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
	cfg.ReconnectTimeout = time.Minute // Serf then gives up, but joinLoop keeps trying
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
	if opt.Transport == nil {
		if opt.Transport, err = listen(ml); err != nil {
			return nil, fmt.Errorf("cluster: gossip on %s: %w", opt.Listen, err)
		}
	}
	ml.Transport = newSealedTransport(opt.Transport, opt.Keys, opt.OnToken, ml.Logger)
	g.wg.Go(func() { g.eventLoop(ctx) })
	s, err := serf.Create(cfg)
	if err != nil {
		_ = ml.Transport.Shutdown()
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

// SetSecurity tells the others the new value of Member.Security.
func (g *Membership) SetSecurity(stage string) error {
	g.mu.Lock()
	same := g.tags[tagSecurity] == stage
	g.mu.Unlock()
	if same {
		return nil
	}
	return g.setTags(map[string]string{tagSecurity: stage})
}

// setTags changes some of this broker's tags; an empty value removes one.
func (g *Membership) setTags(change map[string]string) error {
	g.tagging <- struct{}{}
	defer func() { <-g.tagging }()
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
		// The tags are in effect once the local member has them. A broadcast timeout is not an error, because later
		// gossip messages also carry the tags.
		if maps.Equal(g.serf.LocalMember().Tags, next) {
			g.log.Debug("Gossip of changed tags is slow", "err", err)
			return nil
		}
		return fmt.Errorf("cluster: gossip tags: %w", err)
	}
	return nil
}

// Known returns one member for each other broker: the broker's newest live process, or its newest dead process if none
// is alive. The map must not be modified.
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
	m.Left = t == serf.EventMemberLeave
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
			g.log.Info("Broker found", "peer", m.Node, "address", m.ClusterAddr, "disk", strconv.FormatUint(m.Incarnation, 16))
		case serf.EventMemberFailed:
			g.log.Debug("Broker does not answer gossip probes", "peer", m.Node, "address", m.ClusterAddr)
		case serf.EventMemberLeave:
			g.log.Debug("Broker left gossip", "peer", m.Node)
		}
	}
	if g.opt.OnChange != nil {
		g.opt.OnChange(m.Node)
	}
}

// joinLoop keeps trying to join brokers that are not live members. It uses the --join addresses and the addresses of
// previously seen brokers.
func (g *Membership) joinLoop(ctx context.Context) {
	pause := retry.Backoff{Min: 100 * time.Millisecond, Max: 5 * time.Second}
	last := ""
	for asked := false; ; {
		targets := g.Targets()
		if len(targets) > 0 {
			err := g.join(ctx, targets)
			switch {
			case ctx.Err() != nil:
				return
			case err == nil:
				last = ""
			case err.Error() != last:
				last = err.Error()
				g.log.Info("Looking for brokers", "addresses", targets, "err", strings.Join(strings.Fields(last), " "))
			}
		}
		if !asked && (g.opt.Self.Expect != 1 || len(g.opt.Join) == 0 || len(g.serf.Members()) > 1 || g.onlyItself(ctx, targets)) {
			asked = true
			for g.eventsPending() { // wait until eventLoop has seen all members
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

// join contacts the given addresses, and fails unless one has answered. It resolves their names itself, because
// memberlist would ask DNS before it reads the hosts file.
func (g *Membership) join(ctx context.Context, targets []string) error {
	addresses, unresolved := resolveAll(ctx, targets, net.DefaultResolver.LookupHost)
	joined, err := g.serf.Join(addresses, true)
	if joined > 0 {
		return nil
	}
	return errors.Join(unresolved, err)
}

// eventsPending reports whether Serf has members that eventLoop has not processed yet. Even a member that has since
// failed may reveal an existing cluster.
func (g *Membership) eventsPending() bool {
	members := g.serf.Members()
	g.mu.Lock()
	defer g.mu.Unlock()
	return slices.ContainsFunc(members, func(m serf.Member) bool {
		_, heard := g.members[m.Name]
		return !heard
	})
}

// Targets returns the addresses to join: those at which no live member is known. The --join addresses come first,
// because addresses are tried in order and former peers may be gone permanently.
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

// Forget drops the addresses of dead brokers for which the function gone returns true, so that joinLoop stops trying
// them. Their entries in g.members are kept until Serf reaps them, because eventsPending compares g.members with Serf's
// list.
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

// Leave announces that this broker is leaving, and stops gossip.
func (g *Membership) Leave() {
	g.leaving.Store(true)
	if g.serf.NumNodes() > 1 { // Serf waits for the message to spread, even if there is no other member
		if err := g.serf.Leave(); err != nil {
			g.log.Debug("Leaving gossip", "err", err)
		}
	}
	g.Kill()
}

// Kill stops gossip without notifying the others.
func (g *Membership) Kill() {
	g.stop()
	if g.serf != nil {
		_ = g.serf.Shutdown()
	}
	g.wg.Wait()
}
