package admin

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/service/auth"
	"github.com/balsa-broker/balsa/service/gateway"
	"github.com/balsa-broker/balsa/service/queue/refusal"
)

// roleChange makes a change of a role. The member is empty unless the route names one.
type roleChange func(a *gateway.Admin, ctx context.Context, role, member string) (meta.Role, error)

func (s *Server) roleRoutes(mux *authorizingMux) {
	if s.o.Gateway == nil {
		return
	}
	mux.HandleFunc("GET "+api.RolesPath, s.listRoles)

	// The methods of gateway.Admin authorize and log these changes, in the role's virtual host.
	whole := func(change func(*gateway.Admin, context.Context, string) (meta.Role, error)) roleChange {
		return func(a *gateway.Admin, ctx context.Context, role, _ string) (meta.Role, error) {
			return change(a, ctx, role)
		}
	}
	handle := func(pattern string, change roleChange) {
		mux.patterns = append(mux.patterns, pattern)
		mux.mux.Handle(pattern, s.changeRole(change))
	}
	const role = api.RolesPath + "/{role}"
	handle("PUT "+role, whole((*gateway.Admin).CreateRole))
	handle("DELETE "+role, whole((*gateway.Admin).DeleteRole))
	handle("PUT "+role+"/members/{member}", (*gateway.Admin).AddRoleMember)
	handle("DELETE "+role+"/members/{member}", (*gateway.Admin).RemoveRoleMember)
}

// vhostOfRoles returns the virtual host whose roles a request is about.
func vhostOfRoles(r *http.Request, id auth.Identity) string {
	return cmp.Or(r.URL.Query().Get("vhost"), id.Home())
}

func describeRole(role meta.Role) api.Role {
	return api.Role{Name: role.Name, VHost: role.VHost, Members: append([]string{}, role.Members...)}
}

func (s *Server) listRoles(w http.ResponseWriter, r *http.Request) {
	id := auth.IdentityOfRequest(r)
	vhost := vhostOfRoles(r, id)
	if _, ok := s.o.Guard.Authorize(id, r.Pattern, auth.OnVHost(kmsg.ACLOperationDescribe, vhost)); !ok {
		writeDenial(w, id, kmsg.ACLOperationDescribe)
		return
	}
	if s.o.Gateway() == nil {
		writeText(w, http.StatusServiceUnavailable, "the broker is starting\n")
		return
	}

	img, list := s.o.Guard.Metadata(), []api.Role{}
	if !img.HasVHost(vhost) {
		writeNotFound(w, "there is no vhost '"+vhost+"'")
		return
	}
	for _, role := range img.Roles() {
		if role.VHost == vhost {
			list = append(list, describeRole(role))
		}
	}
	writeResult(w, list, nil)
}

func (s *Server) changeRole(change roleChange) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		g, id := s.o.Gateway(), auth.IdentityOfRequest(r)
		switch {
		case r.Header.Get(api.BrokerHeader) != "yes":
			writeText(w, http.StatusForbidden, "the header "+api.BrokerHeader+": yes is missing\n")
			return
		case g == nil:
			writeText(w, http.StatusServiceUnavailable, "the broker is starting\n")
			return
		}

		// A plain name is that of a user.
		member := r.PathValue("member")
		if !meta.IsCollective(member) {
			member = "User:" + strings.TrimPrefix(member, "User:")
		}
		ctx, cancel := context.WithTimeout(r.Context(), storeTimeout)
		defer cancel()
		session := g.Open(gateway.Client{FrontEnd: gateway.HTTP, Identity: id, Connection: r.RemoteAddr})
		defer session.Close()
		admin := session.Admin(gateway.Request{Name: r.Pattern, VHost: vhostOfRoles(r, id)})
		role, err := change(admin, ctx, r.PathValue("role"), member)

		denial, isDenied := errors.AsType[*gateway.Denial](err)
		var code int16
		if rejection, ok := errors.AsType[*meta.Error](err); ok {
			code = rejection.Code
		}
		switch kind := refusal.KindOf(err); {
		case isDenied:
			writeDenial(w, id, denial.Missing.Operation)
		case kind == refusal.NotFound, code == kerr.ResourceNotFound.Code:
			writeNotFound(w, err.Error())
		case kind == refusal.Invalid, code == kerr.InvalidRequest.Code, code == kerr.UnacceptableCredential.Code:
			writeText(w, http.StatusBadRequest, err.Error()+"\n")
		default:
			writeResult(w, describeRole(role), err)
		}
	}
}

// writeNotFound answers in JSON, by which a client tells a missing object from an unknown route.
func writeNotFound(w http.ResponseWriter, reason string) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(http.StatusNotFound)
	_ = json.NewEncoder(w).Encode(map[string]string{"reason": reason}) // fails only if the client has disconnected
}
