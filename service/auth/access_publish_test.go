package auth

import (
	"testing"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/service/queue/message"
)

var enforcing = map[string]string{"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users": "User:root"}

func TestHostRanges(t *testing.T) {
	for _, c := range []struct {
		rule, host string
		want       bool
	}{
		{"10.0.0.0/8", "10.255.0.1", true},
		{"10.0.0.0/8", "11.0.0.1", false},
		{"10.1.2.3/8", "10.9.9.9", true},
		{"0.0.0.0/0", "::1", false},
		{"2001:db8::/32", "2001:db8::7", true},
		{"fe80::/10", "fe80::1%eth0", true},
		{"10.0.0.0/8", "", false},
		{"localhost", "127.0.0.1", false}, // stored by an older version
		{"a/b", "127.0.0.1", false},
	} {
		g := guard(t, enforcing, rule(t, "allow alice read orders from "+c.rule))
		if got := g.byRules(Identity{Principal: "User:alice", Host: c.host}, topic, "orders") != 0; got != c.want {
			t.Errorf("a rule for %s and a client at %q: %v", c.rule, c.host, got)
		}
	}
}

func TestRepeatedPublishingDoesNotAllocate(t *testing.T) {
	for name, rules := range map[string][]meta.ACL{
		"allowed":           {rule(t, "allow alice write *")},
		"denied some other": {rule(t, "allow alice write *"), rule(t, "deny alice write other")},
	} {
		g, alice := guard(t, enforcing, rules...), Identity{Principal: "User:alice", Host: "::1"}
		var p Publisher
		m := &message.Message{RoutingKey: "orders"}
		allocations := testing.AllocsPerRun(1000, func() {
			if _, ok := p.Check(g, alice, "publish", "/", m); !ok {
				t.Fatal("refused")
			}
		})
		if allocations > 0 {
			t.Errorf("%s: %v allocations per message", name, allocations)
		}
	}
}

func TestAnonymousClientsCannotClaimRealUsers(t *testing.T) {
	anonymous := Identity{Principal: Anonymous}
	if !guard(t, nil).MayClaim(anonymous, "root") {
		t.Error("an open broker refuses a user_id")
	}
	if g := guard(t, enforcing); g.MayClaim(anonymous, "root") || !g.MayClaim(anonymous, "guest") {
		t.Error("with an authorizer, exactly the names of real users are to be refused")
	}
}

func TestAnAnonymousMemberClaimsNamesLikeAnyAnonymousClient(t *testing.T) {
	g, member := guard(t, enforcing), Identity{Principal: "User:@shop@ANONYMOUS"}
	for user, want := range map[string]bool{"guest": true, "root": false} {
		if got := g.MayClaim(member, user); got != want {
			t.Errorf("MayClaim for %s returned %v, want %v", user, got, want)
		}
	}
}
