package clitest

import (
	"testing"

	"github.com/balsa-broker/balsa/cli/base"
)

func TestRoleCommandsAndExplainAgree(t *testing.T) {
	t.Parallel()
	c := commands{t, testBroker(t, nil)}
	c.fails("role add dev ann", base.ExitNotFound, "there is no role dev")
	c.must("role create dev", "dev -")
	c.must("role add dev ann User:bob Group:staff", "dev Group:staff User:ann User:bob")
	c.must("role create dev", "User:ann")
	c.must("acl allow Role:dev read --topic orders")
	c.must("acl deny Group:interns read --topic orders")
	c.must("acl list Role:dev", "Role:dev allow read")

	c.must("acl explain ann read orders", "ann may read", "Role:dev")
	c.must("acl explain eve read orders", "eve may not read")
	c.must("acl explain eve read orders --token-group staff", "eve may read", "Role:dev")
	c.must("acl explain ann read orders --token-group interns", "ann may not read", "Group:interns")
	c.fails("acl explain Role:dev read orders", base.ExitUsage, "name a user")
	c.fails("acl allow Role:* read --topic orders", base.ExitUsage, "is not *")
	c.fails("role add dev Role:other", base.ExitFailed, "User:NAME or Group:NAME")

	// A wrong name does not keep the next one in the role.
	c.fails("role remove dev nobody ann", base.ExitNotFound, "User:nobody is not a member")
	c.must("acl explain ann read orders", "ann may not read")

	// A new role of the same name inherits nothing.
	c.must("role delete dev", "role dev deleted with its ACLs (2 members)")
	c.must("role list -o json", "[]")
	c.must("role create dev", "dev -")
	c.must("role add dev bob")
	c.must("acl explain bob read orders", "bob may not read")

	c.fails("role create dev --vhost shop", base.ExitNotFound, "there is no vhost 'shop'")
	c.must("vhost create shop")
	c.must("role create ops --vhost shop")
	c.must("role add ops Group:staff --vhost shop")
	c.must("acl allow Role:ops read --topic orders --vhost shop", "Role:@shop@ops")
	c.must("acl explain @shop@eve read orders --token-group staff", "may read", "Role:@shop@ops")
	c.must("acl explain eve read orders --vhost shop --token-group staff", "may not read")
}
