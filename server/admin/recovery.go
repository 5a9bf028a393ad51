package admin

import (
	"context"
	"net/http"
	"strconv"
	"time"

	"github.com/balsa-broker/balsa/cluster/api"
)

const recoveryTimeout = 30 * time.Second

// recovery responds to GET with the recovery plan of a partition. POST executes the plan. A path without a partition
// covers all partitions of the topic that need recovery, and a path without a topic covers all topics.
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
		writeText(w, http.StatusBadRequest, "partition and node are numbers\n")
		return
	}
	accept := r.Method == http.MethodPost
	if accept && r.Header.Get(api.AcceptHeader) != "yes" {
		writeText(w, http.StatusForbidden, "the header "+api.AcceptHeader+": yes is missing\n")
		return
	}
	ctx, cancel := context.WithTimeout(r.Context(), recoveryTimeout)
	defer cancel()
	plan, err := s.o.Recovery(ctx, r.PathValue("topic"), int32(part), int32(node), accept)
	auditURL(r, err)
	writeResult(w, plan, err)
}
