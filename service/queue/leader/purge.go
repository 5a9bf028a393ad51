package leader

import (
	"context"
	"math"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/service/queue/ledger"
)

// purge removes all messages that no consumer holds, and returns their number.
func (l *Leadership) purge(ctx context.Context) (removed int64, err error) {
	if l.standby.Load() {
		return 0, errStandby
	}
	p := &proposal{alone: true, commands: l.s.purgeCommands(math.MaxInt64)}
	if err := l.propose(p); err != nil {
		return 0, err
	}

	// After a failure, retention deletes the messages later.
	_ = l.log.DropSettled(ctx)
	return p.removed, nil
}

// purgeCommands returns the commands that remove the messages below an offset, and hide them from readers of the log.
// The log start cannot hide them, because it passes no unacknowledged message.
func (s *Leaders) purgeCommands(below int64) []ledger.Command {
	commands := []ledger.Command{{
		Kind: ledger.Remove, Reason: ledger.ReasonPurged, Ranges: []ledger.Range{{First: 0, Last: uint64(below - 1)}},
	}}
	if s.Node.Image().Feature(meta.FeatureBalsa) >= meta.ClosedLevel {
		commands = append(commands, ledger.Command{Kind: ledger.Set, Setting: ledger.Purged, Value: below})
	}
	return commands
}
