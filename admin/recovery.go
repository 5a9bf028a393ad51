package admin

import (
	"context"
	"net/http"
	"strconv"
	"time"

	"github.com/balsa-broker/balsa/api"
)

const recoveryTimeout = 30 * time.Second

// recovery answers GET with the plan of a partition's recovery. POST carries it out. Without a partition in the path it does so for all
// partitions of the topic that need it, and without a topic for those of all topics.
func (s *Server) recovery(w http.ResponseWriter, r *http.Request) {
	part, node, err := int64(-1), int64(-1), error(nil)
	if v := r.PathValue("partition"); v != "" {
		var n uint64
		n, err = strconv.ParseUint(v, 10, 31)
		part = int64(n)
	}
	if v := r.URL.Query().Get("node"); v != "" && err == nil {
		node, err = strconv.ParseInt(v, 10, 32)
	}
	if err != nil {
		text(w, http.StatusBadRequest, "partition and node are numbers\n")
		return
	}
	accept := r.Method == http.MethodPost
	if accept && r.Header.Get(api.AcceptHeader) != "yes" {
		text(w, http.StatusForbidden, "the header "+api.AcceptHeader+": yes is missing\n")
		return
	}
	ctx, cancel := context.WithTimeout(r.Context(), recoveryTimeout)
	defer cancel()
	plan, err := s.o.Recovery(ctx, r.PathValue("topic"), int32(part), int32(node), accept)
	answerJSON(w, plan, err)
}
