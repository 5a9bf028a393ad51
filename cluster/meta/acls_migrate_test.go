package meta

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// beforeScopes returns a cluster below ClosedLevel with confusable names. Each rule is like "allow read orders*".
func beforeScopes(t *testing.T, records map[string]string, rules ...string) *Image {
	t.Helper()
	img := NewImage()
	img.Features = Features{Epoch: 1, Levels: map[string]int16{FeatureBalsa: ClosedLevel - 1}}
	img.VHosts = map[string]struct{}{"shop": {}, "shop.staging": {}}
	img = img.WithTopics(
		&Topic{ID: TopicID{1}, Name: "ledger"},
		&Topic{ID: TopicID{2}, Name: "jobs", Queue: &Queue{VHost: "/", Name: "jobs"}},
		&Topic{ID: TopicID{3}, Name: "shop.orders", Queue: &Queue{VHost: "shop", Name: "orders"}},
		&Topic{ID: TopicID{4}, Name: "shop.staging.q", Queue: &Queue{VHost: "shop.staging", Name: "q"}},
		&Topic{ID: TopicID{5}, Name: "d-x-1234", Queue: &Queue{VHost: "/", Name: "d%x"}},
	)
	var add []ACL
	for _, text := range rules {
		f := strings.Fields(text)
		op, err := kmsg.ParseACLOperation(f[1])
		if err != nil {
			t.Fatal(err)
		}
		resource := ACLResource{Type: kmsg.ACLResourceTypeTopic, Name: f[2]}
		if f[2] != "*" {
			resource.Name, resource.Prefixed = strings.CutSuffix(f[2], "*")
		}
		add = append(add, ACL{resource, ACLRule{"User:ann", "*", op, f[0] == "allow"}})
	}
	exchange := SetExchange{Name: QueueName{"/", "events"}, Exchange: Exchange{Type: "topic"}}
	commands := []Command{exchange, SetACLs{Add: add}}
	for vhost, value := range records {
		key := ParameterKey{Component: translatedComponent, VHost: vhost, Name: "ann"}
		commands = append(commands, SetParameters{Changes: []Parameter{{key, value}}})
	}
	for _, c := range commands {
		img = mustApply(t, img, c)
	}
	img.Brokers = map[int32]*Broker{1: {ID: 1, Features: map[string]FeatureRange{FeatureBalsa: {0, ClosedLevel}}}}
	return img
}

func mustApply(t *testing.T, img *Image, c Command) *Image {
	t.Helper()
	next, _, err := Apply(img, img.Version+1, c)
	if err != nil {
		t.Fatalf("applying %+v: %v", c, err)
	}
	return next
}

var raiseToScopes = UpdateFeatures{Updates: []FeatureUpdate{{Name: FeatureBalsa, Level: ClosedLevel, Type: Upgrade}}}

// ruleNames lists the rules as "allow NAME", without the prefix of scopes.
func ruleNames(rules []ACL) string {
	names := map[string]bool{}
	for _, a := range rules {
		effect := map[bool]string{true: "allow", false: "deny"}[a.Allow]
		names[effect+" "+strings.TrimPrefix(a.Name, scopePrefix)+map[bool]string{true: "*"}[a.Prefixed]] = true
	}
	return strings.Join(slices.Sorted(maps.Keys(names)), ", ")
}

func TestMigrationKeepsIntendedAccessAndListsTheRest(t *testing.T) {
	for _, c := range []struct{ rule, want, narrowed string }{
		{"allow read ledger", "allow ledger", ""},
		{"allow read led*", "allow led*", ""},
		{"allow read jobs", "allow jobs", ""},
		{"allow write events", "allow exchange:/:events", ""},
		{"allow write later", "allow exchange:/:later, allow later", ""},
		{"allow read shop.orders", "allow queue:shop:orders", ""},
		{"allow all shop.*", "allow vhost:shop:*", `the queue "q" in vhost "shop.staging"`},
		{"allow all sh*", "allow exchange:/:sh*, allow sh*", `the queue "orders" in vhost "shop" and 1 more`},
		{"allow read d-*", "allow d-*, allow exchange:/:d-*", `the queue "d%x" in vhost "/"`},
		{"allow read d-x-1234", "allow queue:/:d%x", ""},
		{"allow read *", "allow *, allow exchange:/:*, allow vhost:shop.staging:*, allow vhost:shop:*", ""},
		{"allow write amq.default", "allow amq.default, allow exchange:/:amq.default", `the topic "ledger"`},
		{"deny all *", "deny *, deny vhost:*:*", ""},
		{"deny all sh*", "deny exchange:/:sh*, deny sh*, deny vhost:shop.staging:*, deny vhost:shop:*", ""},
		{"deny all shop.x", "deny exchange:/:shop.x, deny exchange:shop:x, deny queue:shop:x, deny shop.x", ""},
		{"deny read d-*", "deny d-*, deny exchange:/:d-*, deny queue:/:d%x", ""},
	} {
		img := beforeScopes(t, nil, c.rule)
		after := mustApply(t, img, raiseToScopes)
		if got := ruleNames(after.AllACLs()); got != c.want {
			t.Errorf("%q became %q, want %q", c.rule, got, c.want)
		}
		if got := ruleNames(img.MigrateACLs(img.AllACLs())); got != c.want {
			t.Errorf("a mirror copies %q as %q, want %q", c.rule, got, c.want)
		}
		_, lost, _ := strings.Cut(strings.Join(img.AccessMigration().Narrowed, ""), " no longer covers ")
		if lost != c.narrowed {
			t.Errorf("%q is said to have lost %q, want %q", c.rule, lost, c.narrowed)
		}
	}
}

func TestMigrationRestoresImportedPermissions(t *testing.T) {
	const fence = `{"fences":["ALL"]}`
	given := func(configure, write, read string) string {
		return fmt.Sprintf(`{"given":{"configure":%q,"write":%q,"read":%q}}`, configure, write, read)
	}
	everything := []string{"allow create *", "allow delete *", "allow write *", "allow read *", "deny all shop.*"}
	for name, c := range map[string]struct {
		records         map[string]string
		rules           []string
		patterns, after string
	}{
		"full access loses its fence": {
			map[string]string{"/": given(".*", ".*", ".*"), "shop": fence}, everything, ".* .* .*", "",
		},
		"a rule for a topic stays": {
			map[string]string{"/": given(".*", ".*", ".*"), "shop": fence},
			append([]string{"allow read ledger"}, everything...), ".* .* .*", "allow ledger",
		},
		"a fence stays if it restricts another rule": {
			map[string]string{"/": given("", "", ".*"), "shop": fence},
			[]string{"allow read *", "allow alter_configs sh*", "deny all shop.*"},
			"  .*", "allow sh*, deny exchange:/:shop.*, deny shop.*, deny vhost:shop.staging:*, deny vhost:shop:*",
		},
		"a removed rule stays revoked": {
			map[string]string{"shop": given("^a$", "^(a|b)$", "log.*")},
			[]string{"allow create shop.a", "allow write shop.b", "allow read shop.log*"},
			"^$ ^b$ ^log.*", "allow exchange:shop:a, allow queue:shop:a",
		},
	} {
		img := beforeScopes(t, c.records, c.rules...)

		// A restore of the older cluster has the same result as its upgrade.
		restored := NewImage()
		restored.Features = Features{Epoch: 1, Levels: map[string]int16{FeatureBalsa: ClosedLevel}}
		for _, command := range slices.Concat(img.Definitions(restored, "")...) {
			restored = mustApply(t, restored, command)
		}

		for _, after := range []*Image{mustApply(t, img, raiseToScopes), restored} {
			if n := len(after.Parameters.All()); n != 1 {
				t.Fatalf("%s: the parameters are %v, want only one permission", name, after.Parameters.All())
			}
			p := after.Permissions()[0]
			patterns, rules := p.Configure+" "+p.Write+" "+p.Read, ruleNames(after.AllACLs())
			if patterns != c.patterns || rules != c.after {
				t.Errorf("%s: got %q and the rules %q, want %q and %q", name, patterns, rules, c.patterns, c.after)
			}
		}
	}
}

func TestDeletedVHostLeavesNoAllowRule(t *testing.T) {
	img := mustApply(t, beforeScopes(t, nil, "allow all shop.*", "allow all shop.staging.*"), raiseToScopes)
	img = mustApply(t, img, SetVHost{Name: "shop"})
	if got, want := ruleNames(img.AllACLs()), "allow vhost:shop.staging:*"; got != want {
		t.Errorf("after the deletion of shop, the rules are %q, want %q", got, want)
	}
}
