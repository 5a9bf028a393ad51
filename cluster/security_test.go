package cluster

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/testbed"
)

func topicACL(name string) meta.ACL {
	return meta.ACL{
		Type: kmsg.ACLResourceTypeTopic, Name: name,
		Principal: "User:alice", Host: "*", Operation: kmsg.ACLOperationRead, Allow: true,
	}
}

func sha256User(name string) meta.UserChange {
	key := strings.Repeat("k", 32)
	return meta.UserChange{Name: name, Mechanism: meta.ScramSHA256, Credential: &meta.Credential{Iterations: meta.MinIterations, Salt: "salt", StoredKey: key, ServerKey: key}}
}

// Whichever broker is asked: when a change of users or ACLs returns, it counts on all.
func TestChangeUsersAndACLs(t *testing.T) { testbed.Simulate(t, testChangeUsersAndACLs) }

func testChangeUsersAndACLs(t *testing.T) {
	nodes, _ := testCluster(t)
	for i, n := range nodes {
		user, acl := sha256User(fmt.Sprint("user", i)), topicACL(fmt.Sprint("topic", i))
		if err := errors.Join(n.Admin.ChangeUsers(ctxFor(t), []meta.UserChange{user}), n.Admin.ChangeACLs(ctxFor(t), nil, []meta.ACL{acl})); err != nil {
			t.Fatal(err)
		}
		for _, other := range nodes {
			if img := other.Image(); img.Users.ByName.Get(user.Name) == nil ||
				img.Users.Secret != nodes[0].Image().Users.Secret ||
				img.ACLs.ByResource.Get(acl.ACLResource) == nil {
				t.Errorf("broker %d does not know what broker %d has changed: %+v %+v", other.self, n.self, img.Users, img.ACLs)
			}
		}
	}
	user := sha256User("user0")
	user.Credential = nil
	if err := nodes[2].Admin.ChangeUsers(ctxFor(t), []meta.UserChange{user}); err != nil ||
		nodes[0].Image().Users.ByName.Get("user0") != nil {
		t.Fatal(err, nodes[0].Image().Users)
	}
}
