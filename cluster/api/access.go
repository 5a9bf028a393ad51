package api

import (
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

// AccessStatus is the state of authorization on one broker.
type AccessStatus struct {
	Authorizer string `json:"authorizer"`
	Users      int    `json:"users"`
	ACLs       int    `json:"acls"`
	// Open lists, separated by commas, the addresses at which other machines can use this broker without authentication.
	Open string `json:"open,omitempty"`
	// Doors describes what is still open at this broker, if the cluster requires a login anywhere.
	Doors []string `json:"doors,omitempty"`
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
	User       string `json:"user"`       // * matches every user
	Permission string `json:"permission"` // allow or deny
	Operation  string `json:"operation"`
	Resource   string `json:"resource"` // topic, group, cluster, transactional-id, ...
	Name       string `json:"name"`
	Pattern    string `json:"pattern"` // literal or prefixed
	Host       string `json:"host"`
}

// DescribeACL converts a stored ACL to the notation of the command line.
func DescribeACL(a meta.ACL) ACL {
	out := ACL{
		User: strings.TrimPrefix(a.Principal, "User:"), Permission: "deny", Operation: EnumName(a.Operation),
		Resource: EnumName(a.Type), Name: a.Name, Pattern: "literal", Host: a.Host,
	}
	if a.Allow {
		out.Permission = "allow"
	}
	if a.Prefixed {
		out.Pattern = "prefixed"
	}
	return out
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
