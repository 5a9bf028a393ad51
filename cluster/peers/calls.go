package peers

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/balsa-broker/balsa/cluster/health"
	"github.com/balsa-broker/balsa/cluster/wire"
	"github.com/balsa-broker/balsa/internal/retry"
	"github.com/balsa-broker/balsa/internal/work"
)

// Call sends a request to a broker, which may be this one, and waits for the response. The payload may be reused when
// Call returns.
func (pv *View) Call(ctx context.Context, node int32, k wire.Kind, payload []byte) ([]byte, error) {
	return pv.mux.Call(ctx, node, k, payload)
}

// AskEach sends each broker its request concurrently, and returns when all have answered or failed. A broker that does
// not answer within the timeout is skipped. The callback heard receives each response as soon as it arrives, because
// the measurement of clocks depends on the round-trip time.
func (pv *View) AskEach(
	ctx context.Context, timeout time.Duration, k wire.Kind, questions map[int32][]byte,
	heard func(node int32, answer []byte),
) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	arrivals := work.StartAll(slices.Collect(maps.Keys(questions)), func(node int32) ([]byte, error) {
		return pv.Call(ctx, node, k, questions[node])
	})
	for range len(questions) {
		if o := <-arrivals; o.Err != nil {
			pv.log.Debug("Request to a broker failed", "peer", o.Node, "kind", k, "err", o.Err)
		} else {
			heard(o.Node, o.Result)
		}
	}
}

// Broadcast notifies the other live brokers. It does not wait.
func (pv *View) Broadcast(k wire.Kind, payload []byte) {
	for _, id := range pv.alive.Peers() {
		pv.mux.Notify(id, k, payload)
	}
}

// Resolve returns a broker's address. It tries gossip, then the broker's registration, then the addresses saved before
// the last restart.
func (pv *View) Resolve(node int32) (string, bool) {
	if !pv.IsStarted() {
		return "", false
	}
	if m, ok := pv.gossip.Member(node); ok && m.ClusterAddr != "" {
		return m.ClusterAddr, true
	}
	if b := pv.metadata.Image().Brokers[node]; b != nil && b.ClusterAddr != "" {
		return b.ClusterAddr, true
	}
	if h, ok := pv.gossip.Hint(node); ok && h.Cluster != "" {
		return h.Cluster, true
	}
	return "", false
}

// MayRelay reports whether a relay is worth trying.
func (pv *View) MayRelay(node int32) bool {
	return pv.IsStarted() && len(pv.metadata.Image().Brokers) > 0 && pv.Alive(node)
}

// PingLoop periodically tells every known broker that this one is alive.
func (pv *View) PingLoop(ctx context.Context) {
	for retry.Sleep(ctx, pv.timing.Ping) == nil {
		pv.checkHealth()
		pv.pingAll()
		pv.alive.Tick(pv.timing.Ping)
	}
}

// pingAll pings every known broker. It does not wait.
func (pv *View) pingAll() {
	ping := pv.Ping()
	for _, id := range pv.knownBrokers() {
		pv.mux.Notify(id, wire.KindPing, ping)
	}
}

// Ping returns the payload of a ping: 1 if the disk is full, the offer to stand in, a health.Report, and the sizes of
// the disk.
func (pv *View) Ping() []byte {
	ping := []byte{0, byte(pv.offer.Load())}
	if pv.disk.FoundFull() {
		ping[0] = 1
	}
	return appendSizes(pv.healthReport().Append(ping), pv.disk.LastChecked())
}

// RecordPing records what another broker's ping reports, and returns its offer to stand in, if it has one.
func (pv *View) RecordPing(from int32, ping []byte) (offer uint8, ok bool) {
	pv.others.recordPing(from, ping)
	if len(ping) <= 1 {
		pv.health.Pinged(from, nil)
		return 0, false
	}
	pv.health.Pinged(from, health.ParseReport(ping[2:]))
	return ping[1], true
}

// SetOffer sets the offer to stand in that this broker's pings carry. A change is sent to all brokers at once.
func (pv *View) SetOffer(offer uint8) {
	if pv.offer.Swap(uint32(offer)) != uint32(offer) {
		pv.pingAll()
	}
}

func (pv *View) healthReport() health.Report {
	return health.Report{
		Hung: pv.diskProbe.Hung.Load(), Stalled: pv.diskProbe.Stalled.Load(),
		Stored: pv.opt.Memory.StoredLevel(), Pressure: pv.opt.Memory.Pressure(), Version: pv.metadata.Image().Version,
	}
}

// checkHealth is called once in each ping interval.
func (pv *View) checkHealth() {
	pv.diskProbe.Tick(pv.timing.Ping, pv.timing.Stall)
	pv.health.Tick(pv.timing.Ping, pv.knownBrokers(), pv.healthReport())
}

// ProbeDisk writes to this broker's disk periodically, until ctx ends.
func (pv *View) ProbeDisk(ctx context.Context) {
	pv.diskProbe.Run(ctx, pv.opt.FS, pv.opt.ProbeFile, pv.timing.Probe)
}
