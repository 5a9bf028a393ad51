package kafka

// CreateDelegationToken (key 38, versions 1 to 3), RenewDelegationToken (39, 1 to 2), ExpireDelegationToken
// (40, 1 to 2) and DescribeDelegationToken (41, 1 to 3)
//
// Balsa has no delegation tokens, and responds like a Kafka broker without delegation.token.secret.key. The APIs are
// advertised because tools infer the broker's version from the list of APIs.

import (
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/protocol"
)

func handleDelegationToken(_ *Server, r *requestContext, req kmsg.Request) (kmsg.Response, error) {
	code := protocol.DelegationTokenAuthDisabled
	if r.identity.IsAnonymous() {
		code = protocol.DelegationTokenRequestNotAllowed
	}
	resp := errorResponse(req, code)
	switch resp := resp.(type) {
	case *kmsg.CreateDelegationTokenResponse:
		kind, name, _ := strings.Cut(r.identity.Principal, ":")
		resp.PrincipalType, resp.PrincipalName = kind, name
		resp.TokenRequesterPrincipalType, resp.TokenRequesterPrincipalName = kind, name
		resp.IssueTimestamp, resp.ExpiryTimestamp, resp.MaxTimestamp = -1, -1, -1
	case *kmsg.RenewDelegationTokenResponse:
		resp.ExpiryTimestamp = -1
	case *kmsg.ExpireDelegationTokenResponse:
		resp.ExpiryTimestamp = -1
	}
	return resp, nil
}
