package access

// This file lets the acl commands show and revoke the permissions that come from RabbitMQ.

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/cluster/api"
)

// selectedPermissions returns the permissions that a selection covers completely. That is so if it names nothing but a
// user and a virtual host.
func selectedPermissions(ctx context.Context, adm operations.Client, s operations.ACLSelection) []api.Permission {
	narrower := s.Administrator || s.Cluster || s.Producer || s.Consumer || (s.Deny && !s.Allow) ||
		len(s.Operations)+len(s.Hosts) > 0
	for _, names := range s.Names {
		narrower = narrower || len(names) > 0
	}
	if narrower {
		return nil
	}

	// An error is left to the request for the ACLs, which needs the same permission. Kafka has no such list.
	all, _ := adm.API().Permissions(ctx)
	return slices.DeleteFunc(all, func(p api.Permission) bool {
		otherUser := s.User != nil && p.User != strings.TrimPrefix(*s.User, "User:")
		return otherUser || (s.VHost != nil && p.VHost != *s.VHost)
	})
}

func revokePermissions(ctx context.Context, adm operations.Client, permissions []api.Permission) error {
	for _, p := range permissions {
		err := adm.API().DeletePermission(ctx, p)
		if err != nil && !api.HasStatus(err, http.StatusNotFound) {
			return fmt.Errorf("removing the permission of %s in vhost %s: %w", p.User, p.VHost, err)
		}
	}
	return nil
}

// permissionRows describes each pattern of some permissions like an ACL.
func permissionRows(permissions []api.Permission) (rows []api.ACL) {
	for _, p := range permissions {
		for _, part := range [][2]string{{"configure", p.Configure}, {"write", p.Write}, {"read", p.Read}} {
			rows = append(rows, api.ACL{
				User: p.User, Permission: "allow", Operation: part[0], Resource: "permission", Name: part[1],
				VHost: p.VHost, Pattern: "regex", Host: "*",
			})
		}
	}
	return rows
}
