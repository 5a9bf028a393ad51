package zeromq

import (
	"context"
	"sync"
	"time"

	"github.com/balsa-broker/balsa/cluster/api"
)

// surveyTimeout is how long another broker may take to report its endpoints.
const surveyTimeout = 3 * time.Second

// survey is what the other brokers have last reported. All diallers of a broker share it.
type survey struct {
	mu        sync.Mutex // guards the fields below, and is held while the brokers are asked
	taken     time.Time
	connected map[string]bool // by the name of the endpoint
}

// connectedElsewhere reports whether another broker is connected to the peer of an endpoint. A broker that is down or
// does not answer counts as not connected.
func (s *Server) connectedElsewhere(endpoint string) bool {
	s.survey.mu.Lock()
	defer s.survey.mu.Unlock()
	if time.Since(s.survey.taken) >= checkInterval {
		s.survey.connected = s.askBrokers()
		s.survey.taken = time.Now()
	}
	return s.survey.connected[endpoint]
}

// askBrokers returns the endpoints to whose peers other brokers are connected.
func (s *Server) askBrokers() map[string]bool {
	ctx, cancel := context.WithTimeout(s.ctx, surveyTimeout)
	defer cancel()

	// Ask all at once, so that a slow broker does not use up the time of the others.
	brokers := s.Node.LiveBrokers()
	answers := make([][]api.Endpoint, len(brokers))
	var asking sync.WaitGroup
	for i, id := range brokers {
		if id != s.Node.Self() {
			asking.Go(func() { answers[i], _ = s.Peer(id).ZeroMQ(ctx) })
		}
	}
	asking.Wait()

	connected := map[string]bool{}
	for _, states := range answers {
		for _, state := range states {
			if state.State == api.EndpointConnected {
				connected[state.Endpoint] = true
			}
		}
	}
	return connected
}
