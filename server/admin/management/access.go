package management

import (
	"net/http"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/service/auth"
)

// This file maps the routes of the API to permissions, which package auth checks.
//
// A route for one queue or exchange needs the same permissions as the corresponding AMQP method. The other routes need
// Describe on the cluster to read, and Alter to make changes. Lists omit what the client may not see.

const (
	consume  = kmsg.ACLOperationRead
	write    = kmsg.ACLOperationWrite
	create   = kmsg.ACLOperationCreate
	remove   = kmsg.ACLOperationDelete
	describe = kmsg.ACLOperationDescribe
	alter    = kmsg.ACLOperationAlter
)

// permissionFunc returns the permissions that a request needs.
type permissionFunc func(r *http.Request) []auth.Right

func noPermission(*http.Request) []auth.Right { return nil }

func onCluster(op kmsg.ACLOperation) permissionFunc {
	return func(*http.Request) []auth.Right { return []auth.Right{auth.OnCluster(op)} }
}

// on requires the operation op on a queue or an exchange. The argument at is the path parameter that holds its name.
func on(op kmsg.ACLOperation, at string) permissionFunc {
	return func(r *http.Request) []auth.Right {
		if strings.HasPrefix(r.URL.Path, "/api/exchanges/") || at == "source" || (at == "target" && pathValue(r, "kind") == "e") {
			return []auth.Right{auth.OnExchange(op, pathValue(r, "vhost"), pathValue(r, at))}
		}
		return []auth.Right{auth.OnQueue(op, pathValue(r, "vhost"), pathValue(r, at))}
	}
}

// onBinding derives the permissions from the source and destination in the path.
func onBinding(rights func(vhost, source, target string, toExchange bool) []auth.Right) permissionFunc {
	return func(r *http.Request) []auth.Right {
		return rights(pathValue(r, "vhost"), pathValue(r, "source"), pathValue(r, "target"), pathValue(r, "kind") == "e")
	}
}

func both(a, b permissionFunc) permissionFunc {
	return func(r *http.Request) []auth.Right { return append(a(r), b(r)...) }
}

// toPublish returns the permissions for publishing to the exchange in the path. The default exchange needs none here,
// because the routing key selects the queue; the gateway checks the permission for that queue.
func toPublish(r *http.Request) []auth.Right {
	if exchangeName(r, "name") == "" {
		return nil
	}
	return on(write, "name")(r)
}

// routePermissions maps each route to the permissions that it needs. A change that is not listed needs Alter on the
// cluster, which gateway.Admin requires. Only super users may use any other route that is not listed.
var routePermissions = func() map[string]permissionFunc {
	all := map[string]permissionFunc{
		"GET /api/whoami": noPermission, "GET /api/queue-totals": noPermission,

		"GET /api/queues": noPermission, "GET /api/queues/{vhost}": noPermission, "GET /api/exchanges": noPermission, "GET /api/exchanges/{vhost}": noPermission,
		"GET /api/bindings": noPermission, "GET /api/bindings/{vhost}": noPermission, "GET /api/consumers": noPermission, "GET /api/consumers/{vhost}": noPermission,

		"GET /api/queues/{vhost}/{name}": on(describe, "name"), "GET /api/queues/{vhost}/{name}/bindings": on(describe, "name"),
		"PUT /api/queues/{vhost}/{name}": on(create, "name"), "DELETE /api/queues/{vhost}/{name}": on(remove, "name"),
		"GET /api/queues/{vhost}/{name}/peek": on(consume, "name"), "POST /api/queues/{vhost}/{name}/get": on(consume, "name"),
		"DELETE /api/queues/{vhost}/{name}/contents": on(consume, "name"), "DELETE /api/queues/{vhost}/{name}/delayed": on(consume, "name"),

		"PUT /api/queues/{vhost}/{name}/pause":      on(kmsg.ACLOperationAlterConfigs, "name"),
		"DELETE /api/queues/{vhost}/{name}/pause":   on(kmsg.ACLOperationAlterConfigs, "name"),
		"PUT /api/queues/{vhost}/{name}/partitions": on(kmsg.ACLOperationAlter, "name"),
		"POST /api/queues/{vhost}/{name}/rewind":    on(consume, "name"),

		// The gateway also checks Write on each target queue.
		"POST /api/queues/{vhost}/{name}/redrive": on(consume, "name"),
		"GET /api/queues/{vhost}/{name}/find":     on(consume, "name"), "GET /api/queues/{vhost}/{name}/trace": on(consume, "name"),

		"GET /api/exchanges/{vhost}/{name}": on(describe, "name"), "GET /api/exchanges/{vhost}/{name}/bindings/source": on(describe, "name"),
		"GET /api/exchanges/{vhost}/{name}/bindings/destination": on(describe, "name"), "PUT /api/exchanges/{vhost}/{name}": on(create, "name"),
		"DELETE /api/exchanges/{vhost}/{name}": on(remove, "name"), "POST /api/exchanges/{vhost}/{name}/publish": toPublish,

		"POST " + ReviewPath: onCluster(alter), "POST " + ReviewPath + "/{vhost}": onCluster(alter),

		"POST " + policyPreviewPath: onCluster(describe),

		"POST " + aclCheckPath: onHome(alter),
		// These handlers have their own conditions.
		"PUT /api/whoami/password": noPermission, "GET /api/vhosts/{vhost}/entry": noPermission,
		// The gateway checks the permissions of the deletion.
		"GET /api/deletion-check": noPermission,

		// So it does for shares, whose list has only those that the client may see.
		"GET /api/shares": noPermission, "GET " + sharePath + "/check": noPermission,
		"PUT " + sharePath: noPermission, "DELETE " + sharePath: noPermission,

		// Brokers use these routes among themselves.
		"GET " + LocalQueues: onCluster(kmsg.ACLOperationClusterAction), "GET " + LocalQueues + "/{topic}/{partition}": onCluster(kmsg.ACLOperationClusterAction),
		"GET " + LocalQueues + "/{topic}/drops": onCluster(kmsg.ACLOperationClusterAction),

		"GET " + LocalConnections: onCluster(kmsg.ACLOperationClusterAction), "DELETE " + LocalConnections + "/{name}": onCluster(kmsg.ACLOperationClusterAction),
	}
	const binding = " /api/bindings/{vhost}/e/{source}/{kind}/{target}"
	all["GET"+binding], all["GET"+binding+"/{props}"] = both(on(describe, "source"), on(describe, "target")), both(on(describe, "source"), on(describe, "target"))
	all["POST"+binding], all["DELETE"+binding+"/{props}"] = onBinding(auth.ToBind), onBinding(auth.ToUnbind)
	all["POST"+binding+checkSuffix] = all["POST"+binding]
	for _, path := range []string{" /api/queues/{vhost}/{name}", " /api/exchanges/{vhost}/{name}"} {
		all["POST"+path+checkSuffix] = all["PUT"+path]
	}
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
		if strings.HasPrefix(pattern, "GET ") {
			all[pattern] = onCluster(describe)
		}
	}
	for pattern := range teamRoutes {
		if !isChange(pattern) {
			all[pattern] = onHome(describe)
		}
	}
	all["POST "+parameterPath+checkSuffix] = onHome(alter)
	all["POST "+movePath+checkSuffix] = onHome(alter)
	return all
}()

// authorized wraps a handler. It checks the client's permissions, and removes from the response what the client may not
// see.
func (a *handlers) authorized(pattern string, f func(*http.Request) (any, error)) func(*http.Request) (any, error) {
	rights := routePermissions[pattern]
	changes := isChange(pattern)
	if changes {
		f = a.administered(pattern, rights, f)
	}

	return func(r *http.Request) (any, error) {
		if rights != nil && slices.ContainsFunc(rights(r), readsMessages) {
			if err := a.Guard.AdmitHTTP(r, auth.IdentityOfRequest(r), auth.Tools); err != nil {
				return nil, &httpError{http.StatusForbidden, err.Error()}
			}
		}
		if !a.Guard.Checks(auth.IdentityOfRequest(r)) {
			return f(r)
		}
		if !changes {
			if err := a.authorize(r, rights); err != nil {
				return nil, err
			}
		}

		result, err := f(r)
		switch result := result.(type) {
		case []object:
			return a.filterVisible(r, result), err
		case object:
			for _, list := range []string{"queues", "exchanges"} { // These are lists in an export of definitions.
				if l, ok := result[list].([]object); ok {
					result[list] = a.filterVisible(r, l)
				}
			}
		}
		return result, err
	}
}

// readsMessages reports whether a permission lets a client read messages. ClusterAction does, because brokers use it to
// peek at each other's queues.
func readsMessages(r auth.Right) bool {
	return r.Operation == consume || r.Operation == kmsg.ACLOperationClusterAction
}

// authorize returns an error unless the client has the permissions for a route that is not a change.
func (a *handlers) authorize(r *http.Request, rights permissionFunc) error {
	if rights == nil {
		return &httpError{http.StatusForbidden, "only super users may do this"}
	}
	needed := rights(r)
	if a.monitors(r) {
		needed = slices.DeleteFunc(needed, func(right auth.Right) bool {
			return right.Operation == describe && !a.Guard.Denies(auth.IdentityOfRequest(r), right)
		})
	}
	return sessionOf(r.Context()).Authorize(requestName(r), needed...)
}

// visibility returns a function that reports whether the client may see a queue or an exchange. Its first argument is
// auth.OnQueue or auth.OnExchange. The default exchange is visible to every user.
func (a *handlers) visibility(r *http.Request) func(on resourceRight, vhost, name string) bool {
	id := auth.IdentityOfRequest(r)
	checks := a.Guard.Checks(id)
	monitors := checks && a.monitors(r)
	return func(on resourceRight, vhost, name string) bool {
		if !checks || name == "" {
			return true
		}
		right := on(describe, vhost, name)
		return a.Guard.Permits(id, right) || (monitors && !a.Guard.Denies(id, right))
	}
}

// monitors reports whether the client may describe every queue and exchange for which it has no deny rule.
func (a *handlers) monitors(r *http.Request) bool {
	id := auth.IdentityOfRequest(r)
	tagged := a.Guard.HasTag(id, auth.MonitoringTag) || a.Guard.HasTag(id, administratorTag)
	if id.IsMember() && !tagged { // For a member, the tag covers its virtual host.
		tagged = slices.Contains(parameterValue[[]string](a.Node.Image(), auth.TagsKey(userOf(r))), auth.MonitoringTag)
	}
	return tagged && a.Guard.Permits(id, auth.OnVHost(describe, id.Home()))
}

// resourceRight is the type of auth.OnQueue and auth.OnExchange.
type resourceRight func(op kmsg.ACLOperation, vhost, name string) auth.Right

// filterVisible removes the queues, exchanges and consumers that the client may not see. It keeps other objects.
func (a *handlers) filterVisible(r *http.Request, list []object) []object {
	visible := a.visibility(r)
	return slices.DeleteFunc(list, func(o object) bool {
		vhost, _ := o["vhost"].(string)
		if vhost == "" {
			vhost = pathValue(r, "vhost")
		}
		sees := func(on resourceRight, name any) bool { return visible(on, vhost, name.(string)) }
		switch {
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

// userOf returns the name of the authenticated user, or "" for an anonymous client.
func userOf(r *http.Request) string {
	principal := auth.IdentityOfRequest(r).Principal
	if principal == auth.Anonymous {
		return ""
	}
	return strings.TrimPrefix(principal, "User:")
}

// whoami describes the user. For an anonymous client it returns RabbitMQ's default user.
func (a *handlers) whoami(r *http.Request) (any, error) {
	if userOf(r) == "" {
		return guest, nil
	}
	if id := auth.IdentityOfRequest(r); id.IsMember() {
		tags := []string{"management"}
		if a.Guard.Permits(id, auth.OnVHost(alter, id.Home())) {
			tags = []string{administratorTag}
		}
		return object{"name": id.LocalName(), "vhost": id.Home(), "tags": tags}, nil
	}

	tag := "administrator"
	if a.Guard.Checks(auth.IdentityOfRequest(r)) {
		tag = "management"
	}
	return object{"name": userOf(r), "tags": []string{tag}}, nil
}
