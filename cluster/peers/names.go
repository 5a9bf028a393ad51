package peers

import (
	"net"
	"time"
)

// This file deals with brokers that get a new IP address at each start, while resolvers still have the old one for
// their names (Options.DNSCache).

// publishDelay is how long after the start of a broker its name may still be published with the old address.
const publishDelay = 5 * time.Second

// NameMayBeStale reports whether another broker has started so recently that clients may not reach it by name.
func (pv *View) NameMayBeStale(id int32) bool {
	if pv.opt.DNSCache == 0 || id == pv.self {
		return false
	}
	// The start time is that of the other broker's clock. The age of the connection limits the effect of a wrong one.
	stale := pv.opt.DNSCache + publishDelay
	m, ok := pv.gossip.Member(id)
	return ok && pv.opt.Now().Sub(time.UnixMilli(int64(m.Run))) < stale && pv.LinkChanged(id, time.Now().Add(-stale))
}

// AvoidsOwnName reports whether this broker asks the others to stand in for it, because clients may not reach it by
// name yet.
func (pv *View) AvoidsOwnName() bool {
	return pv.opt.DNSCache > 0 && time.Since(pv.began) < pv.opt.DNSCache+publishDelay
}

// Shortcut returns the cluster port of a broker at the IP address that gossip has for it, which is never cached.
func (pv *View) Shortcut(id int32) (string, bool) {
	if pv.opt.DNSCache == 0 || !pv.IsStarted() {
		return "", false
	}
	m, ok := pv.gossip.Member(id)
	if !ok {
		return "", false
	}
	// A malformed address has an empty host.
	name, port, _ := net.SplitHostPort(m.ClusterAddr)
	ip, _, _ := net.SplitHostPort(m.GossipAddr)
	return net.JoinHostPort(ip, port), name != "" && net.ParseIP(name) == nil && net.ParseIP(ip) != nil
}
