package inspect

import (
	"context"
	"maps"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/service/queue/ledger"
	"github.com/balsa-broker/balsa/service/queue/refusal"
	"github.com/balsa-broker/balsa/service/queue/rpc"
	"github.com/balsa-broker/balsa/service/queue/topology"
)

// This file has the steps of a redrive that run on the leader of the dead-letter queue. A redrive does not act as a
// consumer: the leader reads the messages, and removes a message once its target has confirmed it. All other messages
// keep their position, their delivery count and their redelivered flag.

// claim reserves a partition for one mover (a running redrive). Two concurrent movers would publish the same messages
// twice.
type claim struct {
	mover uint64
	until time.Time
}

// claimTime is how long a claim lasts unless it is renewed.
const claimTime = 15 * time.Second

// claim takes or renews a mover's claim, and returns false if another mover holds it. A duration of 0 releases the
// claim.
func (s *Inspector) claim(key meta.PartitionKey, mover uint64, d time.Duration) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := time.Now()
	maps.DeleteFunc(s.claims, func(_ meta.PartitionKey, c claim) bool { return !c.until.After(now) })
	if c, taken := s.claims[key]; taken && c.mover != mover {
		return false
	}
	s.claims[key] = claim{mover, now.Add(d)}
	return true
}

// waitingAtOnce bounds the messages that one step chooses from.
const waitingAtOnce = 20_000

// waiting returns the next offsets of messages that wait for a consumer and can be removed. The result `rest` is the
// offset at which the next step begins.
func (at *localPartition) waiting(ctx context.Context, q *scanRequest) (offsets []int64, rest int64, err error) {
	l := at.leadership
	if l == nil {
		return nil, 0, refusal.Errorf(refusal.Invalid, "'%s' is a stream", topology.Name(at.topic))
	}
	if q.Mover != 0 && !at.s.claim(at.key, q.Mover, claimTime) {
		return nil, 0, refusal.Errorf(refusal.Locked, "the messages of queue '%s' are being moved already",
			topology.Name(at.topic))
	}
	l.AwaitAdmitted(ctx)
	var limit int64
	l.View(func(state *ledger.Ledger) {
		rest, limit = state.AdmissionEnd(), state.Setting(ledger.PendingLimit)
		if state.Setting(ledger.NeedsAdmission) != 0 {
			rest = state.Next() // the leader has not examined later messages yet, and they may be delayed
		}
		if rest >= state.End() || rest > q.Below {
			rest = q.Below
		}
		offsets = state.Waiting(q.From, rest, waitingAtOnce)
	})
	if len(offsets) == waitingAtOnce {
		rest = offsets[len(offsets)-1] + 1
	}
	if err := ctx.Err(); err != nil {
		return nil, 0, err
	}
	if !l.Active() {
		return nil, 0, rpc.ErrNotLeader
	}
	if rest <= q.From {
		return nil, 0, refusal.Errorf(refusal.Invalid, "only the first %d messages of queue '%s' can be chosen from",
			limit, topology.Name(at.topic))
	}
	return offsets, rest, nil
}

// dropRequest removes messages that were moved. It also renews or releases the mover's claim.
type dropRequest struct {
	Mover   uint64  `json:"mover"`
	Offsets []int64 `json:"offsets,omitempty"` // sorted
	Last    bool    `json:"last,omitempty"`
}

// drop removes messages and returns how many. It skips a message that a consumer has taken meanwhile.
func (at *localPartition) drop(ctx context.Context, q *dropRequest) (dropped int64, err error) {
	keep := claimTime
	if q.Last {
		keep = 0
	}
	at.s.claim(at.key, q.Mover, keep) // remove the moved messages even if another mover now has the claim
	if len(q.Offsets) == 0 {
		return 0, nil
	}
	if len(q.Offsets) > scanMessages {
		return 0, refusal.Errorf(refusal.Invalid, "%d messages are too many for one step", len(q.Offsets))
	}
	var ranges []ledger.Range
	for _, offset := range q.Offsets {
		if last := len(ranges) - 1; last >= 0 && ranges[last].Last+1 == uint64(offset) {
			ranges[last].Last++
		} else {
			ranges = append(ranges, ledger.Range{First: uint64(offset), Last: uint64(offset)})
		}
	}
	// A ledger stores its backlog as one range of offsets, so it can remove only the first messages of the backlog. To
	// remove others, turn on admission, with which the ledger tracks each message separately.
	l, last := at.leadership, ranges[len(ranges)-1]
	var next int64
	l.View(func(state *ledger.Ledger) { next = state.Next() })
	if int64(last.First) > next {
		if !l.RequireAdmission() {
			return 0, rpc.ErrNotLeader
		}
		if l.AwaitAdmitted(ctx); ctx.Err() != nil {
			return 0, ctx.Err()
		}
	}
	return l.Remove(ranges...)
}
