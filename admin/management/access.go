package management

import (
	"net/http"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/auth"
	"github.com/balsa-broker/balsa/cluster/meta"
)

// Rights
//
// A path about one queue or exchange needs the right that AMQP's method needs. The others need Describe on the cluster to read, and Alter to change.
// Lists leave out what the client may not see. A declaration that sends messages on to another exchange needs Alter on the cluster.

const (
	consume  = kmsg.ACLOperationRead
	write    = kmsg.ACLOperationWrite
	create   = kmsg.ACLOperationCreate
	remove   = kmsg.ACLOperationDelete
	describe = kmsg.ACLOperationDescribe
	alter    = kmsg.ACLOperationAlter
)

// needs returns the rights that a request needs.
type needs func(r *http.Request) []auth.Right

func nothing(*http.Request) []auth.Right { return nil }

func onCluster(op kmsg.ACLOperation) needs {
	return func(*http.Request) []auth.Right {
		return []auth.Right{{Operation: op, Type: kmsg.ACLResourceTypeCluster, Name: auth.ClusterName}}
	}
}

func onTopic(op kmsg.ACLOperation, vhost, name string) auth.Right {
	return auth.Right{Operation: op, Type: kmsg.ACLResourceTypeTopic, Name: meta.QueueName{VHost: vhost, Name: name}.Resource()}
}

// on is a right on the queue or the exchange that a part of the path names.
func on(op kmsg.ACLOperation, at string) needs {
	return func(r *http.Request) []auth.Right { return []auth.Right{onTopic(op, part(r, "vhost"), part(r, at))} }
}

func both(a, b needs) needs {
	return func(r *http.Request) []auth.Right { return append(a(r), b(r)...) }
}

// toPublish leaves the default exchange to publish: there the message says which queue gets it.
func toPublish(r *http.Request) []auth.Right {
	if exchangeName(r, "name") == "" {
		return nil
	}
	return on(write, "name")(r)
}

// accessOf has the rights for each path. Nobody but super users may use a path that is not here.
var accessOf = func() map[string]needs {
	all := map[string]needs{
		"GET /api/whoami": nothing,

		"GET /api/queues": nothing, "GET /api/queues/{vhost}": nothing, "GET /api/exchanges": nothing, "GET /api/exchanges/{vhost}": nothing,
		"GET /api/bindings": nothing, "GET /api/bindings/{vhost}": nothing, "GET /api/consumers": nothing, "GET /api/consumers/{vhost}": nothing,

		"GET /api/queues/{vhost}/{name}": on(describe, "name"), "GET /api/queues/{vhost}/{name}/bindings": on(describe, "name"),
		"PUT /api/queues/{vhost}/{name}": on(create, "name"), "DELETE /api/queues/{vhost}/{name}": on(remove, "name"),
		"GET /api/queues/{vhost}/{name}/peek": on(consume, "name"), "POST /api/queues/{vhost}/{name}/get": on(consume, "name"),
		"DELETE /api/queues/{vhost}/{name}/contents": on(consume, "name"), "DELETE /api/queues/{vhost}/{name}/delayed": on(consume, "name"),

		"POST /api/queues/{vhost}/{name}/redrive": on(consume, "name"), // and Write on each target
		"GET /api/queues/{vhost}/{name}/find":     on(consume, "name"), "GET /api/queues/{vhost}/{name}/trace": on(consume, "name"),

		"GET /api/exchanges/{vhost}/{name}": on(describe, "name"), "GET /api/exchanges/{vhost}/{name}/bindings/source": on(describe, "name"),
		"GET /api/exchanges/{vhost}/{name}/bindings/destination": on(describe, "name"), "PUT /api/exchanges/{vhost}/{name}": on(create, "name"),
		"DELETE /api/exchanges/{vhost}/{name}": on(remove, "name"), "POST /api/exchanges/{vhost}/{name}/publish": toPublish,

		"PUT /api/vhosts/{vhost}": onCluster(alter), "DELETE /api/vhosts/{vhost}": onCluster(alter),
		"PUT /api/policies/{vhost}/{name}": onCluster(alter), "DELETE /api/policies/{vhost}/{name}": onCluster(alter),
		"POST /api/definitions": onCluster(alter), "POST /api/definitions/{vhost}": onCluster(alter), "DELETE /api/connections/{name}": onCluster(alter),

		// Brokers ask each other here.
		"GET " + LocalQueues: onCluster(kmsg.ACLOperationClusterAction), "GET " + LocalQueues + "/{topic}/{partition}": onCluster(kmsg.ACLOperationClusterAction),
		"GET " + LocalConnections: onCluster(kmsg.ACLOperationClusterAction), "DELETE " + LocalConnections + "/{name}": onCluster(kmsg.ACLOperationClusterAction),
	}
	const binding = " /api/bindings/{vhost}/e/{source}/{kind}/{target}"
	all["GET"+binding], all["GET"+binding+"/{props}"] = both(on(describe, "source"), on(describe, "target")), both(on(describe, "source"), on(describe, "target"))
	all["POST"+binding], all["DELETE"+binding+"/{props}"] = both(on(write, "target"), on(consume, "source")), both(on(write, "target"), on(consume, "source"))
	for _, path := range []string{
		"overview", "cluster-name", "nodes", "nodes/{name}", "vhosts", "vhosts/{vhost}", "policies", "policies/{vhost}", "policies/{vhost}/{name}",
		"connections", "connections/{name}", "vhosts/{vhost}/connections", "channels", "definitions", "definitions/{vhost}",
		"health/checks/alarms", "health/checks/local-alarms", "health/checks/virtual-hosts", "health/checks/node-is-quorum-critical",
		"health/checks/port-listener/{port}", "health/checks/protocol-listener/{protocol}", "healthchecks/node", "healthchecks/node/{name}",
		"aliveness-test/{vhost}", "users", "users/guest", "permissions",
		"parameters", "global-parameters", "operator-policies", "topic-permissions", "vhost-limits", "feature-flags", "extensions",
	} {
		all["GET /api/"+path] = onCluster(describe)
	}
	return all
}()

// lawful carries out a request if the client has the rights for it, and leaves out of its answer what the client may not see.
func (a *api) lawful(pattern string, f func(*http.Request) (any, error)) func(*http.Request) (any, error) {
	rights := accessOf[pattern]
	return func(r *http.Request) (any, error) {
		if !a.Guard.Checks(auth.IdentityOfRequest(r)) {
			return f(r)
		}
		if rights == nil {
			return nil, &failure{http.StatusForbidden, "only super users may do this"}
		}
		if err := a.allowed(r, rights(r)...); err != nil {
			return nil, err
		}
		result, err := f(r)
		switch result := result.(type) {
		case []object:
			return a.visible(r, result), err
		case object:
			for _, list := range []string{"queues", "exchanges", "bindings"} { // of the definitions
				if l, ok := result[list].([]object); ok {
					result[list] = a.visible(r, l)
				}
			}
		}
		return result, err
	}
}

// allowed refuses a request without the rights that it needs.
func (a *api) allowed(r *http.Request, rights ...auth.Right) error {
	id := auth.IdentityOfRequest(r)
	for _, right := range rights {
		if !a.Guard.Check(id, r.Method+" "+r.URL.Path, right.Operation, right.Type, right.Name) {
			return &failure{http.StatusForbidden, "access refused for user '" + strings.TrimPrefix(id.Principal, "User:") + "'"}
		}
	}
	return nil
}

// visible are the queues, exchanges, bindings and consumers of a list that the client may see. Other things stay.
func (a *api) visible(r *http.Request, list []object) []object {
	id := auth.IdentityOfRequest(r)
	return slices.DeleteFunc(list, func(o object) bool {
		vhost, _ := o["vhost"].(string)
		if vhost == "" {
			vhost = part(r, "vhost")
		}
		var names []any
		switch {
		case o["destination"] != nil:
			names = []any{o["source"], o["destination"]}
		case o["queue"] != nil:
			names, vhost = []any{field(o, "queue.name")}, field(o, "queue.vhost").(string)
		case o["durable"] != nil:
			names = []any{o["name"]}
		}
		return slices.ContainsFunc(names, func(name any) bool {
			if name == "" { // everybody knows the default exchange
				return false
			}
			right := onTopic(describe, vhost, name.(string))
			return !a.Guard.Allows(id, right.Operation, right.Type, right.Name)
		})
	})
}

// mayForward refuses a declaration that sends messages on to another exchange, unless the client administers the cluster.
func (a *api) mayForward(r *http.Request, d *declaration) error {
	if len(meta.Outlets(d.Arguments)) == 0 && d.Arguments["alternate-exchange"] == nil {
		return nil
	}
	return a.allowed(r, onCluster(alter)(r)...)
}

// userOf is the name with which the client has logged in. Without a login it is empty.
func userOf(r *http.Request) string {
	principal := auth.IdentityOfRequest(r).Principal
	if principal == auth.Anonymous {
		return ""
	}
	return strings.TrimPrefix(principal, "User:")
}

// whoami names the user. Without a login it is the one that RabbitMQ has from the start.
func (a *api) whoami(r *http.Request) (any, error) {
	if userOf(r) == "" {
		return guest, nil
	}
	tag := "administrator"
	if a.Guard.Checks(auth.IdentityOfRequest(r)) {
		tag = "management"
	}
	return object{"name": userOf(r), "tags": []string{tag}}, nil
}
