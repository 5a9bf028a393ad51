package admin

import (
	"net/http"
	"time"

	"github.com/balsa-broker/balsa/cluster/api"
)

// recentIncident is how long a refused ZeroMQ peer or a dropped message shows in the status of the cluster.
const recentIncident = time.Minute

func (s *Server) listEndpoints(w http.ResponseWriter, _ *http.Request) {
	if all := s.o.ZeroMQ(); all != nil {
		writeCompact(w, all)
	} else {
		writeText(w, http.StatusServiceUnavailable, "the broker is starting\n")
	}
}

// troubledEndpoints returns the endpoints that are down or have had incidents, without the incidents that are old.
func (s *Server) troubledEndpoints() (troubled []api.Endpoint) {
	if s.o.ZeroMQ == nil {
		return nil
	}
	for _, e := range s.o.ZeroMQ() {
		for _, in := range []*api.Incidents{&e.Refused, &e.Dropped} {
			if time.Since(in.Time) > recentIncident {
				*in = api.Incidents{}
			}
		}
		if e.Problem != "" || e.Refused.Count+e.Dropped.Count > 0 {
			troubled = append(troubled, e)
		}
	}
	return troubled
}
