package admin

import (
	"net/http"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/server/admin/management"
	"github.com/balsa-broker/balsa/service/auth"
)

// routePermissions maps each route to the ACL operation that a client needs on the cluster resource. The value 0 marks
// a route that is public or checks permissions itself. Only super users may use a route that is not listed.
var routePermissions = map[string]kmsg.ACLOperation{
	"GET /{$}": 0, "GET /healthz": 0, "GET /readyz": 0, "GET " + manualRoot: 0, "GET " + manualRoot + "/{page...}": 0,
	"GET " + api.InSyncProbe: 0, "GET /v1/safety": kmsg.ACLOperationDescribe,

	"GET /metrics": kmsg.ACLOperationDescribe, "GET /metrics/kafka": kmsg.ACLOperationDescribe,
	"GET /v1/cluster": kmsg.ACLOperationDescribe, "GET /v1/traffic": kmsg.ACLOperationDescribe, "GET /v1/metadata": kmsg.ACLOperationDescribe,
	"GET /v1/raft": kmsg.ACLOperationDescribe, "GET /v1/access": kmsg.ACLOperationDescribe, "GET /v1/brokers/{node}": kmsg.ACLOperationDescribe,
	"GET /v1/pulse": kmsg.ACLOperationDescribe, "GET /v1/pulse/lag": kmsg.ACLOperationDescribe,
	"GET /v1/recovery": kmsg.ACLOperationDescribe, "GET /v1/recovery/{topic}": kmsg.ACLOperationDescribe,
	"GET /v1/recovery/{topic}/{partition}": kmsg.ACLOperationDescribe, "GET /v1/rebuild/{topic}/{partition}/{node}": kmsg.ACLOperationDescribe,

	"GET /v1/remote": kmsg.ACLOperationDescribe, "POST /v1/remote/check": kmsg.ACLOperationAlter,
	"POST /v1/remote/marker": kmsg.ACLOperationAlter, "POST /v1/remote/take-over/{cluster}": kmsg.ACLOperationAlter,
	"GET /v1/remote/claims": kmsg.ACLOperationDescribe, "DELETE /v1/remote/claims/{cluster}": kmsg.ACLOperationAlter,
	"GET /v1/remote/take-over/{cluster}":    kmsg.ACLOperationDescribe,
	"DELETE /v1/remote/take-over/{cluster}": kmsg.ACLOperationAlter,

	"GET /v1/config": kmsg.ACLOperationDescribeConfigs, "GET /v1/log": kmsg.ACLOperationDescribeConfigs, "GET /v1/goroutines": kmsg.ACLOperationDescribeConfigs,
	"GET /debug/pprof/": kmsg.ACLOperationDescribeConfigs, "GET /debug/pprof/cmdline": kmsg.ACLOperationDescribeConfigs,
	"GET /debug/pprof/profile": kmsg.ACLOperationDescribeConfigs, "GET /debug/pprof/symbol": kmsg.ACLOperationDescribeConfigs,
	"GET /debug/pprof/trace": kmsg.ACLOperationDescribeConfigs, "GET /v1/checklist": kmsg.ACLOperationDescribeConfigs,

	"POST /v1/recovery": kmsg.ACLOperationAlter, "POST /v1/recovery/{topic}": kmsg.ACLOperationAlter, "POST /v1/recovery/{topic}/{partition}": kmsg.ACLOperationAlter,
	"POST /v1/rebuild/{topic}/{partition}/{node}": kmsg.ACLOperationAlter,
	"POST /v1/brokers/{node}/drain":               kmsg.ACLOperationAlter, "DELETE /v1/brokers/{node}/drain": kmsg.ACLOperationAlter,
	"POST /v1/brokers/{node}/decommission": kmsg.ACLOperationAlter, "DELETE /v1/brokers/{node}/decommission": kmsg.ACLOperationAlter,

	"GET /v1/closure": kmsg.ACLOperationAlter, "POST /v1/closure": kmsg.ACLOperationAlter,

	"GET /v1/clients": kmsg.ACLOperationDescribe, "DELETE /v1/clients/{name}": kmsg.ACLOperationAlter,
	"GET /v1/backups": kmsg.ACLOperationDescribe, "GET /v1/backups/status": kmsg.ACLOperationDescribe,
	"POST /v1/backups": kmsg.ACLOperationAlter, "POST /v1/backups/{backup}/verify": kmsg.ACLOperationAlter,
	"POST /v1/restore": kmsg.ACLOperationAlter, "DELETE /v1/restore": kmsg.ACLOperationAlter,
	"POST /v1/restore/resume": kmsg.ACLOperationAlter, "GET /v1/restore/cancel": kmsg.ACLOperationAlter,
	"DELETE /v1/backups/{backup}": kmsg.ACLOperationAlter,

	"GET /v1/rocketmq/groups": 0, "GET /v1/zeromq": kmsg.ACLOperationDescribe,
	"GET /v1/holdups": kmsg.ACLOperationDescribe, "GET /v1/drops": kmsg.ACLOperationDescribe,

	"GET /v1/zeromq/server-key": 0, "POST /v1/zeromq/server-key": kmsg.ACLOperationAlter,
	"GET /v1/zeromq/keys":  kmsg.ACLOperationDescribe,
	"POST /v1/zeromq/keys": kmsg.ACLOperationAlter, "DELETE /v1/zeromq/keys": kmsg.ACLOperationAlter,
	"GET /v1/ca": kmsg.ACLOperationDescribe, "POST /v1/join-tokens": kmsg.ACLOperationAlter,
	"GET /v1/broker-credentials": kmsg.ACLOperationDescribe, "POST /v1/broker-credentials": kmsg.ACLOperationAlter,

	"GET " + api.RevocationsPath:              kmsg.ACLOperationDescribe,
	"PUT " + api.RevocationsPath + "/{id}":    kmsg.ACLOperationAlter,
	"DELETE " + api.RevocationsPath + "/{id}": kmsg.ACLOperationAlter,

	"GET /v1/mirrors": kmsg.ACLOperationDescribe, "GET /v1/mirrors/{name}": kmsg.ACLOperationDescribe,
	"POST /v1/mirrors": kmsg.ACLOperationAlter, "DELETE /v1/mirrors/{name}": kmsg.ACLOperationAlter,
	"POST /v1/mirrors/{name}/alter": kmsg.ACLOperationAlter, "POST /v1/mirrors/{name}/pause": kmsg.ACLOperationAlter,
	"POST /v1/mirrors/{name}/resume": kmsg.ACLOperationAlter, "POST /v1/mirrors/{name}/promote": kmsg.ACLOperationAlter,
	"POST /v1/mirrors/{name}/cancel": kmsg.ACLOperationAlter, "POST /v1/mirrors/{name}/failover": kmsg.ACLOperationAlter,
	"POST /v1/mirrors/{name}/reverse": kmsg.ACLOperationAlter, "POST /v1/mirrors/{name}/reset": kmsg.ACLOperationAlter,
	// The definitions include the users' SCRAM keys, so reading them needs the permission to change users.
	"GET /v1/mirror-definitions": kmsg.ACLOperationAlter, "POST /v1/mirror-reversal": kmsg.ACLOperationAlter,
	"POST /v1/mirror-check": kmsg.ACLOperationAlter, "POST /v1/mirror-verifications": kmsg.ACLOperationAlter,
	"GET /v1/mirror-verifications/{id}":    kmsg.ACLOperationAlter,
	"DELETE /v1/mirror-verifications/{id}": kmsg.ACLOperationAlter,

	"/api/": 0, management.LocalQueues: 0, management.LocalQueues + "/": 0, management.LocalConnections: 0, management.LocalConnections + "/": 0,
}

// authorizingMux is an http.ServeMux that checks routePermissions.
type authorizingMux struct {
	mux      *http.ServeMux
	guard    *auth.Guard
	patterns []string
}

func (m *authorizingMux) HandleFunc(pattern string, h http.HandlerFunc) { m.Handle(pattern, h) }

func (m *authorizingMux) Handle(pattern string, h http.Handler) {
	m.patterns = append(m.patterns, pattern)
	op, known := routePermissions[pattern]
	if known && op == 0 {
		m.mux.Handle(pattern, h)
		return
	}
	m.mux.HandleFunc(pattern, func(w http.ResponseWriter, r *http.Request) {
		id := auth.IdentityOfRequest(r)
		// A GET route that needs Alter returns secrets or details of records, and ACLs alone do not protect those.
		if op == kmsg.ACLOperationAlter && strings.HasPrefix(pattern, "GET ") {
			if err := m.guard.AdmitHTTP(r, id, auth.Tools); err != nil {
				writeForbidden(w, r, err)
				return
			}
		}
		if m.guard.Checks(id) && (!known || !m.guard.Check(id, pattern, op, kmsg.ACLResourceTypeCluster, auth.ClusterName)) {
			writeText(w, http.StatusForbidden, strings.TrimPrefix(id.Principal, "User:")+" may not do this; it needs "+api.EnumName(op)+" on the cluster\n")
			return
		}
		h.ServeHTTP(w, r)
	})
}
