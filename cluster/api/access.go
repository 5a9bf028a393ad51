package api

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"net/url"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/meta"
)

// Access returns the state of authorization on the broker.
func (c Client) Access(ctx context.Context) (*AccessStatus, error) {
	return fetch[AccessStatus](ctx, c, http.MethodGet, "/v1/access", "")
}

// Explain asks whether a user is allowed an operation. The query has user, operation, resource and name, and optionally
// host, vhost and key.
func (c Client) Explain(ctx context.Context, query url.Values) (*Explanation, error) {
	return fetch[Explanation](ctx, c, http.MethodGet, "/v1/access?"+query.Encode(), "")
}

// NarrowedACLs describes each ACL that raising balsa.version to meta.ClosedLevel would narrow.
func (c Client) NarrowedACLs(ctx context.Context) ([]string, error) {
	s, err := fetch[AccessStatus](ctx, c, http.MethodGet, "/v1/access?upgrade=true", "")
	if err != nil {
		return nil, err
	}
	return s.Narrowed, nil
}

// Permission is a user's permission in a virtual host, as RabbitMQ defines it.
type Permission struct {
	User      string `json:"user"`
	VHost     string `json:"vhost"`
	Configure string `json:"configure"`
	Write     string `json:"write"`
	Read      string `json:"read"`
}

// Permissions lists the permissions of all users.
func (c Client) Permissions(ctx context.Context) (list []Permission, err error) {
	_, err = c.Do(ctx, http.MethodGet, Path("permissions"), nil, &list)
	return list, err
}

// DeletePermission revokes a permission.
func (c Client) DeletePermission(ctx context.Context, p Permission) error {
	return c.delete(ctx, Path("permissions", p.VHost, p.User))
}

// AccessStatus is the state of authorization on one broker.
type AccessStatus struct {
	Authorizer string `json:"authorizer"`
	Users      int    `json:"users"`
	ACLs       int    `json:"acls"`
	// Open lists, separated by commas, the addresses at which other machines can use this broker without authentication.
	Open string `json:"open,omitempty"`
	// Doors describes what is still open at this broker, if the cluster requires a login anywhere.
	Doors []string `json:"doors,omitempty"`
	// Narrowed is set only for NarrowedACLs.
	Narrowed []string `json:"narrowed,omitempty"`
}

// The values of AccessStatus.Authorizer.
const (
	AuthorizerOff    = "off"     // rules are enforced, but a user whom no allow rule names needs none
	AuthorizerDryRun = "dry-run" // denials are logged but not enforced
	AuthorizerOn     = "on"
)

// Explanation says whether a user is allowed an operation, and why.
type Explanation struct {
	Allowed    bool   `json:"allowed"`
	Reason     string `json:"reason"`
	Rule       *ACL   `json:"rule"`       // the deciding ACL, or nil if there is none
	Authorizer string `json:"authorizer"` // as in AccessStatus
}

// ACL is an access control entry in the notation of the command line.
type ACL struct {
	User       string `json:"user"`       // or Group:NAME or Role:NAME; * matches every user
	Permission string `json:"permission"` // allow or deny
	Operation  string `json:"operation"`
	Resource   string `json:"resource"` // topic, queue, exchange, vhost, group, cluster, transactional-id, ...
	Name       string `json:"name"`
	VHost      string `json:"vhost,omitempty"` // of a queue or an exchange
	Pattern    string `json:"pattern"`         // literal or prefixed
	Host       string `json:"host"`
}

// DescribeACL converts a stored ACL to the notation of the command line.
func DescribeACL(a meta.ACL) ACL {
	out := ACL{
		User: strings.TrimPrefix(a.Principal, "User:"), Permission: "deny", Operation: EnumName(a.Operation),
		Resource: EnumName(a.Type), Name: a.Name, Pattern: "literal", Host: a.Host,
	}
	if meta.IsCollective(out.User) { // A user's name can look like a group or a role.
		out.User = a.Principal
	}
	if a.Allow {
		out.Permission = "allow"
	}
	if a.Prefixed {
		out.Pattern = "prefixed"
	}

	switch s, scoped := a.Scope(); {
	case !scoped:
	case s.Kind == meta.ScopeVHost:
		out.Resource = string(s.Kind)
		out.Name = cmp.Or(s.VHost, "*")
	default:
		out.Resource = string(s.Kind)
		out.Name = s.Name
		out.VHost = s.VHost
	}
	return out
}

// FullName is the name of the resource, with its virtual host unless that is the default one.
func (a ACL) FullName() string {
	if a.VHost == "" || a.VHost == meta.DefaultVHost {
		return a.Name
	}
	return a.Name + " (vhost " + a.VHost + ")"
}

// EnumName returns a Kafka enum value as the command line writes it: DESCRIBE_CONFIGS becomes describe-configs.
func EnumName(value fmt.Stringer) string {
	text := value.String()
	if op, ok := value.(kmsg.ACLOperation); ok {
		text = meta.OperationName(op)
	}
	return strings.ToLower(strings.ReplaceAll(text, "_", "-"))
}

// ParseOperation is the inverse of EnumName for an ACL operation.
func ParseOperation(name string) (kmsg.ACLOperation, error) {
	if strings.EqualFold(strings.NewReplacer("-", "", "_", "").Replace(name), "twophasecommit") {
		return meta.ACLOperationTwoPhaseCommit, nil
	}
	return kmsg.ParseACLOperation(name)
}
