package peers

import (
	"log/slog"
	"sync"

	"github.com/balsa-broker/balsa/cluster/gossip"
	"github.com/balsa-broker/balsa/cluster/health"
)

// peerLog logs the state of the other brokers, and tells a planned stop from a failure (docs/design/logging.md). It is
// safe for concurrent use.
type peerLog struct {
	log     *slog.Logger
	members func() map[int32]gossip.Member
	stops   *plannedStops

	faulty sync.Map // the IDs of the brokers that were logged as sick
}

// stopping reports whether a broker stops, or has stopped, on purpose. An older broker only leaves gossip.
func (l *peerLog) stopping(id int32) bool {
	return l.stops.lasts(id) || l.members()[id].Left
}

func (l *peerLog) up(id int32) { l.log.Info("Broker is up", "peer", id) }

func (l *peerLog) down(id int32) {
	l.faulty.Delete(id)
	if l.stopping(id) {
		l.log.Info("Broker has shut down", "peer", id)
	} else {
		l.log.Warn("Broker is down", "peer", id)
	}
}

func (l *peerLog) sick(id int32, state health.State) {
	l.faulty.Store(id, true)
	l.log.Warn("Broker is alive but does not work", "peer", id, "reason", state.String())
}

func (l *peerLog) works(id int32) {
	if _, was := l.faulty.LoadAndDelete(id); was {
		l.log.Info("Broker works again", "peer", id)
	}
}
