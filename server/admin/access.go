package admin

import (
	"context"
	"errors"
	"net/http"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/server/admin/management"
	"github.com/balsa-broker/balsa/service/auth"
	"github.com/balsa-broker/balsa/service/gateway"
)

// routePermissions maps each route that only reads to the ACL operation that a client needs on the cluster resource.
// The value 0 marks a route that is public or checks permissions itself. Only super users may read a route that is not
// listed. All other methods pass gateway.Admin.
var routePermissions = map[string]kmsg.ACLOperation{
	"GET /{$}": 0, "GET /healthz": 0, "GET /readyz": 0, "GET " + manualRoot: 0, "GET " + manualRoot + "/{page...}": 0,
	"GET " + api.InSyncProbe: 0, "GET /v1/safety": kmsg.ACLOperationDescribe,

	"GET /metrics": kmsg.ACLOperationDescribe, "GET /metrics/kafka": kmsg.ACLOperationDescribe,
	"GET /v1/cluster": kmsg.ACLOperationDescribe, "GET /v1/traffic": kmsg.ACLOperationDescribe, "GET /v1/metadata": kmsg.ACLOperationDescribe,
	"GET /v1/raft": kmsg.ACLOperationDescribe, "GET /v1/access": kmsg.ACLOperationDescribe, "GET /v1/brokers/{node}": kmsg.ACLOperationDescribe,
	"GET /v1/pulse": kmsg.ACLOperationDescribe, "GET /v1/pulse/lag": kmsg.ACLOperationDescribe,
	"GET /v1/recovery": kmsg.ACLOperationDescribe, "GET /v1/recovery/{topic}": kmsg.ACLOperationDescribe,
	"GET /v1/recovery/{topic}/{partition}": kmsg.ACLOperationDescribe, "GET /v1/rebuild/{topic}/{partition}/{node}": kmsg.ACLOperationDescribe,

	"GET /v1/remote":                     kmsg.ACLOperationDescribe,
	"GET /v1/remote/claims":              kmsg.ACLOperationDescribe,
	"GET /v1/remote/take-over/{cluster}": kmsg.ACLOperationDescribe,

	"GET /v1/config": kmsg.ACLOperationDescribeConfigs, "GET /v1/log": kmsg.ACLOperationDescribeConfigs, "GET /v1/goroutines": kmsg.ACLOperationDescribeConfigs,
	"GET /debug/pprof/": kmsg.ACLOperationDescribeConfigs, "GET /debug/pprof/cmdline": kmsg.ACLOperationDescribeConfigs,
	"GET /debug/pprof/profile": kmsg.ACLOperationDescribeConfigs, "GET /debug/pprof/symbol": kmsg.ACLOperationDescribeConfigs,
	"GET /debug/pprof/trace": kmsg.ACLOperationDescribeConfigs, "GET /v1/checklist": kmsg.ACLOperationDescribeConfigs,

	"GET /v1/closure": kmsg.ACLOperationAlter,

	"GET /v1/clients": kmsg.ACLOperationDescribe,
	"GET /v1/backups": kmsg.ACLOperationDescribe, "GET /v1/backups/status": kmsg.ACLOperationDescribe,
	"GET /v1/restore/cancel": kmsg.ACLOperationAlter,

	"GET /v1/rocketmq/groups": 0, "GET /v1/zeromq": kmsg.ACLOperationDescribe,
	"GET /v1/holdups": kmsg.ACLOperationDescribe, "GET /v1/drops": kmsg.ACLOperationDescribe,

	"GET " + api.UsagePath: 0, "GET " + api.LimitCheckPath: kmsg.ACLOperationAlter,

	"GET /v1/zeromq/server-key":  0,
	"GET /v1/zeromq/keys":        kmsg.ACLOperationDescribe,
	"GET /v1/ca":                 kmsg.ACLOperationDescribe,
	"GET /v1/broker-credentials": kmsg.ACLOperationDescribe,

	"GET " + api.RevocationsPath: kmsg.ACLOperationDescribe,
	"GET " + api.RolesPath:       0,

	"GET /v1/mirrors": kmsg.ACLOperationDescribe, "GET /v1/mirrors/{name}": kmsg.ACLOperationDescribe,
	// The definitions include the users' SCRAM keys, so reading them needs the permission to change users.
	"GET /v1/mirror-definitions":        kmsg.ACLOperationAlter,
	"GET /v1/mirror-team-topics":        kmsg.ACLOperationDescribe,
	"GET /v1/mirror-verifications/{id}": kmsg.ACLOperationAlter,

	"/api/": 0, management.LocalQueues: 0, management.LocalQueues + "/": 0, management.LocalConnections: 0, management.LocalConnections + "/": 0,
}

// authorizingMux is an http.ServeMux that checks routePermissions, and passes changes through the gateway.
type authorizingMux struct {
	mux        *http.ServeMux
	guard      *auth.Guard
	patterns   []string
	forMembers map[string]http.HandlerFunc // by pattern; see HandleWithTeams
}

func (m *authorizingMux) HandleFunc(pattern string, h http.HandlerFunc) { m.Handle(pattern, h) }

// HandleWithTeams adds a route that only reads, with another handler for the members of teams. That handler checks
// their permissions itself.
func (m *authorizingMux) HandleWithTeams(pattern string, h, forMembers http.HandlerFunc) {
	if m.forMembers == nil {
		m.forMembers = map[string]http.HandlerFunc{}
	}
	m.forMembers[pattern] = forMembers
	m.Handle(pattern, h)
}

func (m *authorizingMux) Handle(pattern string, h http.Handler) {
	m.patterns = append(m.patterns, pattern)
	if isChange(pattern) {
		m.mux.Handle(pattern, m.administered(pattern, h))
		return
	}

	op, known := routePermissions[pattern]
	if known && op == 0 {
		m.mux.Handle(pattern, h)
		return
	}
	m.mux.HandleFunc(pattern, func(w http.ResponseWriter, r *http.Request) {
		id, cluster := auth.IdentityOfRequest(r), auth.ClusterName
		if own := m.forMembers[pattern]; own != nil && id.IsMember() {
			own(w, r)
			return
		}
		if teamRoutes[pattern] {
			cluster = auth.OnVHost(op, id.Home()).Name
		}

		// A GET route that needs Alter returns secrets or details of records, and ACLs alone do not protect those.
		if op == kmsg.ACLOperationAlter {
			if err := m.guard.AdmitHTTP(r, id, auth.Tools); err != nil {
				writeForbidden(w, r, err)
				return
			}
		}
		if m.guard.Checks(id) && (!known || !m.guard.Check(id, pattern, op, kmsg.ACLResourceTypeCluster, cluster)) {
			writeDenial(w, id, op)
			return
		}
		h.ServeHTTP(w, r)
	})
}

// isChange reports whether a pattern has a method other than GET.
func isChange(pattern string) bool {
	method, _, hasMethod := strings.Cut(pattern, " ")
	return hasMethod && method != http.MethodGet
}

// administered runs a handler as an operation of gateway.Admin. The handler describes its change by calling audit.
func (m *authorizingMux) administered(pattern string, h http.Handler) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		id := auth.IdentityOfRequest(r)
		admin := gateway.OperatorAdmin(m.guard, id, pattern)
		operate := admin.Operate
		if teamRoutes[pattern] {
			operate = admin.OperateInTeam
		}

		err := operate(r.Context(), func() (lines []string, _ error) {
			h.ServeHTTP(w, r.WithContext(context.WithValue(r.Context(), auditKey{}, &lines)))
			return lines, nil
		})

		if denial, ok := errors.AsType[*gateway.Denial](err); ok {
			writeDenial(w, id, denial.Missing.Operation)
		} else if err != nil { // The broker lacks the metadata lease.
			writeText(w, http.StatusServiceUnavailable, err.Error()+"\n")
		}
	}
}

func writeDenial(w http.ResponseWriter, id auth.Identity, needed kmsg.ACLOperation) {
	user := id.LocalName()
	writeText(w, http.StatusForbidden, user+" may not do this; it needs "+api.EnumName(needed)+" on the cluster\n")
}
