package admin

import (
	"context"
	"encoding/json"
	"net/http"
	"strconv"
	"time"

	"github.com/balsa-broker/balsa/cluster/api"
)

const rebuildTimeout = 30 * time.Second

// rebuild responds to GET with the plan for rebuilding a replica. POST starts the rebuild.
func (s *Server) rebuild(w http.ResponseWriter, r *http.Request) {
	part, err := strconv.ParseInt(r.PathValue("partition"), 10, 32)
	node, nodeErr := strconv.ParseInt(r.PathValue("node"), 10, 32)
	if err != nil || nodeErr != nil {
		writeText(w, http.StatusBadRequest, "partition and node are numbers\n")
		return
	}
	do := r.Method == http.MethodPost
	if do && r.Header.Get(api.RebuildHeader) != "yes" {
		writeText(w, http.StatusForbidden, "the header "+api.RebuildHeader+": yes is missing\n")
		return
	}
	ctx, cancel := context.WithTimeout(r.Context(), rebuildTimeout)
	defer cancel()
	answer, err := s.o.Rebuild(ctx, r.PathValue("topic"), int32(part), int32(node), do)
	auditURL(r, err)
	writeResult(w, answer, err)
}

// writeResult responds with the result of an operation as JSON, or with its error.
func writeResult(w http.ResponseWriter, v any, err error) {
	if err != nil {
		writeText(w, http.StatusConflict, err.Error()+"\n")
		return
	}
	body, err := json.MarshalIndent(v, "", "  ")
	if err != nil {
		writeText(w, http.StatusInternalServerError, "cannot encode the answer\n")
		return
	}
	w.Header().Set("Content-Type", "application/json")
	_, _ = w.Write(append(body, '\n')) // fails only if the client has disconnected
}
