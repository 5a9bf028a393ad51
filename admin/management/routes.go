package management

import "net/http"

// routes tells add all paths. A virtual host or a name in them may contain slashes, as %2F.
func (a *api) routes(add func(pattern string, f func(*http.Request) (any, error))) {
	for pattern, f := range map[string]func(*http.Request) (any, error){
		"GET " + LocalQueues:                     func(*http.Request) (any, error) { return a.Queues.Reports(), nil },
		"GET " + LocalConnections:                func(*http.Request) (any, error) { return a.ownConnections(), nil },
		"DELETE " + LocalConnections + "/{name}": a.closeOwnConnection,

		"GET " + LocalQueues + "/{topic}/{partition}": a.peekOwn,
		"GET /api/queues/{vhost}/{name}/peek":         a.peek,

		"POST /api/queues/{vhost}/{name}/redrive": a.redrive,
		"GET /api/queues/{vhost}/{name}/find":     a.find,
		"GET /api/queues/{vhost}/{name}/trace":    a.trace,

		"GET /api/overview":     a.overview,
		"GET /api/cluster-name": a.clusterName,
		"GET /api/nodes":        a.listNodes,
		"GET /api/nodes/{name}": a.getNode,

		"GET /api/vhosts":            a.listVHosts,
		"GET /api/vhosts/{vhost}":    a.getVHost,
		"PUT /api/vhosts/{vhost}":    a.putVHost,
		"DELETE /api/vhosts/{vhost}": a.deleteVHost,

		"GET /api/queues":                            a.listQueues,
		"GET /api/queues/{vhost}":                    a.listQueues,
		"GET /api/queues/{vhost}/{name}":             a.getQueue,
		"PUT /api/queues/{vhost}/{name}":             a.putQueue,
		"DELETE /api/queues/{vhost}/{name}":          a.deleteQueue,
		"DELETE /api/queues/{vhost}/{name}/contents": a.purgeQueue,
		"DELETE /api/queues/{vhost}/{name}/delayed":  a.cancelDelayed,
		"POST /api/queues/{vhost}/{name}/get":        a.getMessages,
		"GET /api/queues/{vhost}/{name}/bindings":    a.bindingsOfQueue,

		"GET /api/exchanges":                                     a.listExchanges,
		"GET /api/exchanges/{vhost}":                             a.listExchanges,
		"GET /api/exchanges/{vhost}/{name}":                      a.getExchange,
		"PUT /api/exchanges/{vhost}/{name}":                      a.putExchange,
		"DELETE /api/exchanges/{vhost}/{name}":                   a.deleteExchange,
		"POST /api/exchanges/{vhost}/{name}/publish":             a.publish,
		"GET /api/exchanges/{vhost}/{name}/bindings/source":      a.bindingsFromExchange,
		"GET /api/exchanges/{vhost}/{name}/bindings/destination": a.bindingsToExchange,

		"GET /api/bindings":                                               a.listBindings,
		"GET /api/bindings/{vhost}":                                       a.listBindings,
		"GET /api/bindings/{vhost}/e/{source}/{kind}/{target}":            a.bindingsBetween,
		"POST /api/bindings/{vhost}/e/{source}/{kind}/{target}":           a.bind,
		"GET /api/bindings/{vhost}/e/{source}/{kind}/{target}/{props}":    a.getBinding,
		"DELETE /api/bindings/{vhost}/e/{source}/{kind}/{target}/{props}": a.unbind,

		"GET /api/policies":                   a.listPolicies,
		"GET /api/policies/{vhost}":           a.listPolicies,
		"GET /api/policies/{vhost}/{name}":    a.getPolicy,
		"PUT /api/policies/{vhost}/{name}":    a.putPolicy,
		"DELETE /api/policies/{vhost}/{name}": a.deletePolicy,

		"GET /api/connections":                a.listConnections,
		"GET /api/connections/{name}":         a.getConnection,
		"DELETE /api/connections/{name}":      a.closeConnection,
		"GET /api/vhosts/{vhost}/connections": a.listConnections,
		"GET /api/channels":                   a.listChannels,
		"GET /api/consumers":                  a.listConsumers,
		"GET /api/consumers/{vhost}":          a.listConsumers,

		"GET /api/definitions":          a.exportDefinitions,
		"GET /api/definitions/{vhost}":  a.exportDefinitions,
		"POST /api/definitions":         a.importDefinitions,
		"POST /api/definitions/{vhost}": a.importDefinitions,

		"GET /api/health/checks/alarms":                       a.checkAlarms,
		"GET /api/health/checks/local-alarms":                 a.checkAlarms,
		"GET /api/health/checks/virtual-hosts":                a.checkReady,
		"GET /api/health/checks/node-is-quorum-critical":      a.checkCritical,
		"GET /api/health/checks/port-listener/{port}":         a.checkPort,
		"GET /api/health/checks/protocol-listener/{protocol}": a.checkProtocol,
		"GET /api/healthchecks/node":                          a.checkReady,
		"GET /api/healthchecks/node/{name}":                   a.checkReady,
		"GET /api/aliveness-test/{vhost}":                     a.checkAlive,

		// Users and rights are those of Kafka's clients. Here clients see the user that RabbitMQ has from the start.
		"GET /api/whoami":      a.whoami,
		"GET /api/users":       func(*http.Request) (any, error) { return []object{guest}, nil },
		"GET /api/users/guest": func(*http.Request) (any, error) { return guest, nil },
		"GET /api/permissions": a.listPermissions,
	} {
		add(pattern, f)
	}
	for _, path := range []string{"parameters", "global-parameters", "operator-policies", "topic-permissions", "vhost-limits", "feature-flags", "extensions"} {
		add("GET /api/"+path, func(*http.Request) (any, error) { return []object{}, nil })
	}
}

var guest = object{"name": "guest", "tags": []string{"administrator"}}

func (a *api) listPermissions(*http.Request) (any, error) {
	list := []object{}
	for _, vhost := range a.Node.Image().VHostNames() {
		list = append(list, object{"user": "guest", "vhost": vhost, "configure": ".*", "write": ".*", "read": ".*"})
	}
	return list, nil
}
