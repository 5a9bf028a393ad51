package management

import "net/http"

// routes calls add for every route. A virtual host or a name in a path may contain slashes, escaped as %2F.
func (a *handlers) routes(add func(pattern string, f func(*http.Request) (any, error))) {
	for pattern, f := range map[string]func(*http.Request) (any, error){
		"GET " + LocalQueues:                     a.listOwnQueues,
		"GET " + LocalConnections:                func(*http.Request) (any, error) { return a.ownConnections(), nil },
		"DELETE " + LocalConnections + "/{name}": a.closeOwnConnection,

		"GET " + LocalQueues + "/{topic}/{partition}": a.peekOwn,
		"GET " + LocalQueues + "/{topic}/drops":       a.listOwnDrops,
		"GET /api/queues/{vhost}/{name}/peek":         a.peek,

		"POST /api/queues/{vhost}/{name}/redrive": a.redrive,
		"GET /api/queues/{vhost}/{name}/find":     a.find,
		"GET /api/queues/{vhost}/{name}/trace":    a.trace,

		"GET /api/overview":     a.overview,
		"GET /api/cluster-name": a.clusterName,
		"GET /api/nodes":        a.listNodes,
		"GET /api/nodes/{name}": a.getNode,

		"GET /api/vhosts":            a.listVHosts,
		"GET /api/vhosts/{vhost}":    a.inVHost(a.getVHost),
		"PUT /api/vhosts/{vhost}":    a.putVHost,
		"DELETE /api/vhosts/{vhost}": a.inVHost(a.deleteVHost),

		"GET /api/queue-totals":                      a.listQueueTotals,
		"GET /api/queues":                            a.inVHost(a.listQueues),
		"GET /api/queues/{vhost}":                    a.inVHost(a.listQueues),
		"GET /api/queues/{vhost}/{name}":             a.getQueue,
		"PUT /api/queues/{vhost}/{name}":             a.putQueue,
		"DELETE /api/queues/{vhost}/{name}":          a.deleteQueue,
		"DELETE /api/queues/{vhost}/{name}/contents": a.purgeQueue,
		"DELETE /api/queues/{vhost}/{name}/delayed":  a.cancelDelayed,
		"PUT /api/queues/{vhost}/{name}/pause":       a.pauseQueue,
		"DELETE /api/queues/{vhost}/{name}/pause":    a.pauseQueue,
		"PUT /api/queues/{vhost}/{name}/partitions":  a.growQueue,
		"POST /api/queues/{vhost}/{name}/rewind":     a.rewindQueue,
		"POST /api/queues/{vhost}/{name}/get":        a.getMessages,
		"GET /api/queues/{vhost}/{name}/bindings":    a.bindingsOfQueue,

		"GET /api/exchanges":                                     a.inVHost(a.listExchanges),
		"GET /api/exchanges/{vhost}":                             a.inVHost(a.listExchanges),
		"GET /api/exchanges/{vhost}/{name}":                      a.getExchange,
		"PUT /api/exchanges/{vhost}/{name}":                      a.putExchange,
		"DELETE /api/exchanges/{vhost}/{name}":                   a.deleteExchange,
		"POST /api/exchanges/{vhost}/{name}/publish":             a.publish,
		"GET /api/exchanges/{vhost}/{name}/bindings/source":      a.bindingsFromExchange,
		"GET /api/exchanges/{vhost}/{name}/bindings/destination": a.bindingsToExchange,

		"GET /api/bindings":                                               a.inVHost(a.listBindings),
		"GET /api/bindings/{vhost}":                                       a.inVHost(a.listBindings),
		"GET /api/bindings/{vhost}/e/{source}/{kind}/{target}":            a.bindingsBetween,
		"POST /api/bindings/{vhost}/e/{source}/{kind}/{target}":           a.bind,
		"GET /api/bindings/{vhost}/e/{source}/{kind}/{target}/{props}":    a.getBinding,
		"DELETE /api/bindings/{vhost}/e/{source}/{kind}/{target}/{props}": a.unbind,

		"GET /api/policies":                   a.inVHost(a.listPolicies),
		"GET /api/policies/{vhost}":           a.inVHost(a.listPolicies),
		"GET /api/policies/{vhost}/{name}":    a.getPolicy,
		"PUT /api/policies/{vhost}/{name}":    a.putPolicy,
		"DELETE /api/policies/{vhost}/{name}": a.deletePolicy,

		"POST " + policyPreviewPath: a.inVHost(a.previewPolicies),
		"GET /api/deletion-check":   a.checkDeletion,

		"POST /api/queues/{vhost}/{name}" + checkSuffix:                       a.dryRunOf(a.putQueue),
		"POST /api/exchanges/{vhost}/{name}" + checkSuffix:                    a.dryRunOf(a.putExchange),
		"POST /api/bindings/{vhost}/e/{source}/{kind}/{target}" + checkSuffix: a.dryRunOf(a.bind),

		"GET /api/connections":                a.inVHost(a.listConnections),
		"GET /api/connections/{name}":         a.getConnection,
		"DELETE /api/connections/{name}":      a.closeConnection,
		"GET /api/vhosts/{vhost}/connections": a.inVHost(a.listConnections),
		"GET /api/channels":                   a.inVHost(a.listChannels),
		"GET /api/consumers":                  a.inVHost(a.listConsumers),
		"GET /api/consumers/{vhost}":          a.inVHost(a.listConsumers),

		"GET /api/definitions":          a.inVHost(a.exportDefinitions),
		"GET /api/definitions/{vhost}":  a.inVHost(a.exportDefinitions),
		"POST /api/definitions":         a.inVHost(a.importDefinitions),
		"POST /api/definitions/{vhost}": a.inVHost(a.importDefinitions),

		"POST " + ReviewPath:              a.inVHost(a.reviewDefinitions),
		"POST " + ReviewPath + "/{vhost}": a.inVHost(a.reviewDefinitions),

		"GET /api/health/checks/alarms":                       a.checkAlarms,
		"GET /api/health/checks/local-alarms":                 a.checkLocalAlarms,
		"GET /api/health/checks/virtual-hosts":                a.checkReady,
		"GET /api/health/checks/node-is-quorum-critical":      a.checkCritical,
		"GET /api/health/checks/port-listener/{port}":         a.checkPort,
		"GET /api/health/checks/protocol-listener/{protocol}": a.checkProtocol,
		"GET /api/healthchecks/node":                          a.checkReady,
		"GET /api/healthchecks/node/{name}":                   a.checkReady,
		"GET /api/aliveness-test/{vhost}":                     a.checkAlive,

		"GET /api/shares":             a.listShares,
		"PUT " + sharePath:            a.changeShare,
		"GET " + sharePath + "/check": a.changeShare,
		"DELETE " + sharePath:         a.changeShare,

		"GET /api/whoami":          a.whoami,
		"PUT /api/whoami/password": a.putOwnPassword,
		"POST " + aclCheckPath:     a.checkACLs,

		"GET /api/vhosts/{vhost}/entry":         a.getEntry,
		"GET /api/vhosts/{vhost}/contents":      a.inVHost(a.getContents),
		"PUT /api/vhosts/{vhost}/suspension":    a.inVHost(a.setSuspension),
		"DELETE /api/vhosts/{vhost}/suspension": a.inVHost(a.setSuspension),
	} {
		add(pattern, f)
	}
	for pattern, f := range a.clusterRoutes() {
		add(pattern, f)
	}
	for pattern, f := range a.linkRoutes() {
		add(pattern, f)
	}
}

// Patterns lists the routes as http.ServeMux patterns.
func Patterns() (patterns []string) {
	new(handlers).routes(func(pattern string, _ func(*http.Request) (any, error)) {
		patterns = append(patterns, pattern)
	})
	return patterns
}

// clusterRoutes are the paths that need Describe on the cluster for GET, and Alter on the cluster for all other methods.
func (a *handlers) clusterRoutes() map[string]func(*http.Request) (any, error) {
	all := map[string]func(*http.Request) (any, error){
		"PUT /api/cluster-name":        a.putClusterName,
		"GET /api/nodes/{name}/memory": a.getNodeMemory,

		"POST /api/vhosts/{vhost}/deletion/protection":   a.inVHost(a.protectVHost),
		"DELETE /api/vhosts/{vhost}/deletion/protection": a.inVHost(a.protectVHost),

		"GET /api/connections/username/{user}":    a.inVHost(a.listConnections),
		"DELETE /api/connections/username/{user}": a.closeConnectionsOfUser,
		"GET /api/connections/{name}/{channels}":  a.channelsOfConnection,
		"GET /api/vhosts/{vhost}/channels":        a.inVHost(a.listChannels),
		"GET /api/channels/{name}":                a.getChannel,

		"GET /api/users":                     a.listUsers,
		"GET /api/users/without-permissions": a.listUsersWithoutPermissions,
		"POST /api/users/bulk-delete":        a.deleteUsers,
		"GET /api/users/{user}":              a.getUser,
		"PUT /api/users/{user}":              a.putUser,
		"DELETE /api/users/{user}":           a.deleteUser,

		"GET /api/permissions":                   a.inVHost(a.listOfUsers(permissions)),
		"GET /api/users/{user}/permissions":      a.inVHost(a.listOfUsers(permissions)),
		"GET /api/vhosts/{vhost}/permissions":    a.inVHost(a.listOfUsers(permissions)),
		"GET /api/permissions/{vhost}/{user}":    a.getPermission,
		"PUT /api/permissions/{vhost}/{user}":    a.putPermission,
		"DELETE /api/permissions/{vhost}/{user}": a.deletePermission,

		"GET /api/topic-permissions":                              a.inVHost(a.listOfUsers(topicPermissions)),
		"GET /api/users/{user}/topic-permissions":                 a.inVHost(a.listOfUsers(topicPermissions)),
		"GET /api/vhosts/{vhost}/topic-permissions":               a.inVHost(a.listOfUsers(topicPermissions)),
		"GET /api/topic-permissions/{vhost}/{user}":               a.getTopicPermissions,
		"PUT /api/topic-permissions/{vhost}/{user}":               a.putTopicPermission,
		"DELETE /api/topic-permissions/{vhost}/{user}":            a.deleteTopicPermissions,
		"DELETE /api/topic-permissions/{vhost}/{user}/{exchange}": a.deleteTopicPermissions,

		"GET /api/vhost-limits":                   a.listLimits(vhostLimits),
		"GET /api/vhost-limits/{vhost}":           a.listLimits(vhostLimits),
		"PUT /api/vhost-limits/{vhost}/{name}":    a.changeLimit(vhostLimits),
		"DELETE /api/vhost-limits/{vhost}/{name}": a.changeLimit(vhostLimits),
		"GET /api/user-limits":                    a.listLimits(userLimits),
		"GET /api/user-limits/{user}":             a.listLimits(userLimits),
		"PUT /api/user-limits/{user}/{name}":      a.changeLimit(userLimits),
		"DELETE /api/user-limits/{user}/{name}":   a.changeLimit(userLimits),

		"GET /api/operator-policies":                   a.inVHost(a.listPolicies),
		"GET /api/operator-policies/{vhost}":           a.inVHost(a.listPolicies),
		"GET /api/operator-policies/{vhost}/{name}":    a.getPolicy,
		"PUT /api/operator-policies/{vhost}/{name}":    a.putPolicy,
		"DELETE /api/operator-policies/{vhost}/{name}": a.deletePolicy,

		"GET /api/global-parameters":           a.listGlobalParameters,
		"GET /api/global-parameters/{name}":    a.getGlobalParameter,
		"PUT /api/global-parameters/{name}":    a.putGlobalParameter,
		"DELETE /api/global-parameters/{name}": a.deleteGlobalParameter,

		"GET /api/feature-flags":               listFeatureFlags,
		"PUT /api/feature-flags/{name}/enable": enableFeatureFlag,
		"GET /api/deprecated-features":         listDeprecatedFeatures,
		"GET /api/deprecated-features/used":    a.listDeprecatedFeaturesUsed,

		"GET /api/health/checks/is-in-service":                          a.checkReady,
		"GET /api/health/checks/ready-to-serve-clients":                 a.checkReady,
		"GET /api/health/checks/certificate-expiration/{within}/{unit}": a.checkCertificates,
	}
	// Monitoring tools request this list. Balsa has no plugins, so it is empty.
	all["GET /api/extensions"] = func(*http.Request) (any, error) { return []object{}, nil }
	return all
}

// guest is the user that /api/whoami reports to an anonymous client.
var guest = object{"name": "guest", "tags": []string{"administrator"}}
