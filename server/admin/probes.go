package admin

import (
	"net/http"

	"github.com/balsa-broker/balsa/cluster/api"
)

// isProbe reports whether a path is for supervisors and load balancers, which have no credentials.
func isProbe(path string) bool {
	return path == "/healthz" || path == "/readyz" || path == api.InSyncProbe
}

// healthz is the liveness probe. It succeeds as long as the process runs, regardless of the state of the cluster.
func (s *Server) healthz(w http.ResponseWriter, _ *http.Request) { writeText(w, http.StatusOK, "ok\n") }

// readyz is the readiness probe for load balancers.
func (s *Server) readyz(w http.ResponseWriter, _ *http.Request) {
	var err error
	if s.o.Ready != nil {
		err = s.o.Ready()
	}
	writeReadiness(w, err)
}

// inSync is the readiness probe for orchestrators.
func (s *Server) inSync(w http.ResponseWriter, r *http.Request) {
	writeReadiness(w, s.o.InSync(r.Context()))
}

func writeReadiness(w http.ResponseWriter, err error) {
	if err != nil {
		writeText(w, http.StatusServiceUnavailable, api.NotReady+err.Error()+"\n")
		return
	}
	writeText(w, http.StatusOK, "ready\n")
}
