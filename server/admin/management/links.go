package management

// This file has the runtime parameters that define shovels and federation. Package link validates and runs them.

import (
	"cmp"
	"context"
	"encoding/json"
	"maps"
	"net/http"
	"slices"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/service/auth"
	"github.com/balsa-broker/balsa/service/link"
)

// Links is what the API asks the service that runs the links.
type Links interface {
	Moves
	Status(ctx context.Context, vhost string) []api.Link
	AwaitSettled(ctx context.Context, vhost string) error
}

// parameterPath is the pattern of one parameter of a component.
const parameterPath = "/api/parameters/{component}/{vhost}/{name}"

// linkComponents are the components that the API lists and changes.
var linkComponents = append([]string{meta.LinkHostsComponent}, meta.LinkComponents...)

// linkRoutes are the routes for shovels, federation and moves. A team's administrators may use them in their home.
func (a *handlers) linkRoutes() map[string]func(*http.Request) (any, error) {
	control := func(action string) func(*http.Request) (any, error) {
		return func(r *http.Request) (any, error) { return a.controlLinks(r, parameterKeyOf(r), action) }
	}
	all := map[string]func(*http.Request) (any, error){
		"GET /api/parameters":                     a.inVHost(a.listParameters),
		"GET /api/parameters/{component}":         a.inVHost(a.listParameters),
		"GET /api/parameters/{component}/{vhost}": a.inVHost(a.listParameters),

		"GET " + parameterPath: a.getParameter,
		"PUT " + parameterPath: a.inVHost(a.putParameter),
		"DELETE " + parameterPath: func(r *http.Request) (any, error) {
			return a.deleteParameter(r, parameterKeyOf(r))
		},

		"POST " + parameterPath + checkSuffix:            a.inVHost(a.checkParameter),
		"POST " + parameterPath + "/" + api.PauseLinks:   control(api.PauseLinks),
		"POST " + parameterPath + "/" + api.ResumeLinks:  control(api.ResumeLinks),
		"POST " + parameterPath + "/" + api.RestartLinks: control(api.RestartLinks),

		"GET /api/links":         a.inVHost(a.listLinks),
		"GET /api/links/{vhost}": a.inVHost(a.listLinks),

		"GET /api/shovels":                      a.inVHost(a.listShovels),
		"GET /api/shovels/{vhost}":              a.inVHost(a.listShovels),
		"GET /api/shovels/vhost/{vhost}/{name}": a.inVHost(a.getShovel),
		"DELETE /api/shovels/vhost/{vhost}/{name}": func(r *http.Request) (any, error) {
			return a.deleteParameter(r, shovelKeyOf(r))
		},
		"DELETE /api/shovels/vhost/{vhost}/{name}/restart": func(r *http.Request) (any, error) {
			return a.controlLinks(r, shovelKeyOf(r), api.RestartLinks)
		},

		"GET /api/federation-links":                                      a.inVHost(a.listFederationLinks),
		"GET /api/federation-links/{vhost}":                              a.inVHost(a.listFederationLinks),
		"DELETE /api/federation-links/vhost/{vhost}/{id}/{node}/restart": a.inVHost(a.restartFederationLink),
	}
	maps.Copy(all, a.moveRoutes())
	return all
}

func parameterKeyOf(r *http.Request) meta.ParameterKey {
	key := shovelKeyOf(r)
	key.Component = pathValue(r, "component")
	return key
}

func shovelKeyOf(r *http.Request) meta.ParameterKey {
	return meta.ParameterKey{Component: meta.ShovelComponent, VHost: pathValue(r, "vhost"), Name: pathValue(r, "name")}
}

// linkParameters lists the parameters of one component or all, in one virtual host or all.
func linkParameters(img *meta.Image, component, vhost string) []object {
	list := []object{}
	for _, each := range linkComponents {
		if cmp.Or(component, each) != each {
			continue
		}
		for _, p := range img.Parameters.Of(each) {
			if vhost == "" || p.VHost == vhost {
				list = append(list, describeParameter(p))
			}
		}
	}
	return list
}

func describeParameter(p meta.Parameter) object {
	return object{"component": p.Component, "vhost": p.VHost, "name": p.Name, "value": storedJSON(p.Value)}
}

func (a *handlers) listParameters(r *http.Request, vhost string) (any, error) {
	return linkParameters(a.Node.Image(), pathValue(r, "component"), vhost), nil
}

// findParameter returns a parameter that the API may show.
func findParameter(img *meta.Image, key meta.ParameterKey) (meta.Parameter, error) {
	value := img.Parameters.Get(key)
	if value == "" || !slices.Contains(linkComponents, key.Component) {
		return meta.Parameter{}, errNotFound
	}
	return meta.Parameter{ParameterKey: key, Value: value}, nil
}

func (a *handlers) getParameter(r *http.Request) (any, error) {
	p, err := findParameter(a.Node.Image(), parameterKeyOf(r))
	if err != nil {
		return nil, err
	}
	return describeParameter(p), nil
}

// parameterChanges returns the changes that a PUT asks for.
func (a *handlers) parameterChanges(r *http.Request) ([]meta.Parameter, error) {
	var body componentParameter
	if err := decodeBody(r, &body); err != nil {
		return nil, err
	}

	img, key := a.Node.Image(), parameterKeyOf(r)
	switch {
	case key.Component == meta.LinkHostsComponent:
		return link.AllowHosts(img, key, body.Value)
	case !slices.Contains(meta.LinkComponents, key.Component):
		return nil, errNoPlugin(key.Component)
	}
	changes, _, err := link.Set(img, link.Request{Key: key, Value: body.Value, By: auth.IdentityOfRequest(r)})
	return changes, err
}

func (a *handlers) checkParameter(r *http.Request, _ string) (any, error) {
	changes, err := a.parameterChanges(r)
	if err != nil {
		return nil, err
	}
	return noBody, adminOf(r.Context()).DryRun().SetParameters(r.Context(), changes)
}

func (a *handlers) putParameter(r *http.Request, vhost string) (any, error) {
	_, missing := a.getParameter(r)
	changes, err := a.parameterChanges(r)
	if err != nil {
		return nil, err
	}
	if len(changes) > 0 { // The first change is the definition, which has no password.
		auditSettings(r.Context(), object{"value": json.RawMessage(changes[0].Value)})
	}
	return putStatus(missing != nil), a.changeLinks(r.Context(), vhost, changes)
}

func (a *handlers) deleteParameter(r *http.Request, key meta.ParameterKey) (any, error) {
	img := a.Node.Image()
	if _, err := findParameter(img, key); err != nil {
		return nil, err
	}
	changes, err := link.Delete(img, key, auth.IdentityOfRequest(r))
	if err != nil {
		return nil, err
	}
	return noBody, a.changeLinks(r.Context(), key.VHost, changes)
}

func (a *handlers) controlLinks(r *http.Request, key meta.ParameterKey, action string) (any, error) {
	img := a.Node.Image()
	if _, err := findParameter(img, key); err != nil || !key.DefinesLinks() {
		return nil, errNotFound
	}
	changes, err := link.Control(img, key, auth.IdentityOfRequest(r), action)
	if err != nil {
		return nil, err
	}
	return noBody, a.changeLinks(r.Context(), key.VHost, changes)
}

// changeLinks stores changes, and waits until the links that they end or replace have stopped.
func (a *handlers) changeLinks(ctx context.Context, vhost string, changes []meta.Parameter) error {
	if err := a.setParameters(ctx, changes...); err != nil {
		return err
	}
	return a.Links.AwaitSettled(ctx, vhost)
}
