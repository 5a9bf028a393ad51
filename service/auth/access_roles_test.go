package auth

import (
	"encoding/json"
	"errors"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/service/queue/message"
)

// staff is a cluster with the virtual hosts shop and bank, whose tokens have the claims team and realm.groups. It does
// not deny by default.
type staff struct {
	revocations
	issuer *issuer
}

func newStaff(t *testing.T) staff {
	u, us := newUsers(t), newIssuer(t, "1")
	u.img.Load().Features.Levels[meta.FeatureBalsa] = meta.TeamsLevel
	keys := filepath.Join(t.TempDir(), "keys")
	testkit.Must(t, os.WriteFile(keys, keySet(us), 0o600))
	s := staff{revocations{u, u.guard(nil, map[string]string{
		"sasl.oauthbearer.jwks.endpoint.url": "file://" + keys, "connection.failed.authentication.delay.ms": "0",
		"sasl.oauthbearer.expected.issuer": "us", "sasl.oauthbearer.expected.audience": "balsa",
		"balsa.oauth.vhost.claim": "team", "balsa.oauth.groups.claim": "realm.groups",
	})}, us}
	s.apply(meta.SetVHost{Name: "shop", Exists: true})
	s.apply(meta.SetVHost{Name: "bank", Exists: true})
	return s
}

func (s staff) try(changes map[string]any) (Identity, error) {
	claims := map[string]any{"sub": "ann", "iss": "us", "aud": "balsa", "exp": time.Now().Add(time.Hour).Unix()}
	maps.Copy(claims, changes)
	id, _, err := s.g.Token(s.t.Context(), "IN", s.issuer.sign(claims))
	return id, err
}

func (s staff) logIn(team string, groups ...string) Identity {
	s.t.Helper()
	id, err := s.try(map[string]any{"team": team, "realm": map[string]any{"groups": groups}})
	testkit.Must(s.t, err)
	return id
}

// rule stores a rule of a virtual host, such as "allow Role:dev read orders".
func (s staff) rule(vhost, text string) {
	acl := rule(s.t, text)
	acl.Principal = strings.Fields(text)[1]
	s.apply(meta.SetACLs{Add: []meta.ACL{acl.Qualified(vhost)}})
}

func (s staff) set(changes ...meta.Parameter) { s.apply(meta.SetParameters{Changes: changes}) }

// reads checks that enforcement and explanation give the wanted answer, also at a broker to which a request is relayed.
func (s staff) reads(who string, id Identity, name string, want bool) {
	s.t.Helper()
	encoded, err := json.Marshal(id)
	var relayed Identity
	testkit.Must(s.t, errors.Join(err, json.Unmarshal(encoded, &relayed)))

	r := Right{Operation: kmsg.ACLOperationRead, Type: topic, Name: name}
	got := [3]bool{s.g.Permits(id, r), s.g.Permits(relayed, r), s.g.Explain(id, r).Allowed}
	if got != [3]bool{want, want, want} {
		s.t.Errorf("%s reads %s: directly, relayed and explained %v, want %v", who, name, got, want)
	}
}

func TestTokenMustNameAnExistingTeamAndReadableGroups(t *testing.T) {
	s := newStaff(t)
	for team, want := range map[string]string{"shop": "User:@shop@ann", "/": "User:ann"} {
		if id, err := s.try(map[string]any{"team": []string{team}}); err != nil || id.Principal != want {
			t.Errorf("a token of the team %s gives %q (%v), want %s", team, id.Principal, err, want)
		}
	}

	groups := func(v any) map[string]any { return map[string]any{"team": "shop", "realm.groups": v} }
	for what, claims := range map[string]map[string]any{
		"no team": {}, "an empty team": {"team": ""}, "an unknown team": {"team": "zoo"}, "a number": {"team": 7},
		"two teams": {"team": []string{"shop", "bank"}}, "a qualified user": {"team": "/", "sub": "@bank@bob"},
		"groups that are objects":   groups([]any{map[string]any{"name": "dev"}}),
		"too many groups":           groups(make([]string, maxTokenGroups+1)),
		"groups that are elsewhere": {"team": "shop", "_claim_names": map[string]any{"realm.groups": "src1"}},
	} {
		if id, err := s.try(claims); !errors.Is(err, ErrLogin) {
			t.Errorf("a token with %s gives %q (%v), want a refusal", what, id.Principal, err)
		}
	}

	s.img.Load().Features.Levels[meta.FeatureBalsa] = meta.TeamsLevel - 1
	if id, err := s.try(map[string]any{"team": "shop"}); !errors.Is(err, ErrLogin) {
		t.Errorf("before the upgrade, a team's token gives %q (%v), want a refusal", id.Principal, err)
	}
}

func TestGroupsAndRolesStayInTheirVirtualHost(t *testing.T) {
	s := newStaff(t)
	shop, bank, outsider := s.logIn("shop", "dev"), s.logIn("bank", "dev"), s.logIn("/", "dev", "@shop@dev")
	s.reads("a token without any rule", shop, "@shop@orders", false)

	s.rule("shop", "allow Group:dev read orders")
	s.rule("shop", "allow Role:ops read logs")
	ops := meta.Role{VHost: "shop", Name: "ops"}
	s.set(ops.Parameter(true), ops.MemberParameter("Group:dev", true))
	for _, name := range []string{"@shop@orders", "@shop@logs"} {
		s.reads("the group", shop, name, true)
		s.reads("another group", s.logIn("shop", "sales"), name, false)
		s.reads("another team's group", bank, name, false)
		s.reads("a group of /", outsider, name, false)
	}

	// The session's cached memberships follow each change.
	s.set(ops.MemberParameter("Group:dev", false))
	s.reads("the removed group", shop, "@shop@logs", false)
	s.set(ops.MemberParameter("User:ann", true))
	s.reads("the user", shop, "@shop@logs", true)
	s.rule("shop", "deny Group:dev read logs")
	s.reads("the user in a denied group", shop, "@shop@logs", false)
}

func TestLeavingARoleWidensNobodysAccess(t *testing.T) {
	s, ann := newStaff(t), Identity{Principal: "User:ann"}
	dev := meta.Role{VHost: meta.DefaultVHost, Name: "dev"}
	s.set(dev.Parameter(true), dev.MemberParameter("User:ann", true))

	// A role's deny rule applies to a user who needs no allow rule.
	s.rule("/", "deny Role:dev all salaries")
	s.reads("a member", ann, "salaries", false)
	if s.g.MayPublish(ann, "/", &message.Message{RoutingKey: "salaries"}) {
		t.Error("a member may publish to salaries, want the role's deny rule to apply")
	}

	s.rule("/", "allow Role:dev read orders")
	s.reads("a member", ann, "orders", true)
	s.reads("a member", ann, "other", false)
	s.set(s.g.NewlyRestricted(s.img.Load())...)
	s.set(dev.MemberParameter("User:ann", false))
	s.reads("a former member", ann, "orders", false)
	s.reads("a former member", ann, "other", false)
}

func TestDeletedUserOrTeamLeavesNoMembership(t *testing.T) {
	s := newStaff(t)
	dev := meta.Role{VHost: "shop", Name: "dev"}
	s.users.set("@shop@ann", meta.ScramSHA256, "secret")
	s.set(dev.Parameter(true), dev.MemberParameter("User:ann", true), dev.MemberParameter("Group:ann", true))
	s.users.set("@shop@ann", meta.ScramSHA256, "")
	if got := s.img.Load().Roles()[0].Members; len(got) != 1 || got[0] != "Group:ann" {
		t.Errorf("after the user's deletion the members are %v, want only the group", got)
	}

	s.rule("shop", "allow Role:dev read orders")
	s.apply(meta.SetVHost{Name: "shop"})
	if img := s.img.Load(); img.Roles() != nil || img.ACLs != nil {
		t.Errorf("after the team's deletion there are the roles %v and the rules %v, want none", img.Roles(), img.ACLs)
	}
}

func TestTokenSessionEndsWithItsTeamOrItsGroups(t *testing.T) {
	s := newStaff(t)
	shop, bank := s.logIn("shop", "dev", "ops"), s.logIn("bank")
	inShop, inBank := watch(s.g, shop), watch(s.g, bank)
	followOnce(t.Context(), s.g)

	s.apply(meta.SetVHost{Name: "bank"})
	inBank.expect(t, "after the deletion of its team", "was deleted")
	s.g.Renew(shop, s.logIn("shop", "ops", "dev"))
	inShop.expect(t, "after a token with the same groups", "")
	s.g.Renew(shop, s.logIn("shop", "dev"))
	inShop.expect(t, "after a token with fewer groups", "other groups")
}

func TestRulesForRolesNeedTheirFeatureLevel(t *testing.T) {
	img := newRevocations(t).img.Load()
	acl := rule(t, "deny dev read orders")
	acl.Principal = "Role:dev"
	_, _, err := meta.Apply(img, img.Version+1, meta.SetACLs{Add: []meta.ACL{acl}})
	if early := img.NeedsLevelFor(acl); err == nil || early == nil {
		t.Errorf("before the upgrade, storing the rule gives %v and checking it %v, want two refusals", err, early)
	}
}
