package admin

import (
	"context"
	"encoding/json"
	"net/http"
	"slices"
	"strings"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/service/auth"
)

const maxClosureRequest = 4 << 10

// Doors reports and changes how far the cluster is closed. Its methods may be called concurrently.
type Doors interface {
	// Open describes each way to use this broker without an identity or a rule.
	Open() []string
	Status(caller auth.Identity) (*api.Closure, error)
	Change(ctx context.Context, request api.ClosureChange) error
}

func (s *Server) closure(w http.ResponseWriter, r *http.Request) {
	status, err := s.o.Doors.Status(auth.IdentityOfRequest(r))
	writeResult(w, status, err)
}

func (s *Server) changeClosure(w http.ResponseWriter, r *http.Request) {
	if !hasBrokerHeader(w, r) {
		return
	}
	var request api.ClosureChange
	err := json.NewDecoder(http.MaxBytesReader(w, r.Body, maxClosureRequest)).Decode(&request)
	if err != nil || !slices.Contains([]string{api.OfferLogins, api.CloseCluster, api.OpenCluster}, request.Action) {
		writeText(w, http.StatusBadRequest, "the body must be JSON whose action is prepare, close or open\n")
		return
	}

	// Closing disconnects an anonymous caller, which must not interrupt the change.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(r.Context()), api.Timeout/2)
	defer cancel()
	err = s.o.Doors.Change(ctx, request)
	if err == nil {
		what := request.Action + " the cluster"
		if request.Administrator != "" {
			what += ", with the administrator " + request.Administrator
		}
		audit(r, strings.ToValidUTF8(what, "?"))
	}
	auditFailure(r, err)
	writeResult(w, request, err)
}
