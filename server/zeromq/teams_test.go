package zeromq_test

import (
	"errors"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/protocol/zmtp/zmtptest"
)

// addTeam creates a team whose only member has the team's name, and may do everything with its topics and queues.
func (b *broker) addTeam(team string) {
	b.t.Helper()
	b.run("vhost create " + team)
	done, err := b.admin.AlterUserSCRAMs(b.t.Context(), nil, []kadm.UpsertSCRAM{{
		User: meta.Qualify(team, team), Mechanism: kadm.ScramSha256, Iterations: 4096, Password: "secret",
	}})
	testkit.Must(b.t, errors.Join(err, done.Error()))

	rule := meta.ACL{
		Type: kmsg.ACLResourceTypeTopic, Name: "*",
		Principal: "User:" + team, Host: "*", Operation: kmsg.ACLOperationAll, Allow: true,
	}
	change := meta.SetACLs{Add: []meta.ACL{rule.Qualified(team)}}
	testkit.Must(b.t, b.Services().Node.Metadata.Change(b.t.Context(), change)[0])
}

func asMember(socketType, team string) zmtptest.Options {
	return zmtptest.Options{Type: socketType, User: team, Password: "secret"}
}

func TestEndpointsOfTeamsServeOnlyTheirMembers(t *testing.T) {
	b := startSecured(t)
	b.addTeam("third")
	thirdKey := b.generateKey("third")
	for _, team := range []string{"shop", "pay"} {
		b.addTeam(team)
		queue, stream := b.bind("--queue jobs --vhost "+team), b.bind("--stream events --as "+team+" --vhost "+team)

		// A password, a key, and the endpoint's user each reach the team's own destination.
		queue.dialWith(asMember("PUSH", team)).Send("job of " + team)
		queue.dialWith(withKey("PULL", b.generateKey(team))).Expect("job of " + team)
		subscriber := stream.subscribe()
		stream.dial("PUSH").Send("event of " + team)
		subscriber.Expect("event of " + team)
		fetches := b.kafka(kgo.ConsumeTopics(meta.Qualify(team, "events"))).PollRecords(t.Context(), 1)
		testkit.Must(t, fetches.Err())
		expect(t, string(fetches.Records()[0].Value), "event of "+team)

		queue.refuses(asMember("PULL", "third"), `"PULL" socket: user "third" lacks`)
		stream.refuses(withKey("PUSH", thirdKey), `"PUSH" socket: user "third" lacks`)
		stream.refuses(asAlice("SUB"), `user "alice" lacks`)
	}
	b.bind("--queue jobs").refuses(asMember("PUSH", "shop"), `user "shop" lacks`)
}

func TestPortStopsServingAsADeletedMember(t *testing.T) {
	b := startSecured(t)
	b.addTeam("shop")
	e := b.bind("--stream events --vhost shop --as shop")
	sender := e.dial("PUSH")
	done, err := b.admin.AlterUserSCRAMs(t.Context(),
		[]kadm.DeleteSCRAM{{User: "@shop@shop", Mechanism: kadm.ScramSha256}}, nil)
	testkit.Must(t, errors.Join(err, done.Error()))
	e.awaitGone(sender)
	e.refuses(zmtptest.Options{Type: "SUB"}, "must log in")
}
