package api

import (
	"context"
	"errors"
	"net/http"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/meta"
)

// ClientIDHeader has the Kafka client ID of a request's sender. A client that has entered a virtual host with that ID
// gets the same names of topics from the management API as from Kafka's.
const ClientIDHeader = "X-Balsa-Client-Id"

// User is the sender of a request.
type User struct {
	Name string `json:"name"`
	Home string `json:"vhost"` // empty unless the user belongs to a virtual host
}

// WhoAmI describes the client's own user.
func (c Client) WhoAmI(ctx context.Context) (User, error) { return get[User](ctx, c, Path("whoami")) }

// SaltedPassword is SCRAM's form of a password for one mechanism.
type SaltedPassword struct {
	Mechanism  int8   `json:"mechanism"`
	Iterations int32  `json:"iterations"`
	Salt       []byte `json:"salt"`
	Salted     []byte `json:"salted_password"`
}

// ChangeOwnPassword replaces the password with which the client has logged in.
func (c Client) ChangeOwnPassword(ctx context.Context, forms []SaltedPassword) error {
	_, err := c.put(ctx, Path("whoami", "password"), forms)
	return err
}

// VHostEntry is what every client with a permission in a virtual host may know about it.
type VHostEntry struct {
	Name   string `json:"name"`
	IsTeam bool   `json:"team"` // it has users or topics of its own
}

// EnterVHost fails unless a virtual host exists, and the client has a permission in it.
func (c Client) EnterVHost(ctx context.Context, name string) (VHostEntry, error) {
	return get[VHostEntry](ctx, c, Path("vhosts", name, "entry"))
}

// VHostContents lists what a virtual host has, with the names that its clients use. Its deletion removes all of that.
type VHostContents struct {
	Name      string `json:"name"`
	Suspended bool   `json:"suspended"`
	Protected bool   `json:"protected_from_deletion"`

	Topics    []string `json:"topics"` // without those of queues and declared streams
	Queues    []string `json:"queues"`
	Exchanges []string `json:"exchanges"` // without the predefined ones
	Policies  []string `json:"policies"`
	Users     []string `json:"users"`
	Groups    []string `json:"groups"`
	Subjects  []string `json:"subjects"`
	ACLs      []ACL    `json:"acls"`
}

// VHostContents lists what a virtual host has.
func (c Client) VHostContents(ctx context.Context, name string) (VHostContents, error) {
	return get[VHostContents](ctx, c, Path("vhosts", name, "contents"))
}

// SuspendVHost locks the users of a virtual host out.
func (c Client) SuspendVHost(ctx context.Context, name string) error {
	_, err := c.put(ctx, Path("vhosts", name, "suspension"), nil)
	return err
}

// ResumeVHost undoes SuspendVHost.
func (c Client) ResumeVHost(ctx context.Context, name string) error {
	return c.delete(ctx, Path("vhosts", name, "suspension"))
}

// DeleteTeam is DeleteVHost with the consent to delete the topics, users and groups of the virtual host.
func (c Client) DeleteTeam(ctx context.Context, name string) error {
	return c.delete(ctx, Path("vhosts", name)+"?everything=true")
}

// Rule is a meta.ACL with the numbers of Kafka's protocol, which has operations that package kmsg cannot name.
type Rule struct {
	ResourceType int8   `json:"resource_type"`
	Name         string `json:"name"`
	Prefixed     bool   `json:"prefixed"`
	Principal    string `json:"principal"`
	Host         string `json:"host"`
	Operation    int8   `json:"operation"`
	Allow        bool   `json:"allow"`
}

// ACL converts the rule.
func (r Rule) ACL() meta.ACL {
	return meta.ACL{
		Type: kmsg.ACLResourceType(r.ResourceType), Name: r.Name, Prefixed: r.Prefixed,
		Principal: r.Principal, Host: r.Host, Operation: kmsg.ACLOperation(r.Operation), Allow: r.Allow,
	}
}

// CheckACLs returns the error with which the brokers would refuse new rules. It changes nothing.
func (c Client) CheckACLs(ctx context.Context, acls []meta.ACL) error {
	var rules []Rule
	for _, a := range acls {
		rules = append(rules, Rule{int8(a.Type), a.Name, a.Prefixed, a.Principal, a.Host, int8(a.Operation), a.Allow})
	}
	_, err := c.Do(ctx, http.MethodPost, Path("acl-check"), rules, nil)
	return unlessUnknown(err)
}

// unlessUnknown drops the error of a broker that does not have a check.
func unlessUnknown(err error) error {
	if HasStatus(err, http.StatusNotFound) || errors.Is(err, ErrUnsupported) {
		return nil
	}
	return err
}
