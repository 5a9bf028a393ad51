package zeromq_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/protocol/zmtp/zmtptest"
)

// startSecured starts a broker whose user alice may read and write everything. Its Kafka and AMQP clients are super
// users.
func startSecured(t *testing.T, settings ...string) *broker {
	b := start(t, append(settings, "super.users=User:ANONYMOUS",
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer")...)
	done, err := b.admin.AlterUserSCRAMs(t.Context(), nil,
		[]kadm.UpsertSCRAM{{User: "alice", Mechanism: kadm.ScramSha256, Iterations: 4096, Password: "secret"}})
	testkit.Must(t, errors.Join(err, done.Error()))
	b.run("acl allow alice read,write --topic *")
	return b
}

func asAlice(socketType string) zmtptest.Options {
	return zmtptest.Options{Type: socketType, User: "alice", Password: "secret"}
}

func TestSecuredPortNeedsALoginOrANamedUser(t *testing.T) {
	b := startSecured(t)
	unnamed, alice, bob := b.bind("--queue q"), b.bind("--queue q --as alice"), b.bind("--queue q --as bob")
	unnamed.refuses(zmtptest.Options{Type: "PUSH"}, "must log in")
	for _, socketType := range []string{"PUSH", "PUB", "XPUB", "REQ", "DEALER", "PULL", "REP", "SUB", "XSUB"} {
		bob.refuses(zmtptest.Options{Type: socketType}, socketType+`" socket: user "bob" lacks`)
	}
	worker := alice.dialWith(oldPuller)
	for user, e := range map[string]endpoint{"alice": alice, "unknown": unnamed} {
		_, err := zmtptest.Dial(t, e.address, zmtptest.Options{Type: "PUSH", User: user, Password: "wrong"})
		if !strings.Contains(fmt.Sprint(err), "ERROR") {
			t.Errorf("a wrong password for %s: %v", user, err)
		}
		e.awaitRefused("invalid credentials")
	}
	for _, e := range []endpoint{unnamed, bob} { // A login replaces the named user.
		e.dialWith(asAlice("PUSH")).Send("task")
		worker.Expect("task")
	}
}

func TestDeletedUserIsDisconnected(t *testing.T) {
	e := startSecured(t).bind("--queue q")
	sender := e.dialWith(asAlice("PUSH"))
	e.run("user delete alice --yes")
	sender.AwaitEnd()
	e.awaitRefused("was deleted")
	if _, err := zmtptest.Dial(t, e.address, asAlice("PUSH")); err == nil {
		t.Error("the user can still log in")
	}
}

func TestPortStopsServingAsADeletedUser(t *testing.T) {
	b := startSecured(t)
	b.run("acl allow * read,write --topic *")
	e := b.bind("--queue q --as alice")
	sender := e.dial("PUSH")
	e.run("user delete alice --yes")
	e.awaitGone(sender)
	e.refuses(zmtptest.Options{Type: "PULL"}, "must log in")
}

func TestChangedPasswordEndsASession(t *testing.T) {
	e := startSecured(t).bind("--queue q")
	sender := e.dialWith(asAlice("PUSH"))
	e.run("user password alice --generate")
	sender.AwaitEnd()
	e.awaitRefused("has changed")
}

func TestRevokedPermissionsEndConnections(t *testing.T) {
	e := startSecured(t).bind("--queue q --confirm --as alice")
	client, idle := e.dialWith(asAlice("REQ")), e.dial("PUSH")
	readers := []*zmtptest.Peer{e.dial("PULL"), e.dial("REP"), e.bind("--stream s --as alice").subscribe()}
	client.Send("", "first")
	client.Expect("", "stored")
	e.awaitQueue("q", 0, 1)

	e.run("acl deny alice read --topic *")
	for _, reader := range readers {
		reader.AwaitEnd()
	}
	client.Send("", "second")
	client.Expect("", "stored")

	e.run("acl deny alice write --queue q")
	client.Send("", "denied")
	client.AwaitEnd()
	idle.AwaitEnd()
	e.awaitQueue("q", 2, 0)
}

func TestDialledPeerActsAsTheNamedUser(t *testing.T) {
	b := startSecured(t)
	for user, allowed := range map[string]bool{"alice": true, "bob": false} {
		source := listen(t)
		e := endpoint{broker: b, name: "tcp://" + source.Addr().String()}
		_, err := b.admin.CreateTopic(t.Context(), 1, 1, map[string]*string{config.ZeroMQEndpoints: &e.name}, user)
		testkit.Must(t, err)
		e.await("it needs a user", func(s api.Endpoint) bool { return strings.Contains(s.Problem, "--as") })

		b.run("zeromq connect " + e.name + " --stream " + user + " --as " + user)
		conn, err := source.Accept()
		testkit.Must(t, err)
		_, err = zmtptest.Handshake(t, conn, zmtptest.Options{Type: "PUB"})
		expect(t, err == nil, allowed)
	}
}

func TestDeadLetterRouteCannotReachADeniedQueue(t *testing.T) {
	b := startSecured(t)
	b.declare("secret", nil)
	b.declare("q", map[string]any{"x-dead-letter-exchange": "amq.fanout"})
	b.run("acl deny alice write --queue secret")
	e := b.bind("--queue q")
	sender := e.dialWith(asAlice("PUSH"))
	sender.Send("allowed")
	b.awaitQueue("q", 1, 0)

	testkit.Must(t, b.channel().QueueBind("secret", "", "amq.fanout", false, nil))
	sender.Send("denied")
	e.awaitGone(sender)
	e.refuses(asAlice("REQ"), `"REQ" socket: user "alice" lacks`)
	b.awaitQueue("q", 1, 0)
}

func TestReplyNeedsPermissionOnlyForAQueue(t *testing.T) {
	b := startSecured(t)
	b.declare("secret", nil)
	b.run("acl allow worker read --queue rpc")
	e := b.bind("--queue rpc --as worker")
	client, worker := e.dialWith(asAlice("REQ")), e.dial("REP")
	client.Send("", "echo")
	worker.Send(worker.Receive()...)
	client.Expect("", "echo")

	b.run("acl allow worker write --topic *")
	b.run("acl deny worker write --queue secret")
	testkit.Must(t, b.channel().Publish("", "rpc", false, false, amqp.Publishing{ReplyTo: "secret"}))
	worker.Send(worker.Receive()...)
	e.awaitDropped(1, "lacks the permission")
	b.awaitQueue("rpc", 0, 0)
	b.awaitQueue("secret", 0, 0)
}

func TestSchemaValidationApplies(t *testing.T) {
	b := start(t)
	const valid = "\x00\x00\x00\x00\x01\x02" // schema 1, and the number 1
	for _, name := range []string{"queue", "stream"} {
		e := b.bind("--confirm --" + name + " " + name)
		b.run("schema register " + name + `-value < "int"`)
		b.run("topic alter " + name + " -c " + config.ValueValidation + "=true")
		e.dial("PUSH").Send("plain text")
		e.awaitDropped(1, "rejects the value")
		client := e.dial("DEALER")
		client.Send("1", "", "plain text")
		client.Send("2", "", "key", valid)
		expectRefusal(t, client, "1", "rejects the value")
		client.Expect("2", "", "stored")

		b.run("schema register " + name + `-key < "int"`)
		b.run("topic alter " + name + " -c " + config.KeyValidation + "=true")
		client.Send("3", "", "key", valid)
		client.Send("4", "", valid, valid)
		expectRefusal(t, client, "3", "rejects the key")
		client.Expect("4", "", "stored")
	}
}
