package api

import (
	"context"
	"net/http"
	"net/url"
)

// RolesPath lists the roles. The name of a role may follow it, and then /members/ and a member. The parameter vhost
// selects a virtual host, and its default is the client's home.
const RolesPath = "/v1/roles"

// Role is a set of users and token groups that ACLs can name as Role:NAME.
type Role struct {
	Name    string   `json:"name"`
	VHost   string   `json:"vhost"`
	Members []string `json:"members"` // User:NAME or Group:NAME
}

func rolePath(vhost string, parts ...string) string {
	path := RolesPath
	for _, part := range parts {
		path += "/" + url.PathEscape(part) //nolint:modernize // a path has at most three parts
	}
	return path + "?vhost=" + url.QueryEscape(vhost)
}

// Roles lists the roles of a virtual host. In all methods for roles, the empty virtual host is the client's home.
func (c Client) Roles(ctx context.Context, vhost string) (list []Role, err error) {
	err = c.Get(ctx, rolePath(vhost), &list)
	return list, err
}

// CreateRole creates a role unless it exists.
func (c Client) CreateRole(ctx context.Context, vhost, name string) (*Role, error) {
	return fetch[Role](ctx, c, http.MethodPut, rolePath(vhost, name), BrokerHeader)
}

// DeleteRole deletes a role with its members and its ACLs, and returns it as it was.
func (c Client) DeleteRole(ctx context.Context, vhost, name string) (*Role, error) {
	return fetch[Role](ctx, c, http.MethodDelete, rolePath(vhost, name), BrokerHeader)
}

// AddRoleMember adds a user or a group to a role. It returns when the change is in effect on every broker.
func (c Client) AddRoleMember(ctx context.Context, vhost, name, member string) (*Role, error) {
	return fetch[Role](ctx, c, http.MethodPut, rolePath(vhost, name, "members", member), BrokerHeader)
}

// RemoveRoleMember undoes AddRoleMember.
func (c Client) RemoveRoleMember(ctx context.Context, vhost, name, member string) (*Role, error) {
	return fetch[Role](ctx, c, http.MethodDelete, rolePath(vhost, name, "members", member), BrokerHeader)
}
