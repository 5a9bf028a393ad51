package admin

import (
	"context"
	"encoding/json"
	"net/http"
	"strconv"
	"time"

	"github.com/balsa-broker/balsa/api"
)

const rebuildTimeout = 30 * time.Second

// rebuild answers GET with what the rebuild of a replica would do. POST begins it.
func (s *Server) rebuild(w http.ResponseWriter, r *http.Request) {
	part, err := strconv.ParseInt(r.PathValue("partition"), 10, 32)
	node, nodeErr := strconv.ParseInt(r.PathValue("node"), 10, 32)
	if err != nil || nodeErr != nil {
		text(w, http.StatusBadRequest, "partition and node are numbers\n")
		return
	}
	do := r.Method == http.MethodPost
	if do && r.Header.Get(api.RebuildHeader) != "yes" {
		text(w, http.StatusForbidden, "the header "+api.RebuildHeader+": yes is missing\n")
		return
	}
	ctx, cancel := context.WithTimeout(r.Context(), rebuildTimeout)
	defer cancel()
	answer, err := s.o.Rebuild(ctx, r.PathValue("topic"), int32(part), int32(node), do)
	answerJSON(w, answer, err)
}

// answerJSON answers with the result of an operation, or with its error.
func answerJSON(w http.ResponseWriter, v any, err error) {
	if err != nil {
		text(w, http.StatusConflict, err.Error()+"\n")
		return
	}
	body, err := json.MarshalIndent(v, "", "  ")
	if err != nil {
		text(w, http.StatusInternalServerError, "cannot encode the answer\n")
		return
	}
	w.Header().Set("Content-Type", "application/json")
	_, _ = w.Write(append(body, '\n')) // the client is gone: nobody to tell
}
