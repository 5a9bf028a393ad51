package leader

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	clusterwire "github.com/balsa-broker/balsa/cluster/wire"
	"github.com/balsa-broker/balsa/internal/binfields"
	"github.com/balsa-broker/balsa/internal/drops"
	"github.com/balsa-broker/balsa/service/queue/ledger"
	"github.com/balsa-broker/balsa/service/queue/rpc"
)

// serveLedger runs a ledger operation for a gateway, and answers with an rpc.Status.
func (s *Leaders) serveLedger(ctx context.Context, from int32, payload []byte) ([]byte, error) {
	key, rest, err := rpc.ReadKey(payload)
	if err != nil || len(rest) == 0 {
		return nil, clusterwire.ErrMalformed
	}
	l := s.LeadershipOf(key)
	if l == nil || !l.Active() {
		return nil, rpc.ErrNotLeader
	}
	op, r := rest[0], binfields.Reader{Rest: rest[1:]}
	var st rpc.Status
	switch op {
	case rpc.OpCommands:
		commands, err := ledger.ReadCommands(r.Rest)
		if err != nil {
			return nil, err
		}
		if len(commands) == 0 {
			l.wakeToDeliver()
		} else {
			s.noteContact(from, rpc.IncarnationOf(commands[0].Session.Number))
			if !l.prepareCommands() {
				return nil, rpc.ErrNotLeader
			}
			if slices.ContainsFunc(commands, func(c ledger.Command) bool { return c.Drain || isGet(c) }) {
				l.AwaitAdmitted(ctx)
			}
			if err := l.propose(&proposal{commands: commands}); err != nil {
				return nil, err
			}
		}
		l.View(func(state *ledger.Ledger) {
			st.Refusals, st.Drains = refusals(state, commands), drains(state, commands)
		})
	case rpc.OpStatus:
		if l.autoDeleting() {
			l.schedule(0)
			return nil, rpc.ErrNotLeader // the gateway retries until it learns that the queue is deleted
		}
		if len(r.Rest) > 0 && r.Byte() == rpc.UnlessReady {
			// The commit of the get that follows will confirm the leader.
			l.expireNow(ctx)
			assigns := true
			l.View(func(state *ledger.Ledger) { st.Ready, assigns = state.Ready(), state.Assigns() })
			if st.Ready > 0 {
				if !assigns { // polling a paused queue must log nothing
					st.Ready = 0
				}
				l.markUsed()
				return st.Append(nil), nil
			}
		}
		if err = l.verify(ctx); err == nil {
			l.markUsed()
			l.AwaitAdmitted(ctx)
			l.expireNow(ctx)
		}
	case rpc.OpDemand:
		l.View(func(state *ledger.Ledger) {
			st.Ready, st.Open = state.Ready(), state.Assigns() && state.HasIdleConsumer(0)
			st.Consumers, st.Unacked = int64(state.Consumers()), state.Unsettled()-st.Ready
		})
		return st.Append(nil), nil
	case rpc.OpFollowPause:
		l.forgetOptions()
		if l.currentLimits(); !l.settingsLogged() && !l.asleepAndEmpty() {
			err = rpc.ErrNotLeader
		}
	case rpc.OpLineage:
		q := rpc.ReadQuestion(&r)
		if !r.Bad {
			return l.serveLineage(ctx, q)
		}
	case rpc.OpRewind:
		since, preview := r.Varint(), r.Byte() != 0
		if !r.Bad {
			done, err := l.rewind(ctx, since, preview)
			return done.Append(nil), err
		}
	case rpc.OpPurge:
		st.Removed, err = l.purge(ctx)
	case rpc.OpClose, rpc.OpReopen:
		condition := int64(0)
		if op == rpc.OpClose {
			condition = int64(r.Uvarint()&(1<<ledger.CloseBits-1)) | s.processOf(from)<<ledger.CloseBits
		}
		err = l.propose(&proposal{commands: []ledger.Command{{Kind: ledger.Set, Setting: ledger.Closed, Value: condition}}})
		l.schedule(0) // see reopenAbandoned
	case rpc.OpCancelDelayed:
		st.Removed, err = l.cancelDelayed(r.Varint(), string(r.Rest))
	case rpc.OpReread:
		return l.serveReread(ctx, from, &r)
	case rpc.OpGrantCredit:
		// The gateway may not know yet that electedEpoch has risen, so its earlier results are valid too.
		if !l.elected.spans(int32(r.Uvarint())) {
			return nil, rpc.ErrNotLeader
		}
		s.grantCredit(from, credit{l: l, session: r.Uvarint(), consumer: r.Uvarint(), received: r.Uvarint()})
	default:
		err = fmt.Errorf("%w: operation %d", clusterwire.ErrMalformed, op)
	}
	if err == nil && r.Bad {
		err = clusterwire.ErrMalformed
	}
	if err != nil {
		return nil, err
	}
	l.View(func(state *ledger.Ledger) {
		st.Session, st.LastCommand, st.Open = state.Session(from)
		st.Closed, st.Ready, st.Unacked, st.Consumers = state.Closed(), state.Ready(), state.Unacked(), int64(state.Consumers())
		if op == rpc.OpClose || op == rpc.OpStatus {
			st.Removed = state.Delayed() + state.Blocked()
		}
	})
	return st.Append(nil), nil
}

// refusals lists the Attach commands that the ledger has refused, and the gets that found no message.
func refusals(state *ledger.Ledger, commands []ledger.Command) (list []rpc.AttachRefusal) {
	for i := range commands {
		c := &commands[i]
		if c.Kind != ledger.Attach || c.Once && c.Prefetch == 0 {
			continue
		}
		who := ledger.Consumer{Session: c.Session, ID: c.Consumer}
		if c.Once {
			got := false
			state.EachUnacked(who, 0, func(ledger.Delivery) bool { got = true; return false })
			if err := state.CheckAttach(false, true); !got && err != nil {
				list = append(list, rpc.AttachRefusal{Consumer: c.Consumer, Reason: rpc.ReasonOf(err)})
			} else if !got {
				list = append(list, rpc.AttachRefusal{Consumer: c.Consumer, Reason: rpc.RefusedEmpty})
			}
		} else if !state.Attached(who) {
			list = append(list, rpc.AttachRefusal{Consumer: c.Consumer, Reason: rpc.ReasonOf(state.CheckAttach(c.Exclusive, false))})
		}
	}
	return list
}

// drains lists the results of the commands with Drain, and of the gets.
func drains(state *ledger.Ledger, commands []ledger.Command) (list []rpc.Drain) {
	for i := range commands {
		c := &commands[i]
		who := ledger.Consumer{Session: c.Session, ID: c.Consumer}
		result := rpc.Drain{Consumer: c.Consumer, Seq: c.Seq}
		switch {
		case c.Drain:
			result.Last = state.CreditUsed(who)
		case isGet(*c):
			state.EachUnacked(who, 0, func(d ledger.Delivery) bool {
				result.Last = d.Number
				return true
			})
		default:
			continue
		}
		list = append(list, result)
	}
	return list
}

func isGet(c ledger.Command) bool { return c.Once && c.Prefetch > 0 }

// cancelDelayed removes the delayed message that was published at the given offset. If the offset is negative, it
// removes all delayed messages with the given message ID. If both are given, the message must match both.
func (l *Leadership) cancelDelayed(offset int64, id string) (removed int64, err error) {
	l.AwaitAdmitted(l.ctx)
	for {
		if l.standby.Load() {
			return removed, errStandby
		}
		commands, err := l.cancellations(offset, id)
		if err != nil || len(commands) == 0 {
			return removed, err
		}
		p := &proposal{commands: commands, alone: true}
		err = l.propose(p)
		removed += p.removed
		l.countDropped(drops.Purged, p.removed)
		// If fewer messages were removed, one may have been relocated to a new offset in the meantime, so search again.
		if err != nil || p.removed == int64(len(commands)) {
			return removed, err
		}
	}
}

// cancellations returns the commands for cancelDelayed.
func (l *Leadership) cancellations(offset int64, id string) (commands []ledger.Command, err error) {
	type delayed struct{ offset, due int64 }
	var list []delayed
	var end int64
	l.View(func(state *ledger.Ledger) {
		end = state.End()
		state.EachDelayed(func(o, due int64) bool {
			if o == offset {
				list = []delayed{{o, due}}
			} else if o > offset {
				list = append(list, delayed{o, due})
			}
			return o != offset
		})
	})
	// Sort by offset, so that each batch is read only once.
	slices.SortFunc(list, func(a, b delayed) int { return cmp.Compare(a.offset, b.offset) })
	for _, d := range list {
		m, err := l.messages.read(l, d.offset, end)
		if errors.Is(err, rpc.ErrNoMessage) {
			continue
		}
		if err != nil {
			return nil, err
		}
		if (offset < 0 || d.offset == offset || m.first() == offset) &&
			((offset >= 0 && id == "") || m.message.HasID(id)) {
			commands = append(commands, ledger.Command{
				Kind: ledger.EndDelay, First: d.offset, Until: d.due,
				Discard: true,
			})
		}
	}
	return commands, nil
}
