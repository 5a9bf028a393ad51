package zeromq

import (
	"fmt"
	"time"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/internal/drops"
	"github.com/balsa-broker/balsa/service/gateway"
)

// ZMTP cannot report an error to an application, so each endpoint keeps its errors for the operator.

// maxReason limits the length of an error in the status and in an answer.
const maxReason = 400

func reasonOf(err error) string {
	if err == nil {
		return ""
	}
	return fmt.Sprintf("%.*s", maxReason, err.Error())
}

func (e *endpoint) status() api.Endpoint {
	e.mu.Lock()
	defer e.mu.Unlock()
	state := e.state
	if state.State == api.EndpointConnecting && state.Peers > 0 {
		state.State, state.Problem = api.EndpointConnected, ""
	}
	return state
}

// laggingSubscribers returns, for each endpoint, the subscribers that are on the broker's board of holdups.
func (s *Server) laggingSubscribers() map[*endpoint]*api.Lagging {
	subscribers := map[string]*conn{}
	for c := range s.conns.All() {
		if !c.ready.Load() {
			continue
		}
		if _, subscribes := c.role.(*subscriber); subscribes {
			subscribers[c.name()] = c
		}
	}
	if len(subscribers) == 0 {
		return nil
	}

	// The board lists the oldest first, and may have a subscriber for several reasons.
	lagging := map[*endpoint]*api.Lagging{}
	for _, h := range s.Gateway.Memory().Holdups.List() {
		c := subscribers[h.Client]
		if c == nil {
			continue
		}
		delete(subscribers, h.Client)
		if lagging[c.e] == nil {
			seconds := int64(time.Since(h.Since).Seconds())
			lagging[c.e] = &api.Lagging{Peer: c.peer, Seconds: seconds, Reason: string(h.Reason)}
		}
		lagging[c.e].Count++
	}
	return lagging
}

func (e *endpoint) setState(state string, problem error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if problem != nil && e.state.Problem == "" {
		e.s.Logger.Warn("a ZeroMQ endpoint is down", "endpoint", e.Name(), "topic", e.state.Topic, "err", problem)
	}
	e.state.State, e.state.Problem = state, reasonOf(problem)
}

func (e *endpoint) countPeer(change int) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.state.Peers += change
}

func (e *endpoint) countBlocked(change int) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.state.Blocked += change
}

func (e *endpoint) noteRefused(peer string, reason error) {
	e.s.metrics.refused.Inc()
	e.note(&e.state.Refused, 1, peer, reason)
}

// noteDropped logs only the first of a series of dropped messages.
func (e *endpoint) noteDropped(count int, peer string, reason error) {
	e.s.metrics.dropped.Add(float64(count))
	if t := e.s.Node.Image().TopicByID(e.topicID); t != nil {
		e.s.Gateway.Drops().Add(gateway.OwnerOf(t), drops.Refused, int64(count))
	}
	if previous := e.note(&e.state.Dropped, count, peer, reason); time.Since(previous) > time.Minute {
		e.s.Logger.Warn("dropping ZeroMQ messages", "endpoint", e.Name(), "remote", peer, "err", reason)
	}
}

func (e *endpoint) note(in *api.Incidents, count int, peer string, reason error) (previous time.Time) {
	e.mu.Lock()
	defer e.mu.Unlock()
	previous = in.Time
	*in = api.Incidents{Count: in.Count + int64(count), Time: time.Now(), Peer: peer, Reason: reasonOf(reason)}
	return previous
}
