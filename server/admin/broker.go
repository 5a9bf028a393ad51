package admin

import (
	"context"
	"net/http"
	"strconv"
	"time"

	"github.com/balsa-broker/balsa/cluster/api"
)

const brokerTimeout = 30 * time.Second

// broker applies an action to a broker and responds with that broker's state afterwards.
func (s *Server) broker(do api.BrokerAction) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		node, err := strconv.ParseInt(r.PathValue("node"), 10, 32)
		if err != nil || node < 0 {
			writeText(w, http.StatusBadRequest, "the broker is a number\n")
			return
		}
		if do != api.Inspect && !hasBrokerHeader(w, r) {
			return
		}
		ctx, cancel := context.WithTimeout(r.Context(), brokerTimeout)
		defer cancel()
		answer, err := s.o.Broker(ctx, int32(node), do)
		auditURL(r, err)
		writeResult(w, answer, err)
	}
}

// checklist responds with this broker's items of the production checklist.
func (s *Server) checklist(w http.ResponseWriter, r *http.Request) {
	var scraped time.Time
	if last := s.scraped.Load(); last != nil {
		scraped = *last
	}
	writeResult(w, s.o.Checklist(r.Context(), scraped), nil)
}

// safety responds with the brokers that can stop now.
func (s *Server) safety(w http.ResponseWriter, r *http.Request) {
	ctx, cancel := context.WithTimeout(r.Context(), brokerTimeout)
	defer cancel()
	writeResult(w, s.o.Safety(ctx), nil)
}
