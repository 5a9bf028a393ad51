package operations

import (
	"context"
	"strings"

	"github.com/balsa-broker/balsa/cluster/api"
)

// VHostStatus is a virtual host in a list.
type VHostStatus struct {
	api.VHost
	Suspended bool `json:"suspended"`
}

// State returns "active" or "suspended".
func (v VHostStatus) State() string {
	if v.Suspended {
		return "suspended"
	}
	return "active"
}

// ListVHosts lists the virtual hosts that the client may see.
func ListVHosts(ctx context.Context, c api.Client) (all []VHostStatus, err error) {
	err = c.Get(ctx, api.Path("vhosts"), &all)
	return all, err
}

// VHostPart is the objects of one kind in a virtual host.
type VHostPart struct {
	Kinds string // such as "topics"
	Names []string
}

// VHostParts lists what a virtual host has, by kind.
func VHostParts(v api.VHostContents) []VHostPart {
	var rules []string
	for _, a := range v.ACLs {
		name := a.Name
		if a.Pattern == "prefixed" {
			name += "*"
		}
		rules = append(rules, strings.Join([]string{a.Permission, a.User, a.Operation, "on", a.Resource, name}, " "))
	}
	return []VHostPart{
		{"topics", v.Topics},
		{"queues", v.Queues},
		{"exchanges", v.Exchanges},
		{"policies", v.Policies},
		{"groups", v.Groups},
		{"subjects", v.Subjects},
		{"users", v.Users},
		{"ACLs", rules},
	}
}
