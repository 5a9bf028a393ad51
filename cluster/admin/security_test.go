package admin

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/meta"
)

// Many rules come in several commands, each small enough for the controller's log.
func TestLargeChangesOfACLsAreSplit(t *testing.T) {
	t.Parallel()
	var rules []meta.ACL
	for i := range 1000 {
		name := fmt.Sprint(i, strings.Repeat("x", i))
		rules = append(rules, meta.ACL{
			Type: kmsg.ACLResourceTypeTopic, Name: name,
			Principal: "User:alice", Host: "*",
			Operation: kmsg.ACLOperationRead, Allow: true,
		})
	}
	const limit = 5000
	var remove, add []meta.ACL
	for _, cmd := range aclCommands(rules[:500], rules[500:], limit) {
		if n := len(meta.EncodeCommand(cmd)); n > limit {
			t.Errorf("a command of %d bytes", n)
		}
		remove, add = append(remove, cmd.(meta.SetACLs).Remove...), append(add, cmd.(meta.SetACLs).Add...)
	}
	if !slices.Equal(remove, rules[:500]) || !slices.Equal(add, rules[500:]) {
		t.Errorf("%d and %d rules arrive", len(remove), len(add))
	}
}
