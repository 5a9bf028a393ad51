package management

// This file shows the status of links in Balsa's own form, and in those of RabbitMQ's two plugins.

import (
	"cmp"
	"maps"
	"net/http"
	"time"

	"github.com/balsa-broker/balsa/cluster/api"
)

func (a *handlers) listLinks(r *http.Request, vhost string) (any, error) {
	return a.Links.Status(r.Context(), vhost), nil
}

// describeLink returns the fields that shovels and federation links have in common.
func describeLink(l *api.Link) object {
	return object{
		"vhost": l.VHost, "node": nodeName(l.Broker),
		"timestamp": cmp.Or(l.Since, time.Now()).UTC().Format(time.DateTime),
		"forwarded": l.Moved, "pending": l.Unconfirmed,
	}
}

// addTexts adds the fields that are not empty.
func addTexts(o object, texts map[string]string) object {
	maps.DeleteFunc(texts, func(_, text string) bool { return text == "" })
	for name, text := range texts {
		o[name] = text
	}
	return o
}

func describeShovel(l *api.Link) object {
	state := l.State
	if state == api.LinkError {
		state = "terminated"
	}
	o := describeLink(l)
	if l.Left != nil {
		o["remaining"] = *l.Left
	}
	return addTexts(o, map[string]string{
		"name": l.Name, "type": "dynamic", "state": state, "reason": l.Reason,

		"src_uri": l.From.URI, "src_protocol": l.From.Protocol, "src_queue": l.From.Queue,
		"src_exchange": l.From.Exchange, "src_exchange_key": l.From.Key, "src_address": l.From.Address,

		"dest_uri": l.To.URI, "dest_protocol": l.To.Protocol, "dest_queue": l.To.Queue,
		"dest_exchange": l.To.Exchange, "dest_exchange_key": l.To.Key, "dest_address": l.To.Address,
	})
}

func (a *handlers) listShovels(r *http.Request, vhost string) (any, error) {
	list := []object{}
	for _, l := range a.Links.Status(r.Context(), vhost) {
		if l.Kind == api.LinkShovel {
			list = append(list, describeShovel(&l))
		}
	}
	return list, nil
}

func (a *handlers) getShovel(r *http.Request, vhost string) (any, error) {
	for _, l := range a.Links.Status(r.Context(), vhost) {
		if l.Kind == api.LinkShovel && l.Name == pathValue(r, "name") {
			return describeShovel(&l), nil
		}
	}
	return nil, errNotFound
}

// federationID returns the short name by which RabbitMQ's API restarts a link.
func federationID(l *api.Link) string { return digestOf(l.LinkID)[:8] }

func (a *handlers) listFederationLinks(r *http.Request, vhost string) (any, error) {
	list := []object{}
	for _, l := range a.Links.Status(r.Context(), vhost) {
		if l.IsFederation() {
			list = append(list, addTexts(describeLink(&l), map[string]string{
				"id": federationID(&l), "type": l.Kind, l.Kind: l.Name, "upstream_" + l.Kind: l.UpstreamName,
				"upstream": l.Upstream, "uri": l.From.URI, "status": l.State, "error": l.Reason,
			}))
		}
	}
	return list, nil
}

// restartFederationLink restarts all links of the link's upstream.
func (a *handlers) restartFederationLink(r *http.Request, vhost string) (any, error) {
	for _, l := range a.Links.Status(r.Context(), vhost) {
		if l.IsFederation() && federationID(&l) == pathValue(r, "id") {
			return a.controlLinks(r, l.Definition(), api.RestartLinks)
		}
	}
	return nil, errNotFound
}
