package management

import (
	"cmp"
	"net/http"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/service/auth"
	"github.com/balsa-broker/balsa/service/gateway"
	"github.com/balsa-broker/balsa/service/queue/topology"
)

// sharePath names a share as its owner does.
const sharePath = "/api/shares/{owner}/{topic}/{taker}"

// listShares returns the shares on one side of which the client has Describe.
func (a *handlers) listShares(r *http.Request) (any, error) {
	id := auth.IdentityOfRequest(r)
	sees := func(vhost string) bool { return a.Guard.Permits(id, auth.OnVHost(describe, vhost)) }

	list := []api.Share{}
	for _, s := range a.Node.Image().Shares() {
		if owner := s.Topic.VHost(); sees(owner) || sees(s.Taker) {
			list = append(list, api.Share{Owner: owner, Topic: topology.Name(s.Topic), Taker: s.Taker, As: s.Name})
		}
	}
	return list, nil
}

// changeShare offers, takes or ends a share. A GET is the dry run.
func (a *handlers) changeShare(r *http.Request) (any, error) {
	ctx, query := r.Context(), r.URL.Query()
	name := gateway.ShareName{Owner: pathValue(r, "owner"), Topic: pathValue(r, "topic"), Taker: pathValue(r, "taker")}

	// A member is one side of its shares, and may write / for that side.
	switch home := auth.IdentityOfRequest(r).Home(); {
	case name.Owner == home || name.Taker == home:
	case name.Taker == meta.DefaultVHost:
		name.Taker = home
	case name.Owner == meta.DefaultVHost:
		name.Owner = home
	}

	admin, change := adminOf(ctx), cmp.Or(api.ShareChange(query.Get("change")), api.OfferShare)
	if r.Method == http.MethodGet {
		admin = admin.DryRun()
	}
	switch {
	case r.Method == http.MethodDelete, r.Method == http.MethodGet && change == api.EndShare:
		return noBody, admin.EndShare(ctx, name)
	case change == api.OfferShare:
		return noBody, admin.OfferTopic(ctx, name, query.Get("as"))
	case change == api.TakeShare:
		return noBody, admin.TakeTopic(ctx, name, cmp.Or(query.Get("as"), name.Topic))
	}
	return nil, badRequest("the change must be offer or take")
}
