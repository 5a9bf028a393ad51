package admin

import (
	"context"
	"net/http"
	"strconv"
	"time"

	"github.com/balsa-broker/balsa/api"
)

const brokerTimeout = 30 * time.Second

// broker carries out the action and answers with the broker's state after it.
func (s *Server) broker(do api.BrokerAction) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		node, err := strconv.ParseInt(r.PathValue("node"), 10, 32)
		if err != nil || node < 0 {
			text(w, http.StatusBadRequest, "the broker is a number\n")
			return
		}
		if do != api.Inspect && r.Header.Get(api.BrokerHeader) != "yes" {
			text(w, http.StatusForbidden, "the header "+api.BrokerHeader+": yes is missing\n")
			return
		}
		ctx, cancel := context.WithTimeout(r.Context(), brokerTimeout)
		defer cancel()
		answer, err := s.o.Broker(ctx, int32(node), do)
		answerJSON(w, answer, err)
	}
}
