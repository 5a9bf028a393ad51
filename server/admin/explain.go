package admin

import (
	"cmp"
	"net/http"
	"net/url"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/service/auth"
)

// access responds with the broker's authorization status. If the query has the parameters user, operation, resource and
// name, it instead explains whether that user is allowed the operation.
//
// The optional parameter host is the client's address; without it, only ACLs for all hosts apply. The parameter vhost
// applies to queues and exchanges, and key is the routing key of a write to an exchange. Each token_group is a group
// that the user's token lists.
func (s *Server) access(w http.ResponseWriter, r *http.Request) {
	query := r.URL.Query()
	if !query.Has("user") {
		status := accessStatus(s.o.Guard)
		if s.o.Doors != nil && s.o.Guard.Closed() {
			status.Doors = s.o.Doors.Open()
		}
		if query.Has("upgrade") {
			status.Narrowed = s.o.Guard.Metadata().AccessMigration().Narrowed
		}
		writeResult(w, status, nil)
		return
	}
	s.writeExplanation(w, query, meta.DefaultVHost)
}

// writeExplanation answers a question of a client with the given home.
func (s *Server) writeExplanation(w http.ResponseWriter, query url.Values, home string) {
	inStoredNames(s.o.Guard.Metadata(), query)
	op, err := api.ParseOperation(query.Get("operation"))
	if err != nil || op <= kmsg.ACLOperationAll {
		writeText(w, http.StatusBadRequest, "operation is one of Kafka's, such as read or alter-configs\n")
		return
	}
	id := auth.Identity{Principal: "User:" + query.Get("user"), Host: auth.NormalHost(query.Get("host"))}
	d, ok := explain(s.o.Guard, id.WithGroups(query["token_group"]), op, query)
	if !ok {
		writeText(w, http.StatusBadRequest,
			"resource is topic, queue, exchange, rocketmq-topic, group, cluster, transactional-id, delegation-token or user\n")
		return
	}
	out := api.Explanation{Allowed: d.Allowed, Reason: d.Reason, Authorizer: accessStatus(s.o.Guard).Authorizer}
	switch {
	case d.Rule == nil:
	case home == meta.DefaultVHost:
		out.Rule = new(api.DescribeACL(*d.Rule))
	case d.Rule.Team() == home:
		out.Rule = new(api.DescribeACL(d.Rule.Local()))
	default:
		out.Reason += " (it is a rule of the cluster's administrators)"
	}
	if err := s.o.Guard.CheckSuspension(id); err != nil {
		out.Reason = err.Error()
	}
	writeResult(w, out, nil)
}

// explain returns the guard's decision on op for the resource that the query names. The Write operation on a queue or
// an exchange means publishing to it. The second result is false for an unknown resource type.
func explain(g *auth.Guard, id auth.Identity, op kmsg.ACLOperation, query url.Values) (auth.Decision, bool) {
	vhost, name := cmp.Or(query.Get("vhost"), meta.DefaultVHost), query.Get("name")
	publishes := op == kmsg.ACLOperationWrite
	switch resource := query.Get("resource"); {
	case resource == "rocketmq-topic":
		return g.Explain(id, auth.OnRocketMQTopic(op, vhost, name)), true
	case resource == "queue" && publishes:
		return g.ExplainPublish(id, vhost, "", name), true
	case resource == "queue":
		return g.Explain(id, auth.OnQueue(op, vhost, name)), true
	case resource == "exchange" && publishes && name != auth.DefaultExchange:
		return g.ExplainPublish(id, vhost, name, query.Get("key")), true
	case resource == "exchange" && publishes && query.Get("key") != "":
		return g.ExplainPublish(id, vhost, "", query.Get("key")), true
	case resource == "exchange":
		return g.Explain(id, auth.OnExchange(op, vhost, name)), true
	}
	t, err := kmsg.ParseACLResourceType(query.Get("resource"))
	if err != nil || t <= kmsg.ACLResourceTypeAny {
		return auth.Decision{}, false
	}
	return g.Explain(id, auth.Right{Operation: op, Type: t, Name: name}), true
}

func accessStatus(g *auth.Guard) api.AccessStatus {
	on, dryRun, users, acls := g.State()
	s := api.AccessStatus{Authorizer: api.AuthorizerOff, Users: users, ACLs: acls, Open: strings.Join(g.OpenAddresses(), ", ")}
	switch {
	case dryRun:
		s.Authorizer = api.AuthorizerDryRun
	case on:
		s.Authorizer = api.AuthorizerOn
	}
	return s
}
