package auth

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
)

const topic = kmsg.ACLResourceTypeTopic

// rule parses "allow alice read orders*" or "deny * all orders from 10.0.0.1".
func rule(t testing.TB, text string) meta.ACL {
	t.Helper()
	text, host, from := strings.Cut(text, " from ")
	if !from {
		host = "*"
	}
	f := strings.Fields(text)
	name, prefixed := strings.CutSuffix(f[3], "*")
	if name == "" {
		name, prefixed = "*", false
	}
	op, err := kmsg.ParseACLOperation(f[2])
	if err != nil {
		t.Fatal(err)
	}
	return meta.ACL{
		Type: topic, Name: name, Prefixed: prefixed,
		Principal: "User:" + f[1], Host: host, Operation: op, Allow: f[0] == "allow",
	}
}

func guard(t testing.TB, settings map[string]string, rules ...meta.ACL) *Guard {
	t.Helper()
	c, err := config.NewBroker(settings)
	if err != nil {
		t.Fatal(err)
	}
	img := meta.NewImage()
	img.Features = meta.Features{Epoch: 1, Levels: map[string]int16{meta.FeatureBalsa: meta.SecurityLevel}}
	if img, _, err = meta.Apply(img, 1, meta.SetACLs{Add: rules}); err != nil {
		t.Fatal(err)
	}
	return New(Options{Config: func() *config.Broker { return c }, Image: func() *meta.Image { return img }})
}

var denyingByDefault = map[string]string{"authorizer.class.name": "kafka.security.authorizer.AclAuthorizer"}

func TestByRules(t *testing.T) {
	for _, c := range []struct {
		rules    string // separated by ;
		name, op string
		want     bool
	}{
		{"", "orders", "read", false},
		{"allow alice read orders", "orders", "read", true},
		{"allow alice read orders", "orders", "describe", true}, // Read implies Describe
		{"allow alice read orders", "orders", "write", false},
		{"allow alice read orders", "Orders", "read", false},
		{"allow alice read orders", "orders2", "read", false},
		{"allow alice read orders*", "orders2", "read", true},
		{"allow alice read orders*", "order", "read", false},
		{"allow alice read *", "orders", "read", true},
		{"allow * read orders", "orders", "read", true},
		{"allow bob read orders", "orders", "read", false},
		{"allow alice all orders", "orders", "alter_configs", true},
		{"allow alice alter_configs orders", "orders", "describe_configs", true},
		{"allow alice all orders;deny alice write orders", "orders", "write", false},
		{"allow alice all orders;deny alice write orders", "orders", "read", true},
		{"allow alice all orders;deny * all ord*", "orders", "read", false},
		{"allow alice read orders;deny alice read orders from 10.0.0.2", "orders", "read", true},
		{"allow alice read orders;deny alice read orders from 10.0.0.1", "orders", "read", false},
		{"allow alice read orders from 10.0.0.2", "orders", "read", false},
		{"allow alice read orders;deny alice describe orders", "orders", "describe", false},
		{"allow alice read orders;deny alice read orders", "orders", "describe", true}, // a deny rule implies nothing
		{"allow alice read a*;allow alice write ab*;deny alice write abc*", "abcd", "write", false},
		{"allow alice read a*;allow alice write ab*;deny alice write abc*", "abd", "write", true},
	} {
		var rules []meta.ACL
		for text := range strings.SplitSeq(c.rules, ";") {
			if text != "" {
				rules = append(rules, rule(t, text))
			}
		}
		op, err := kmsg.ParseACLOperation(c.op)
		if err != nil {
			t.Fatal(err)
		}
		g, alice := guard(t, denyingByDefault, rules...), Identity{Principal: "User:alice", Host: "10.0.0.1"}
		if got := g.byRules(alice, topic, c.name).Has(op); got != c.want {
			t.Errorf("%s: %s %s is %v", c.rules, c.op, c.name, got)
		}
		if d := g.Explain(alice, Right{Operation: op, Type: topic, Name: c.name}); d.Allowed != c.want || d.Reason == "" || d.Rule == nil && c.want {
			t.Errorf("%s: %s %s is explained by %+v", c.rules, c.op, c.name, d)
		}
	}
}

func TestWithoutRules(t *testing.T) {
	settings := map[string]string{"allow.everyone.if.no.acl.found": "true", "super.users": "User:root"}
	maps.Copy(settings, denyingByDefault)
	g := guard(t, settings, rule(t, "allow bob read orders"))
	alice := Identity{Principal: "User:alice", Host: "::1"}
	if !g.byRules(alice, topic, "other").Has(kmsg.ACLOperationWrite) || g.byRules(alice, topic, "orders").Has(kmsg.ACLOperationRead) {
		t.Error("allow.everyone.if.no.acl.found counts where there is no rule for anybody, and only there")
	}
	for _, id := range []Identity{{Principal: "User:root"}, {Principal: "User:x", Operator: true}} {
		if d := g.Explain(id, OnCluster(kmsg.ACLOperationAlter)); !d.Allowed {
			t.Errorf("%+v: %+v", id, d)
		}
	}
	if !guard(t, nil, rule(t, "allow bob read orders")).Everything(alice) {
		t.Error("without an authorizer, a user whom no rule names may not do everything")
	}
}

// The indexed lookup agrees with a linear scan of all rules.
func TestByRulesAgreesWithAWalk(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	pick := func(of ...string) string { return of[random.IntN(len(of))] }
	for range 300 {
		var rules []meta.ACL
		for range random.IntN(12) {
			rules = append(rules, rule(t, fmt.Sprintf("%s %s %s %s from %s", pick("allow", "allow", "deny"), pick("a", "b", "*"), pick("read", "write", "all", "describe"),
				pick("*", "x", "x*", "xy*", "xyz", "y*"), pick("*", "*", "1.1.1.1"))))
		}
		g := guard(t, denyingByDefault, rules...)
		for _, name := range []string{"x", "xy", "xyz", "xyzz", "y", "z"} {
			id := Identity{Principal: "User:" + pick("a", "b"), Host: pick("1.1.1.1", "2.2.2.2")}
			var allowed, denied Operations
			for _, r := range rules {
				fits := r.Name == "*" || r.Name == name || r.Prefixed && strings.HasPrefix(name, r.Name)
				if !fits || (r.Principal != id.Principal && r.Principal != "User:*") || (r.Host != "*" && r.Host != id.Host) {
					continue
				}
				if r.Allow {
					allowed |= implied(r.Operation)
				} else if r.Operation == kmsg.ACLOperationAll {
					denied |= all
				} else {
					denied |= 1 << r.Operation
				}
			}
			if got := g.byRules(id, topic, name); got != allowed&^denied {
				t.Fatalf("%+v on %s: %b, want %b: %+v", id, name, got, allowed&^denied, rules)
			}
		}
	}
}

func TestAllowsSome(t *testing.T) {
	for rules, want := range map[string]bool{
		"allow alice write orders":                          true,
		"allow alice write ord*":                            true,
		"allow * write *":                                   true,
		"allow alice read orders":                           false,
		"allow bob write orders":                            false,
		"allow alice write orders;deny alice write orders":  false,
		"allow alice write orders;deny alice all o*":        false,
		"allow alice write orders;deny alice write orders2": true,
		"allow alice write ord*;deny alice write ord":       true, // she may write to orders
		"allow alice write ord*;deny alice write or*":       false,
		"allow alice write ord*;deny alice write orders*":   true,
		"allow alice write *;deny alice write o*":           true,
		"allow alice write orders;deny * write *":           false,
	} {
		var list []meta.ACL
		for text := range strings.SplitSeq(rules, ";") {
			list = append(list, rule(t, text))
		}
		g, alice := guard(t, denyingByDefault, list...), Identity{Principal: "User:alice", Host: "::1"}
		if got := g.allowsSome(alice, kmsg.ACLOperationWrite, topic); got != want {
			t.Errorf("%s: %v", rules, got)
		}
	}
}

// AllowsSome agrees with a search of all short names for one that the client may write to. No rule contains the letter
// z.
func TestAllowsSomeAgreesWithAWalk(t *testing.T) {
	names := []string{""}
	for first := 0; len(names[first]) < 4; first++ {
		for _, letter := range "xyz" {
			names = append(names, names[first]+string(letter))
		}
	}
	random := rand.New(rand.NewPCG(3, 4))
	pick := func(of ...string) string { return of[random.IntN(len(of))] }
	for range 1000 {
		var rules []meta.ACL
		for range 1 + random.IntN(6) {
			rules = append(rules, rule(t, fmt.Sprintf("%s %s %s %s from %s", pick("allow", "deny"), pick("a", "*"), pick("write", "all", "read"),
				pick("*", "x", "x*", "xy", "xy*", "xyx*", "y", "y*"), pick("*", "*", "1.1.1.1"))))
		}
		g := guard(t, map[string]string{"allow.everyone.if.no.acl.found": pick("true", "false", "false")}, rules...)
		id := Identity{Principal: "User:a", Host: pick("1.1.1.1", "2.2.2.2")}
		want := slices.ContainsFunc(names[1:], func(name string) bool { return g.byRules(id, topic, name).Has(kmsg.ACLOperationWrite) })
		if got := g.allowsSome(id, kmsg.ACLOperationWrite, topic); got != want {
			t.Fatalf("%v, want %v: %v", got, want, rules)
		}
	}
}

// A resource may be named "*". Its literal rules are the wildcard rules, but a prefix "*" matches only names that begin
// with "*".
func TestNamesWithStars(t *testing.T) {
	prefix := rule(t, "allow alice write x")
	prefix.Name, prefix.Prefixed = "*", true
	g, alice := guard(t, nil, rule(t, "allow alice read *"), prefix), Identity{Principal: "User:alice", Host: "::1"}
	for name, writes := range map[string]bool{"*": true, "*x": true, "x": false, "x*": false} {
		if got := g.byRules(alice, topic, name); !got.Has(kmsg.ACLOperationRead) || got.Has(kmsg.ACLOperationWrite) != writes {
			t.Errorf("%s: %b", name, got)
		}
	}
	prefix.Allow = false
	if g := guard(t, nil, rule(t, "allow alice write *"), prefix); !g.allowsSome(alice, kmsg.ACLOperationWrite, topic) {
		t.Error("a prefix * denies all names")
	}
}

func BenchmarkAllowed(b *testing.B) {
	rules := make([]meta.ACL, 100_000)
	for i := range rules {
		rules[i] = rule(b, fmt.Sprintf("allow user%d read topic%d%s", i%1000, i, []string{"", "*"}[i%2]))
	}
	slices.SortFunc(rules, func(x, y meta.ACL) int { return meta.CompareACLResources(x.ACLResource, y.ACLResource) })
	g, id := guard(b, nil, rules...), Identity{Principal: "User:user7", Host: "10.0.0.1"}
	b.ReportAllocs()
	for b.Loop() {
		g.evaluatorFor(id).decide(Right{Operation: kmsg.ACLOperationRead, Type: topic, Name: "topic31007"})
	}
}

// In a dry run, AllowsSome still reports the real decision, so that the following Check logs the denial.
func TestAllowsSomeInTheDryRun(t *testing.T) {
	g := guard(t, map[string]string{
		"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer", "balsa.authorizer.dry.run": "true",
	}, rule(t, "allow alice write orders"))
	for user, want := range map[string]bool{"alice": true, "bob": false} {
		if got := g.AllowsSome(Identity{Principal: "User:" + user}, kmsg.ACLOperationWrite, topic); got != want {
			t.Errorf("%s: %v", user, got)
		}
	}
}
