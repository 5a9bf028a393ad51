package meta

import (
	"bytes"
	"fmt"
	"maps"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func newBoundedTeams(t *testing.T) *teams {
	x := newTeams(t)
	x.Image().Features.Levels[FeatureBalsa] = BoundsLevel
	return x
}

// additions has, for each limit on a number, the command that adds the nth such object to a virtual host.
var additions = map[string]func(vhost string, n int) Command{
	"max-users": func(vhost string, n int) Command { return userNamed(Qualify(vhost, fmt.Sprint(vhost, n))) },
	"max-acls": func(vhost string, n int) Command {
		rule := ACL{
			ACLResource{Type: kmsg.ACLResourceTypeGroup, Name: fmt.Sprint(n)},
			ACLRule{Principal: "User:app", Host: "*", Operation: kmsg.ACLOperationRead},
		}
		return SetACLs{Add: []ACL{rule.Qualified(vhost)}}
	},
	"max-parameters": func(vhost string, n int) Command {
		return SetParameters{[]Parameter{Role{VHost: vhost, Name: fmt.Sprint(n)}.Parameter(true)}}
	},
	"max-policies": func(vhost string, n int) Command {
		return SetPolicy{QueueName{vhost, fmt.Sprint(n)}, QueuePolicy{Pattern: "a", ApplyTo: "all", Definition: "{}"}}
	},
	"max-exchanges": func(vhost string, n int) Command {
		return SetExchange{QueueName{vhost, fmt.Sprint(n)}, Exchange{Type: "direct"}}
	},
	"max-bindings": func(vhost string, n int) Command {
		return Bind{QueueName{vhost, "amq.direct"}, Binding{Exchange: "amq.topic", Key: fmt.Sprint(n)}}
	},
	"max-client-quotas": func(vhost string, n int) Command {
		entity := QuotaEntity{ClientID: QuotaName{Named, fmt.Sprint(n)}}
		return SetClientQuotas{entity.Qualified(vhost), map[string]*float64{QuotaProducerRate: new(1.0)}}
	},
	"max-group-settings": func(vhost string, n int) Command {
		return SetGroupConfigs{Group: Qualify(vhost, fmt.Sprint(n)), Set: map[string]*string{"k": new("v")}}
	},
}

func setLimit(vhost, name string, value int) Command {
	key := ParameterKey{Component: VHostLimit, VHost: vhost, Name: name}
	return SetParameters{[]Parameter{{key, fmt.Sprint(value)}}}
}

func (x *teams) exceeds(limit string, c Command) {
	x.t.Helper()
	if _, err := x.Apply(c); err == nil || !strings.Contains(err.Error(), limit) {
		x.t.Errorf("%T returned %v, want a refusal that names %s", c, err, limit)
	}
}

func TestAFullTeamBlocksNobodyElse(t *testing.T) {
	for _, b := range bounds {
		t.Run(b.limit, func(t *testing.T) {
			x, add := newBoundedTeams(t), additions[b.limit]
			x.must(userNamed("@a.b@a.b0"))
			for n := range b.perTeam {
				x.must(add("a.b", n))
			}
			x.exceeds(b.limit, add("a.b", b.perTeam))
			x.must(add("a.b", 0), add("a_b", 0), add(DefaultVHost, 0))

			// The log of an older level must be applied as it was.
			older := x.Image().WithTopics()
			older.Features.Levels = map[string]int16{FeatureBalsa: TeamsLevel, FeatureMetadata: MetadataLevel}
			applied(t, older, add("a.b", b.perTeam))

			x.must(setLimit("a.b", b.limit, b.perTeam+1), add("a.b", b.perTeam))
			x.exceeds(b.limit, add("a.b", b.perTeam+1))
		})
	}
}

func TestOnlyTeamsHaveDefaultBounds(t *testing.T) {
	x := newBoundedTeams(t)
	large := x.topic("@a.b@large")
	for range defaultTeamPartitions {
		large.Partitions = append(large.Partitions, []int32{1})
	}
	x.must(large, x.topic("@a.b@second"), userNamed("@a.b@app"))
	x.exceeds(MaxPartitionsLimit, x.topic("@a.b@third"))
	x.Unlimited()
	x.must(x.topic("@a.b@restored"))
}

func TestLargeObjectsFillATeamToo(t *testing.T) {
	x := newBoundedTeams(t)
	x.must(userNamed("@a.b@app"), x.topic("@a.b@t"))
	bind := func(n int) Bind {
		b := Binding{Exchange: "amq.topic", Key: fmt.Sprint(n), Arguments: strings.Repeat("a", MaxArguments)}
		return Bind{QueueName{"a.b", "amq.headers"}, b}
	}
	const fitting = defaultTeamBytes/MaxArguments - 1
	for n := range fitting {
		x.must(bind(n))
	}
	x.exceeds(MaxMetadataLimit, bind(fitting))
	settings := map[string]*string{"k": new(strings.Repeat("a", maxConfigLength))}
	x.exceeds(MaxMetadataLimit, SetTopicConfigs{Topic: x.Image().Topic("@a.b@t").ID, Set: settings})
	x.must(Unbind(bind(0)), bind(fitting))
}

func TestTeamsLeaveTheLimitsOfTheClusterToTheOperator(t *testing.T) {
	x, b := newBoundedTeams(t), bounds[stockUsers]
	x.must(setLimit("a.b", b.limit, b.inAll))
	all := userNamed("")
	credential := all.Changes[0].Credential
	all.Changes = nil
	for n := range b.inAll {
		all.Changes = append(all.Changes, UserChange{fmt.Sprint("@a.b@", n), ScramSHA256, credential})
	}
	x.must(all)
	x.exceeds("together", userNamed("@a_b@app"))

	for _, c := range []Command{userNamed("root"), additions["max-acls"](DefaultVHost, 0)} {
		if grows, _ := x.Image().Grows(c); grows {
			t.Errorf("the operator's %T would be refused while the teams fill the memory", c)
		}
		x.must(c)
	}
}

func TestAFullTeamHoldsUpNoRestriction(t *testing.T) {
	x := newBoundedTeams(t)
	x.must(setLimit("a.b", "max-parameters", 0))
	x.must(SetParameters{[]Parameter{RestrictedParameter("User:@a.b@app"), RestrictedParameter("User:app")}})

	// Rules for ever new names would add such records without end.
	rule := additions["max-acls"]("a.b", 0).(SetACLs).Add[0]
	rule.Allow = true
	x.must(SetACLs{Add: []ACL{rule}})
	rule.Principal = "User:@a.b@other"
	x.exceeds("max-parameters", SetACLs{Add: []ACL{rule}})
}

// settle gives each virtual host two objects of every kind.
func (x *teams) settle(vhosts ...string) {
	for _, vhost := range vhosts {
		x.must(x.topic(Qualify(vhost, "t")), x.queue(vhost, "q"))
		for _, add := range additions {
			x.must(add(vhost, 0), add(vhost, 1))
		}
	}
}

func decoded(t *testing.T, img *Image) *Image {
	again, err := DecodeImage(EncodeImage(img))
	if err != nil {
		t.Fatal(err)
	}
	return again
}

// A broker that has loaded a snapshot must refuse the same commands as one that has applied the log.
func TestTalliesDependOnlyOnTheImage(t *testing.T) {
	x := newBoundedTeams(t)
	x.settle("a.b", "a_b", DefaultVHost)
	for _, c := range []Command{
		Unbind(additions["max-bindings"]("a.b", 0).(Bind)),
		Bind{QueueName{"a.b", "0"}, Binding{Topic: x.Image().Queue("a.b", "q").ID}},
		Bind{QueueName{"a.b", "1"}, Binding{Exchange: "0"}},
		DeleteExchange{Name: QueueName{"a.b", "0"}},
		SetPolicy{Name: QueueName{"a.b", "0"}},
		SetPolicy{QueueName{"a.b", "1"}, QueuePolicy{Pattern: "longer", ApplyTo: "all", Definition: "{}"}},
		SetGroupConfigs{Group: "@a.b@0", Set: map[string]*string{"other": new("v")}},
		SetTopicConfigs{Topic: x.Image().Topic("@a.b@t").ID, Set: map[string]*string{"k": new("v")}},
		SetClientQuotas{additions["max-client-quotas"]("a.b", 0).(SetClientQuotas).Entity, AsChanges(
			map[string]float64{QuotaConsumerRate: 1})},
		SetUsers{Changes: []UserChange{{Name: "@a.b@a.b0", Mechanism: ScramSHA256}}},
		SetVHost{Name: "a.b"},
	} {
		x.must(c)
		loaded := decoded(t, x.Image())
		for s := range stockTopics + 1 {
			got, want := x.Image().tallyOf(s), loaded.tallyOf(s)
			if got.all != want.all || !maps.Equal(maps.Collect(got.byVHost.All()), maps.Collect(want.byVHost.All())) {
				t.Fatalf("after %+v, stock %d has %v in all, but %v in a snapshot", c, s, got.all, want.all)
			}
		}
	}
}

func TestTheImageOfOneTeamHasNothingOfOthers(t *testing.T) {
	x := newBoundedTeams(t)
	x.settle("a.b", "a_b", DefaultVHost)
	guest := Permission{VHost: "a.b", User: "guest", Read: ".*"}.Parameter()
	x.must(userNamed("guest"), SetParameters{[]Parameter{guest}},
		SetBrokerConfigs{Node: -1, Set: map[string]*string{"password": new("a_b")}})

	only := decoded(t, x.Image().OnlyTeam("a.b"))
	for _, foreign := range []string{"a_b", "/0", "secret"} {
		if bytes.Contains(EncodeImage(only), []byte(foreign)) {
			t.Errorf("the image of a.b contains %q", foreign)
		}
	}
	for s := range stockTopics + 1 {
		if got, want := only.tallyOf(s).all, x.Image().tallyOf(s).byVHost.Get("a.b"); got != want {
			t.Errorf("the image of a.b has %v of stock %d, want %v", got, s, want)
		}
	}
	if known, same := only.CompareUser("guest", x.Image().User("guest")); !known || !same || only.User("guest") != nil {
		t.Errorf("the guest is known = %v and the same = %v, want both without its credentials", known, same)
	}
	if _, same := only.CompareUser("guest", nil); same {
		t.Error("a deleted guest counts as the same user")
	}
}

func TestAWallHidesOnlyLaterTopics(t *testing.T) {
	x := newTeams(t)
	x.must(x.topic("a.b.old"))
	x.must(SetParameters{[]Parameter{x.Image().Wall("a.b")}}, x.topic("a.b.new"))
	if img := x.Image(); img.Queue("a.b", "old") == nil || img.Queue("a.b", "new") != nil {
		t.Errorf("a.b sees %v and %v, want only the older topic", img.Queue("a.b", "old"), img.Queue("a.b", "new"))
	}
	x.must(x.queue("a.b", "new"))
}
