package management

import (
	"net/http"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/service/auth"
)

// putOwnPassword replaces the password with which the client has logged in. RabbitMQ has no such request.
func (a *handlers) putOwnPassword(r *http.Request) (any, error) {
	var forms []api.SaltedPassword
	if err := decodeBody(r, &forms); err != nil && a.Guard.HasShownPassword(auth.IdentityOfRequest(r)) {
		return nil, err // Any other client gets the gateway's refusal.
	}

	credentials := map[int8]meta.Credential{}
	for _, f := range forms {
		credentials[f.Mechanism] = auth.CredentialOfSalted(f.Mechanism, f.Salted, string(f.Salt), f.Iterations)
		clear(f.Salted)
	}
	return noBody, adminOf(r.Context()).ChangeOwnPassword(r.Context(), credentials)
}
