package consumer

import (
	"slices"
	"time"

	clusterwire "github.com/balsa-broker/balsa/cluster/wire"
	"github.com/balsa-broker/balsa/service/queue/ledger"
	"github.com/balsa-broker/balsa/service/queue/rpc"
)

// A session has one request in flight. At a distance, an acknowledgement would wait for most of a round trip and a
// commit before it is even sent, and would block its part of the prefetch meanwhile. If that limits a consumer,
// acknowledgements are sent ahead, in further requests.
//
// Such a request repeats all commands that are not known to be committed, and the ledger skips those that it has (rule
// Q1). It may therefore be lost or overtake another one. Its answer is ignored: the session's next request confirms it.

const (
	// maxAhead is how many requests may be sent ahead during one request.
	maxAhead = 3
	// minAheadRoundTrip is the distance from which sending ahead is worth its requests.
	minAheadRoundTrip = time.Millisecond
)

// aheadIntervalLocked returns the time between the requests that are sent ahead, or 0 if none should be. That is so if
// the distance is only a small part of a commit, as in an overloaded cluster.
func (x *session) aheadIntervalLocked() time.Duration {
	interval := min(x.commitTimes[0], x.commitTimes[1]) / (maxAhead + 1)
	if x.leader < 0 || !x.onlySettlesLocked() || x.s.Node.RoundTrip(x.leader) < max(interval, minAheadRoundTrip) {
		return 0
	}
	return interval
}

// onlySettlesLocked reports whether all uncommitted commands may be sent ahead. Other commands have results, which only
// the answer to their first request reports.
func (x *session) onlySettlesLocked() bool {
	hasResult := func(c ledger.Command) bool { return c.Kind != ledger.Settle }
	return x.annotated == 0 && len(x.commands) <= sendAtOnce && !slices.ContainsFunc(x.commands, hasResult)
}

// ask sends the session's request. With an interval, acknowledgements are sent ahead until it is answered.
func (x *session) ask(request []byte, interval time.Duration) ([]byte, error) {
	if interval > 0 {
		answered := make(chan struct{})
		defer close(answered)
		x.s.Go(func() { x.sendAhead(interval, answered) })
	}
	return x.s.rpc.Ask(x.s.Ctx, clusterwire.KindLedger, request, rpc.Once)
}

func (x *session) sendAhead(interval time.Duration, answered <-chan struct{}) {
	for range maxAhead {
		select {
		case <-time.After(interval):
		case <-answered:
			return
		}
		if request := x.aheadRequest(); request != nil {
			x.s.Go(func() { _, _ = x.s.rpc.Ask(x.s.Ctx, clusterwire.KindLedger, request, rpc.Once) })
		}
	}
}

// aheadRequest turns the collected outcomes into commands, and returns a request with all commands. It returns nil if
// the outcomes can or must wait.
func (x *session) aheadRequest() []byte {
	x.mu.Lock()
	defer x.mu.Unlock()
	if !x.prefetchIsShortLocked() {
		return nil
	}

	x.takeSettledLocked()
	x.sendLocked(true) // The session's request may just have been answered.
	if len(x.commands) == 0 || !x.onlySettlesLocked() {
		return nil
	}
	return ledger.AppendCommands(rpc.Request(x.key, rpc.OpCommands), x.commands)
}

// prefetchIsShortLocked reports whether a consumer with collected outcomes uses half of its prefetch, including the
// deliveries whose outcomes are on their way.
func (x *session) prefetchIsShortLocked() bool {
	onTheWay := map[uint64]int{}
	for _, c := range x.commands {
		for _, r := range c.Ranges {
			onTheWay[c.Consumer] += int(min(r.Last-r.First+1, maxPrefetch))
		}
	}
	return slices.ContainsFunc(x.settling, func(p *partitionConsumer) bool {
		return !p.once && p.usesHalfOfPrefetchLocked(onTheWay[p.id])
	})
}
