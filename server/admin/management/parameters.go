package management

import (
	"context"
	"encoding/json"
	"maps"
	"net/http"
	"slices"

	"github.com/balsa-broker/balsa/cluster/meta"
)

// parameter encodes a runtime parameter. An empty list or object deletes it.
func parameter(key meta.ParameterKey, value any) meta.Parameter {
	b, _ := json.Marshal(value) // cannot fail, because the values are plain data
	if s := string(b); s != "null" && s != "[]" && s != "{}" {
		return meta.Parameter{ParameterKey: key, Value: s}
	}
	return meta.Parameter{ParameterKey: key}
}

// parameterValue decodes a runtime parameter. It returns the zero value if the parameter is not set.
func parameterValue[T any](img *meta.Image, key meta.ParameterKey) (value T) {
	if stored := img.Parameters.Get(key); stored != "" {
		_ = json.Unmarshal([]byte(stored), &value) // cannot fail, because this package encoded the value
	}
	return value
}

// setParameters stores parameters that need no audit line of their own.
func (a *handlers) setParameters(ctx context.Context, list ...meta.Parameter) error {
	return adminOf(ctx).SetParameters(ctx, list)
}

// globalParameter is a named cluster-wide value. Except for cluster_name, the broker does not use these values and only
// stores them for tools.
type globalParameter struct {
	Name  string          `json:"name"`
	Value json.RawMessage `json:"value"`
}

// Global parameters that identify a cluster. They always exist.
const (
	clusterNameParameter = "cluster_name"
	clusterIDParameter   = "internal_cluster_id"
)

func globalKey(name string) meta.ParameterKey {
	return meta.ParameterKey{Component: meta.GlobalParameter, Name: name}
}

func globalParameters(img *meta.Image) []object {
	values := object{clusterNameParameter: img.ClusterName(), clusterIDParameter: img.ClusterID}
	for _, p := range img.Parameters.Of(meta.GlobalParameter) {
		values[p.Name] = storedJSON(p.Value)
	}
	var list []object
	for _, name := range slices.Sorted(maps.Keys(values)) {
		list = append(list, object{"name": name, "value": values[name]})
	}
	return list
}

func (a *handlers) listGlobalParameters(*http.Request) (any, error) {
	return globalParameters(a.Node.Image()), nil
}

func (a *handlers) getGlobalParameter(r *http.Request) (any, error) {
	img, name := a.Node.Image(), pathValue(r, "name")
	switch stored := img.Parameters.Get(globalKey(name)); {
	case stored != "":
		return object{"name": name, "value": storedJSON(stored)}, nil
	case name == clusterNameParameter:
		return object{"name": name, "value": img.ClusterName()}, nil
	case name == clusterIDParameter:
		return object{"name": name, "value": img.ClusterID}, nil
	}
	return nil, errNotFound
}

func (a *handlers) putGlobalParameter(r *http.Request) (any, error) {
	var p globalParameter
	if err := decodeBody(r, &p); err != nil {
		return nil, err
	}
	p.Name = pathValue(r, "name")
	_, missing := a.getGlobalParameter(r)
	return putStatus(missing != nil), a.setGlobalParameter(r.Context(), &p)
}

func (a *handlers) setGlobalParameter(ctx context.Context, p *globalParameter) error {
	var text string
	switch {
	case p.Name == "" || p.Value == nil:
		return badRequest("key_missing: a global parameter has a name and a value")
	case p.Name == clusterIDParameter:
		return badRequest("the ID of a cluster cannot be changed")
	case p.Name == clusterNameParameter && (json.Unmarshal(p.Value, &text) != nil || text == "" || len(text) > meta.MaxQueueName):
		return badRequest("the name of a cluster is a string of 1 to 255 bytes")
	}
	value, err := json.Marshal(p.Value) // removes white space
	if err != nil {
		return err
	}
	return a.setParameters(ctx, meta.Parameter{ParameterKey: globalKey(p.Name), Value: string(value)})
}

func (a *handlers) deleteGlobalParameter(r *http.Request) (any, error) {
	if _, err := a.getGlobalParameter(r); err != nil {
		return nil, err
	}
	return noBody, a.setParameters(r.Context(), meta.Parameter{ParameterKey: globalKey(pathValue(r, "name"))})
}

func (a *handlers) clusterName(*http.Request) (any, error) {
	return object{"name": a.Node.Image().ClusterName()}, nil
}

func (a *handlers) putClusterName(r *http.Request) (any, error) {
	var body struct {
		Name json.RawMessage `json:"name"`
	}
	if err := decodeBody(r, &body); err != nil {
		return nil, err
	}
	return noBody, a.setGlobalParameter(r.Context(), &globalParameter{clusterNameParameter, body.Name})
}

// errNoPlugin refuses the parameters of a component that Balsa does not know.
func errNoPlugin(component string) error {
	return badRequest("Balsa does not have the plugin that provides the component '" + component + "'")
}
