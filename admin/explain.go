package admin

import (
	"cmp"
	"fmt"
	"net/http"
	"net/url"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/auth"
	"github.com/balsa-broker/balsa/cluster/meta"
)

// AccessStatus says how far the check of rights is switched on, at one broker.
type AccessStatus struct {
	// Authorizer is off, dry-run or on.
	Authorizer string `json:"authorizer"`
	Users      int    `json:"users"`
	ACLs       int    `json:"acls"`
	// Open lists the addresses at which other machines can use this broker without a login, separated by commas.
	Open string `json:"open,omitempty"`
}

// Values of AccessStatus.Authorizer.
const (
	AuthorizerOff    = "off"
	AuthorizerDryRun = "dry-run" // refusals are logged, and nobody is refused
	AuthorizerOn     = "on"
)

// ACL is one rule, as the commands show it.
type ACL struct {
	User       string `json:"user"`       // * is everybody
	Permission string `json:"permission"` // allow or deny
	Operation  string `json:"operation"`
	Resource   string `json:"resource"` // topic, group, cluster, transactional-id, ...
	Name       string `json:"name"`
	Pattern    string `json:"pattern"` // literal or prefixed
	Host       string `json:"host"`
}

// DescribeACL returns a rule as the commands show it.
func DescribeACL(a meta.ACL) ACL {
	out := ACL{
		User: strings.TrimPrefix(a.Principal, "User:"), Permission: "deny", Operation: Word(a.Operation), Resource: Word(a.Type), Name: a.Name,
		Pattern: "literal", Host: a.Host,
	}
	if a.Allow {
		out.Permission = "allow"
	}
	if a.Prefixed {
		out.Pattern = "prefixed"
	}
	return out
}

// Word is one of Kafka's names as the commands write it: DESCRIBE_CONFIGS is describe-configs.
func Word(name fmt.Stringer) string {
	text := name.String()
	if op, ok := name.(kmsg.ACLOperation); ok {
		text = meta.OperationName(op)
	}
	return strings.ToLower(strings.ReplaceAll(text, "_", "-"))
}

// ParseOperation is the reverse of Word for an operation.
func ParseOperation(word string) (kmsg.ACLOperation, error) {
	if strings.EqualFold(strings.NewReplacer("-", "", "_", "").Replace(word), "twophasecommit") {
		return meta.ACLOperationTwoPhaseCommit, nil
	}
	return kmsg.ParseACLOperation(word)
}

// Explanation says whether a user may do something, and why.
type Explanation struct {
	Allowed bool   `json:"allowed"`
	Reason  string `json:"reason"`
	// Rule is the one that decides; nil: none does.
	Rule       *ACL   `json:"rule"`
	Authorizer string `json:"authorizer"` // as in AccessStatus
}

// access answers with the status, and with ?user=&operation=&resource=&name= with an explanation. host is the address of the client; without it,
// only rules for all addresses count. A queue or an exchange can have a vhost, and writing to an exchange a routing key.
func (s *Server) access(w http.ResponseWriter, r *http.Request) {
	query := r.URL.Query()
	if !query.Has("user") {
		answerJSON(w, accessStatus(s.o.Guard), nil)
		return
	}
	op, err := ParseOperation(query.Get("operation"))
	if err != nil || op <= kmsg.ACLOperationAll {
		text(w, http.StatusBadRequest, "operation is one of Kafka's, such as read or alter-configs\n")
		return
	}
	id := auth.Identity{Principal: "User:" + query.Get("user"), Host: auth.NormalHost(query.Get("host"))}
	d, ok := explain(s.o.Guard, id, op, query)
	if !ok {
		text(w, http.StatusBadRequest, "resource is topic, queue, exchange, group, cluster, transactional-id, delegation-token or user\n")
		return
	}
	out := Explanation{Allowed: d.Allowed, Reason: d.Reason, Authorizer: accessStatus(s.o.Guard).Authorizer}
	if d.Rule != nil {
		out.Rule = new(DescribeACL(*d.Rule))
	}
	answerJSON(w, out, nil)
}

// explain asks the guard about the resource of a query. Write on a queue or an exchange means publishing to it. It returns false for an
// unknown type of resource.
func explain(g *auth.Guard, id auth.Identity, op kmsg.ACLOperation, query url.Values) (auth.Decision, bool) {
	vhost, name := cmp.Or(query.Get("vhost"), meta.DefaultVHost), query.Get("name")
	publishes := op == kmsg.ACLOperationWrite
	switch resource := query.Get("resource"); {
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

func accessStatus(g *auth.Guard) AccessStatus {
	on, dryRun, users, acls := g.State()
	s := AccessStatus{Authorizer: AuthorizerOff, Users: users, ACLs: acls, Open: strings.Join(g.OpenAddresses(), ", ")}
	switch {
	case dryRun:
		s.Authorizer = AuthorizerDryRun
	case on:
		s.Authorizer = AuthorizerOn
	}
	return s
}
