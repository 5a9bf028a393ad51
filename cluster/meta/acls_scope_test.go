package meta

import (
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestEachScopeHasOneStoredName(t *testing.T) {
	names := []string{"/", "a", "a:b", `a\`, `\:`, "*", "a.b", ":", "balsa:queue:a:b"}
	scopes := []Scope{WholeVHost(EveryVHost)}
	for _, vhost := range names {
		scopes = append(scopes, WholeVHost(vhost))
		for _, name := range names {
			scopes = append(scopes, Scope{ScopeQueue, vhost, name, false}, Scope{ScopeExchange, vhost, name, true})
		}
	}
	for _, s := range scopes {
		if got, ok := s.Resource().Scope(); !ok || got != s {
			t.Errorf("%+v is stored as %q, which is read as %+v", s, s.Resource().Name, got)
		}
	}

	for _, name := range []string{
		"balsa:queue:", "balsa:queue:a", "balsa:queue:a:", "balsa:queue::q", "balsa:queue:*:q", "balsa:vhost:a:q",
		`balsa:queue:\a:q`, `balsa:queue:a\:q`, `balsa:queue:a\`,
	} {
		resource := ACLResource{Type: kmsg.ACLResourceTypeTopic, Name: name}
		a := ACL{resource, ACLRule{"User:a", "*", kmsg.ACLOperationAll, false}}
		if err := a.CheckNew(); err == nil {
			t.Errorf("a rule for the malformed name %q is accepted", name)
		}
	}
}

func TestQueueNamedLikeAScopeDoesNotGetItsRules(t *testing.T) {
	rule := ACLRule{"User:a", "*", kmsg.ACLOperationAll, true}
	literal, prefix := Scope{ScopeQueue, "shop", "q", false}.Resource(), Scope{ScopeQueue, "shop", "q", true}.Resource()
	sameLength := ACLResource{Type: kmsg.ACLResourceTypeTopic, Name: "an.unrelated.topic", Prefixed: true}
	acls := (*ACLs)(nil).changed(SetACLs{Add: []ACL{{literal, rule}, {prefix, rule}, {sameLength, rule}}})
	got := slices.Collect(acls.About(kmsg.ACLResourceTypeTopic, literal.Name))
	if slices.Contains(got, literal) || slices.Contains(got, prefix) {
		t.Errorf("the patterns for the name %q are %v, want no scope", literal.Name, got)
	}
}
