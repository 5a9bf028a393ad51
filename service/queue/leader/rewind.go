package leader

import (
	"context"

	"github.com/balsa-broker/balsa/service/queue/ledger"
	"github.com/balsa-broker/balsa/service/queue/rpc"
)

// rewind makes the messages that were stored at or after a time ready again, unless preview is set.
func (l *Leadership) rewind(ctx context.Context, since int64, preview bool) (done rpc.Rewound, err error) {
	if err := l.verify(ctx); err != nil {
		return done, err
	}
	limits := l.syncSettings()
	if limits == nil {
		return done, rpc.ErrNotLeader
	}

	// Find the first message. A purge has hidden the records below it from all readers.
	from, at, _, err := l.log.OffsetForTime(ctx, since)
	if err != nil {
		return done, err
	}
	var end int64
	retained := max(l.log.LogStart(), l.Purged())
	l.View(func(state *ledger.Ledger) {
		end = state.End()
		if from < 0 {
			from = end
		}
		from = max(from, retained)
		done.Messages, done.Waiting = state.Replayed(from), state.Unsettled()
	})
	done.Truncated = retained > 0 && from == retained
	if done.Messages == 0 {
		return done, nil
	}

	// The offset may be that of a transaction's marker, which has only the queue's TTL.
	first, err := l.messages.read(l, from, end)
	if err != nil {
		first = stored{offset: from, time: at}
	}
	now, _ := l.s.Clock()
	done.First, done.Expired = first.time, l.deadline(&first, limits) <= now
	if preview {
		return done, nil
	}

	err = l.propose(&proposal{commands: []ledger.Command{{Kind: ledger.Set, Setting: ledger.Replay, Value: from}}})
	return done, err
}

// noticeRewind makes the maintenance measure the backlog again.
func (l *Leadership) noticeRewind() {
	l.forgetBacklog()
	l.schedule(0)
}
