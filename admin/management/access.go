package management

import (
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/auth"
	wire "github.com/balsa-broker/balsa/protocol/amqp"
	"github.com/balsa-broker/balsa/queue"
	"github.com/balsa-broker/balsa/queue/message"
)

// This file translates the paths of the API into permissions. Package auth decides on them.
//
// A path about one queue or exchange needs what AMQP's method needs. The others need Describe on the cluster to read, and Alter to
// change. Lists leave out what the client may not see.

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
	return func(*http.Request) []auth.Right { return []auth.Right{auth.OnCluster(op)} }
}

// onTopic is a permission on a queue or a stream.
func onTopic(op kmsg.ACLOperation, vhost, name string) auth.Right {
	return auth.OnQueue(op, vhost, name)
}

// on is a permission on the queue or the exchange that a part of the path names.
func on(op kmsg.ACLOperation, at string) needs {
	return func(r *http.Request) []auth.Right {
		if strings.HasPrefix(r.URL.Path, "/api/exchanges/") || at == "source" || (at == "target" && part(r, "kind") == "e") {
			return []auth.Right{auth.OnExchange(op, part(r, "vhost"), part(r, at))}
		}
		return []auth.Right{auth.OnQueue(op, part(r, "vhost"), part(r, at))}
	}
}

// onBinding takes the ends of a binding from the path.
func onBinding(rights func(vhost, source, target string, toExchange bool) []auth.Right) needs {
	return func(r *http.Request) []auth.Right {
		return rights(part(r, "vhost"), part(r, "source"), part(r, "target"), part(r, "kind") == "e")
	}
}

func both(a, b needs) needs {
	return func(r *http.Request) []auth.Right { return append(a(r), b(r)...) }
}

// toPublish leaves the default exchange to mayPublish: there the message says which queue gets it.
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
	all["POST"+binding], all["DELETE"+binding+"/{props}"] = onBinding(auth.ToBind), onBinding(auth.ToUnbind)
	for _, path := range []string{
		"overview", "cluster-name", "nodes", "nodes/{name}", "vhosts", "vhosts/{vhost}", "policies", "policies/{vhost}", "policies/{vhost}/{name}",
		"connections", "connections/{name}", "vhosts/{vhost}/connections", "channels", "definitions", "definitions/{vhost}",
		"health/checks/alarms", "health/checks/local-alarms", "health/checks/virtual-hosts", "health/checks/node-is-quorum-critical",
		"health/checks/port-listener/{port}", "health/checks/protocol-listener/{protocol}", "healthchecks/node", "healthchecks/node/{name}",
		"aliveness-test/{vhost}",
	} {
		all["GET /api/"+path] = onCluster(describe)
	}
	for pattern := range new(handlers).clusterRoutes() {
		all[pattern] = onCluster(alter)
		if strings.HasPrefix(pattern, "GET ") {
			all[pattern] = onCluster(describe)
		}
	}
	return all
}()

// lawful carries out a request if the client has the rights for it, and leaves out of its answer what the client may not see.
func (a *handlers) lawful(pattern string, f func(*http.Request) (any, error)) func(*http.Request) (any, error) {
	rights := accessOf[pattern]
	f = a.audited(pattern, f)
	return func(r *http.Request) (any, error) {
		if rights != nil && slices.ContainsFunc(rights(r), readsMessages) {
			if err := a.Guard.AdmitHTTP(r, auth.IdentityOfRequest(r), auth.Tools); err != nil {
				return nil, &failure{http.StatusForbidden, err.Error()}
			}
		}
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

// readsMessages reports whether a permission can expose messages. Brokers peek at each other's queues with ClusterAction.
func readsMessages(r auth.Right) bool {
	return r.Operation == consume || r.Operation == kmsg.ACLOperationClusterAction
}

// audited writes an audit line for each request that has changed something. Publishing and getting messages are traffic, not changes.
func (a *handlers) audited(pattern string, f func(*http.Request) (any, error)) func(*http.Request) (any, error) {
	if strings.HasPrefix(pattern, "GET ") || !strings.Contains(pattern, " /api/") || strings.HasSuffix(pattern, "/publish") || strings.HasSuffix(pattern, "/get") {
		return f
	}
	return func(r *http.Request) (any, error) {
		before := a.Node.Image().Version
		result, err := f(r)
		const most = 1000 // bytes of the path and query
		what := strings.TrimSuffix(r.URL.Path+"?"+r.URL.RawQuery, "?")
		what = r.Method + " " + what[:min(len(what), most)]
		switch {
		case err == nil:
			a.Guard.Changed(auth.IdentityOfRequest(r), "HTTP", what)
		case strings.Contains(pattern, "/definitions") && a.Node.Image().Version != before:
			a.Guard.Changed(auth.IdentityOfRequest(r), "HTTP", what+" (in part)")
		}
		return result, err
	}
}

// allowed refuses a request without the permissions that it needs.
func (a *handlers) allowed(r *http.Request, rights ...auth.Right) error {
	if _, ok := a.Guard.Authorize(auth.IdentityOfRequest(r), r.Method+" "+r.URL.Path, rights...); !ok {
		return accessRefused(r)
	}
	return nil
}

func accessRefused(r *http.Request) error {
	return &failure{http.StatusForbidden, "access refused for user '" + strings.TrimPrefix(auth.IdentityOfRequest(r).Principal, "User:") + "'"}
}

// mayPublish checks where a message goes, and the user that it names.
func (a *handlers) mayPublish(r *http.Request, vhost string, m *message.Message) error {
	id := auth.IdentityOfRequest(r)
	if _, ok := new(auth.Publisher).Check(a.Guard, id, r.Method+" "+r.URL.Path, vhost, m); !ok {
		return accessRefused(r)
	}
	properties, _ := wire.ScanProperties(m.Properties) // malformed properties are refused by the caller
	if claimed := properties[wire.UserID]; len(claimed) > 0 && !a.Guard.MayClaim(id, string(claimed)) {
		user := strings.TrimPrefix(id.Principal, "User:")
		return badRequest(fmt.Sprintf("user_id property set to '%s' but authenticated user was '%s'", claimed, user))
	}
	return nil
}

// visible are the queues, exchanges, bindings and consumers of a list that the client may see. Other things stay.
func (a *handlers) visible(r *http.Request, list []object) []object {
	id := auth.IdentityOfRequest(r)
	return slices.DeleteFunc(list, func(o object) bool {
		vhost, _ := o["vhost"].(string)
		if vhost == "" {
			vhost = part(r, "vhost")
		}
		sees := func(on func(kmsg.ACLOperation, string, string) auth.Right, name any) bool {
			return name == "" || a.Guard.Permits(id, on(describe, vhost, name.(string))) // everybody knows the default exchange
		}
		switch {
		case o["destination_type"] == "exchange":
			return !sees(auth.OnExchange, o["source"]) || !sees(auth.OnExchange, o["destination"])
		case o["destination"] != nil:
			return !sees(auth.OnExchange, o["source"]) || !sees(auth.OnQueue, o["destination"])
		case o["queue"] != nil:
			vhost = field(o, "queue.vhost").(string)
			return !sees(auth.OnQueue, field(o, "queue.name"))
		case o["internal"] != nil:
			return !sees(auth.OnExchange, o["name"])
		case o["durable"] != nil:
			return !sees(auth.OnQueue, o["name"])
		}
		return false
	})
}

// mayForward checks the routes that the declaration of a queue or an exchange sets up.
func (a *handlers) mayForward(r *http.Request, d *declaration) error {
	rights := auth.ToDeclareQueue
	if strings.HasPrefix(r.URL.Path, "/api/exchanges/") {
		rights = auth.ToDeclareExchange
	}
	return a.allowed(r, rights(part(r, "vhost"), part(r, "name"), queue.PlainTable(table(d.Arguments)))...)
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
func (a *handlers) whoami(r *http.Request) (any, error) {
	if userOf(r) == "" {
		return guest, nil
	}
	tag := "administrator"
	if a.Guard.Checks(auth.IdentityOfRequest(r)) {
		tag = "management"
	}
	return object{"name": userOf(r), "tags": []string{tag}}, nil
}
