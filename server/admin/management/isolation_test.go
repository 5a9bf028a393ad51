package management

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster"
	"github.com/balsa-broker/balsa/cluster/meta"
)

const fullAccess = ` {"configure": ".*", "write": ".*", "read": ".*"}`

// allowRead adds a rule for one queue, as `balsa acl` does.
func allowRead(t *testing.T, n *cluster.Node, user, vhost, name string) {
	t.Helper()
	rule := meta.ACL{ACLResource: resourceOf(vhost, selector{name: name}), ACLRule: ruleFor(user, kmsg.ACLOperationRead, true)}
	if err := n.Admin.ChangeACLs(t.Context(), nil, []meta.ACL{rule}); err != nil {
		t.Fatal(err)
	}
}

// interleave applies commands after the next change of the metadata, as another broker can in the middle of a request.
func interleave(t *testing.T, n *cluster.Node, commands ...meta.Command) {
	var done atomic.Bool
	n.Lease.OnChange(func(context.Context) {
		if done.CompareAndSwap(false, true) {
			if err := errors.Join(n.Metadata.Change(t.Context(), commands...)...); err != nil {
				t.Error(err)
			}
		}
	})
}

func TestRevocationThatWouldLeaveAccessIsRefused(t *testing.T) {
	server, n := startNode(t, nil)
	j := newJudge(t, n)
	for _, vhost := range []string{"%2F", "prod", "prod.eu"} {
		request(t, server, `PUT /api/vhosts/`+vhost)
		expect(t, server, `PUT /api/permissions/`+vhost+`/u`+fullAccess, 201, ``)
	}
	if _, answer := expect(t, server, `DELETE /api/permissions/prod/u`, 400, ``); !strings.Contains(answer, "'prod.eu.'") {
		t.Errorf("the refusal does not name the conflict: %s", answer)
	}
	expect(t, server, `GET /api/permissions/prod/u`, 200, fullAccess)
	expect(t, server, `DELETE /api/permissions/prod.eu/u`, 204, ``)
	expect(t, server, `DELETE /api/permissions/prod/u`, 204, ``)
	j.permits("u read / q", "u !read prod q", "u !read prod.eu q")
}

func TestVHostThatCannotBeIsolatedIsNotCreated(t *testing.T) {
	server, n := startNode(t, nil)
	expect(t, server, `PUT /api/permissions/%2F/u`+fullAccess, 201, ``)
	allowRead(t, n, "u", "shop", "orders")
	if _, answer := expect(t, server, `PUT /api/vhosts/shop`, 400, ``); !strings.Contains(answer, "'shop.orders'") {
		t.Errorf("the refusal does not name the conflict: %s", answer)
	}
	expect(t, server, `GET /api/vhosts/shop`, 404, ``)
	expect(t, server, `PUT /api/permissions/%2F/u`+fullAccess, 204, ``) // replaces the rule
	expect(t, server, `PUT /api/vhosts/shop`, 201, ``)
	newJudge(t, n).permits("u !read shop q")
}

func TestRuleBehindAFenceDoesNotRemoveIt(t *testing.T) {
	server, n := startNode(t, nil)
	j := newJudge(t, n)
	expect(t, server, `PUT /api/vhosts/shop`, 201, ``)
	expect(t, server, `PUT /api/vhosts/other`, 201, ``)
	expect(t, server, `PUT /api/permissions/%2F/u`+fullAccess, 201, ``)
	expect(t, server, `PUT /api/permissions/other/u`+fullAccess, 201, ``)
	allowRead(t, n, "u", "shop", "orders")
	expect(t, server, `PUT /api/vhosts/shop`, 204, ``)
	j.permits("u !read shop q")
	expect(t, server, `DELETE /api/permissions/other/u`, 204, ``)
	j.permits("u !read shop q", "u !read other q")
}

func TestVHostCreatedDuringAGrantIsIsolated(t *testing.T) {
	server, n := startNode(t, nil)
	interleave(t, n, meta.SetVHost{Name: "new", Exists: true})
	expect(t, server, `PUT /api/permissions/%2F/u`+fullAccess, 201, ``)
	expect(t, server, `GET /api/vhosts/new`, 200, ``)
	newJudge(t, n).permits("u read / q", "u !read new q")
}

func TestFenceRemovedDuringAGrantIsRestored(t *testing.T) {
	server, n := startNode(t, nil)
	expect(t, server, `PUT /api/vhosts/shop`, 201, ``)
	expect(t, server, `PUT /api/permissions/%2F/u`+fullAccess, 201, ``)
	interleave(t, n, meta.SetACLs{Remove: []meta.ACL{fence("shop", "u", kmsg.ACLOperationAll)}})
	expect(t, server, `PUT /api/permissions/%2F/u {"configure": "^.*", "write": ".*", "read": ".*"}`, 204, ``)
	newJudge(t, n).permits("u read / q", "u !read shop q")
}
