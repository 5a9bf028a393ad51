package meta

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
	"pgregory.net/rapid"
)

func TestEachQualifiedNameHasOneSpelling(t *testing.T) {
	confusable := rapid.StringOfN(rapid.RuneFrom([]rune("@%/ +.a2F")), 0, 6, -1)
	rapid.Check(t, func(t *rapid.T) {
		vhost, name := confusable.Draw(t, "vhost"), confusable.Draw(t, "name")
		if vhost != "" && vhost != DefaultVHost {
			if v, n := SplitQualified(Qualify(vhost, name)); v != vhost || n != name {
				t.Fatalf("%q in %q came back as %q in %q", name, vhost, n, v)
			}
		}

		stored := "@" + vhost + "@" + name
		if again := Qualify(SplitQualified(stored)); again != stored {
			t.Fatalf("%q is another spelling of %q", stored, again)
		}
	})
}

// teams is an image with one broker and the virtual hosts a.b and a_b.
type teams struct {
	t *testing.T
	Draft
	topics byte
}

func newTeams(t *testing.T) *teams {
	img := NewImage()
	img.Brokers[1] = &Broker{ID: 1}
	levels := map[string]int16{FeatureBalsa: TeamsLevel, FeatureMetadata: MetadataLevel}
	img.Features = Features{Epoch: 1, Levels: levels}
	x := &teams{t: t, Draft: NewDraft(img)}
	x.must(SetVHost{Name: "a.b", Exists: true}, SetVHost{Name: "a_b", Exists: true})
	return x
}

func (x *teams) must(commands ...Command) {
	x.t.Helper()
	for _, c := range commands {
		if _, err := x.Apply(c); err != nil {
			x.t.Fatalf("%+v was refused: %v", c, err)
		}
	}
}

func (x *teams) refuses(why string, c Command) {
	x.t.Helper()
	if _, err := x.Apply(c); err == nil {
		x.t.Errorf("%+v was accepted, although %s", c, why)
	}
}

func (x *teams) topic(name string) CreateTopic {
	x.topics++
	return CreateTopic{ID: TopicID{x.topics}, Name: name, Partitions: [][]int32{{1}}}
}

func (x *teams) queue(vhost, name string) CreateTopic {
	q := Queue{VHost: vhost, Name: name}
	c := x.topic(x.Image().NewTopicName(q.Key()))
	key, value := q.Config()
	c.Configs = map[string]string{key: value}
	return c
}

func userNamed(name string) SetUsers {
	key := string(make([]byte, 32))
	credential := &Credential{Iterations: MinIterations, Salt: "salt", StoredKey: key, ServerKey: key}
	return SetUsers{Secret: "secret", Changes: []UserChange{{name, ScramSHA256, credential}}}
}

func TestTeamsHaveTheirOwnTopicNames(t *testing.T) {
	x := newTeams(t)
	x.must(x.topic("o.x"), x.topic("a.b.o.x"), x.topic("@a.b@o.x"), x.topic("@a_b@o.x"))
	x.must(x.queue("a.b", "jobs"), x.queue("a.b", "two words"), x.queue(DefaultVHost, "@a.b@y"))

	x.refuses("it collides in its own virtual host", x.topic("@a.b@o_x"))
	x.refuses("a queue has the name", x.topic("@a.b@jobs"))
	x.refuses("a topic has the name", x.queue("a.b", "o.x"))
	x.refuses("the virtual host is missing", x.topic("@c@o"))
	x.refuses("the name is internal", x.topic("@a.b@__consumer_offsets"))

	img := x.Image()
	if found := img.Queue(DefaultVHost, "@a.b@o.x"); found != nil {
		t.Errorf("an AMQP client of / reaches the topic %s", found.Name)
	}
	for topic := range img.Topics() {
		for _, vhost := range []string{"a.b", "a_b"} {
			name, shown := img.LocalTopicName(vhost, topic.Name)
			if shown != (topic.VHost() == vhost) {
				t.Errorf("topic %s of %s: shown in %s is %v", topic.Name, topic.VHost(), vhost, shown)
			}
			if shown && (ValidateName(name) != nil || img.StoredTopicName(vhost, name) != topic.Name) {
				t.Errorf("%s calls topic %s %q, which does not lead back to it", vhost, topic.Name, name)
			}
		}
	}
}

func TestAShareNeedsBothHalvesAndEndsWithItsTopic(t *testing.T) {
	x := newTeams(t)
	x.must(x.topic("@a.b@clicks"))
	s := Share{Topic: x.Image().Topic("@a.b@clicks"), Taker: "a_b", Name: "theirs"}
	want := func(when string, shared bool) {
		t.Helper()
		name, shown := x.Image().LocalTopicName("a_b", "@a.b@clicks")
		if (shown && name == "theirs") != shared || (x.Image().Readable("a_b", "theirs") != nil) != shared {
			t.Errorf("%s, the taker has the name %q (%v); want shared = %v", when, name, shown, shared)
		}
	}

	x.must(SetParameters{s.Take()})
	want("without an offer", false)
	x.must(SetParameters{s.Offer()})
	want("with both halves", true)
	x.refuses("a share has the name", x.topic("@a_b@theirs"))
	x.refuses("a share has the name", x.queue("a_b", "theirs"))
	if x.Image().Queue("a_b", "theirs") != nil {
		t.Error("a message can be routed to the shared topic")
	}

	x.must(DeleteTopic{ID: s.Topic.ID}, x.topic("@a.b@clicks"))
	want("after the topic was created again", false)
	if left := x.Image().Parameters.All(); len(left) > 0 {
		t.Errorf("the deleted topic has left %v", left)
	}
}

func TestALoginSelectsOneUser(t *testing.T) {
	x := newTeams(t)
	x.must(userNamed("root"), userNamed("@a.b@app"), userNamed("@a.b@app"))
	for _, name := range []string{"app", "@a_b@app", "@a_b@root", "@c@new", "@a_b@*", "@a_b@@a.b@app"} {
		x.refuses("its login or its virtual host is not available", userNamed(name))
	}

	for login, want := range map[string]string{"root": "root", "app": "@a.b@app", "nobody": "nobody"} {
		if got := x.Image().StoredUser(login); got != want {
			t.Errorf("the login %s selects %s, want %s", login, got, want)
		}
	}
}

func TestADeletedTeamLeavesNothingToItsSuccessor(t *testing.T) {
	x := newTeams(t)
	for _, vhost := range []string{"a.b", "a_b"} {
		rule := ACL{
			ACLResource{Type: kmsg.ACLResourceTypeGroup, Name: "*"},
			ACLRule{Principal: "User:*", Host: "*", Operation: kmsg.ACLOperationRead},
		}
		if stored := rule.Qualified(vhost); stored.Local() != rule || stored.Team() != vhost {
			t.Fatalf("%v is stored as %v, which is %v of %s", rule, stored, stored.Local(), stored.Team())
		}
		user := QuotaName{Kind: Named, Name: Qualify(vhost, "u")}
		x.must(x.topic(Qualify(vhost, "t")), userNamed(Qualify(vhost, "user of "+vhost)),
			SetACLs{Add: []ACL{rule.Qualified(vhost)}},
			SetGroupConfigs{Group: Qualify(vhost, "g"), Set: map[string]*string{"k": new("v")}},
			SetClientQuotas{QuotaEntity{User: user}, map[string]*float64{QuotaProducerRate: new(1.0)}})
	}

	x.must(SetVHost{Name: "a.b"})
	img := x.Image()
	groups, _ := img.ConfiguredGroups()
	quotas := img.ClientQuotas.Values.Len()
	left := [...]int{img.TopicCount(), img.Users.ByName.Len(), img.ACLs.Count, len(groups), quotas}
	if left != [...]int{1, 1, 1, 1, 1} || img.Topic("@a_b@t") == nil {
		t.Errorf("topics, users, rules, groups and quotas after the deletion: %v, want the other team's one each", left)
	}
	x.must(userNamed("user of a.b"))
}
