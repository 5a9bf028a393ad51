package zeromq_test

import (
	"encoding/json"
	"fmt"
	"net"
	"slices"
	"strings"
	"testing"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/protocol/zmtp"
	"github.com/balsa-broker/balsa/protocol/zmtp/zmtptest"
	"github.com/balsa-broker/balsa/server/zeromq"
)

// generateKey runs balsa zeromq key generate.
func (b *broker) generateKey(user string) *zmtptest.Curve {
	b.t.Helper()
	var printed map[string]string
	testkit.Must(b.t, json.Unmarshal([]byte(b.run("zeromq key generate "+user+" -o json")), &printed))
	server, err := zmtp.ParseKey(printed["server_key"])
	testkit.Must(b.t, err)
	secret, err := zmtp.ParseKey(printed["secret_key"])
	testkit.Must(b.t, err)
	return &zmtptest.Curve{Server: server, Secret: secret}
}

// unknownKey returns a key that belongs to no user.
func (b *broker) unknownKey() *zmtptest.Curve {
	b.t.Helper()
	server, err := zmtp.ParseKey(strings.TrimSpace(b.run("zeromq key server")))
	testkit.Must(b.t, err)
	return &zmtptest.Curve{Server: server, Secret: zmtp.NewSecretKey()}
}

func withKey(socketType string, key *zmtptest.Curve) zmtptest.Options {
	return zmtptest.Options{Type: socketType, Curve: key}
}

func TestCurveKeyAuthenticatesItsUser(t *testing.T) {
	b := startSecured(t)
	e, key := b.bind("--queue q"), b.generateKey("alice")
	sender, worker := e.dialWith(withKey("PUSH", key)), e.dialWith(withKey("PULL", key))
	large := strings.Repeat("x", 100_000)
	sender.Send("key", "", large)
	worker.Expect("key", "", large)
	worker.AnswerPing()
	b.awaitQueue("q", 0, 0)
	if list := b.run("connection list"); !strings.Contains(list, "alice") || !strings.Contains(list, "with CURVE") {
		t.Errorf("the connections do not show alice with CURVE:\n%s", list)
	}

	b.run("user create bob --generate")
	e.refuses(withKey("PUSH", b.generateKey("bob")), `user "bob" lacks`)
	err := b.admin.API().AddCurveKey(t.Context(), api.CurveKey{User: "bob", Key: key.Secret.Public().Text()})
	if !strings.Contains(fmt.Sprint(err), `belongs to user "alice"`) {
		t.Errorf("adding alice's key to bob: got %v, want a refusal", err)
	}
}

func TestCurveRefusesWrongKeys(t *testing.T) {
	b := startSecured(t)
	e, key := b.bind("--queue q"), b.generateKey("alice")
	e.refuses(withKey("PUSH", &zmtptest.Curve{Server: key.Secret.Public(), Secret: key.Secret}), "CURVE_SERVERKEY")

	mismatched := b.unknownKey()
	mismatched.Claimed = new(key.Secret.Public())
	e.refuses(withKey("PUSH", mismatched), "has not proved")
	mismatched.Claimed = new(zmtp.Key)
	e.refuses(withKey("PUSH", mismatched), "low order")

	_, err := zmtptest.Dial(t, e.address, withKey("PUSH", b.unknownKey()))
	if !strings.Contains(fmt.Sprint(err), "ERROR") {
		t.Errorf("an unknown key: got %v, want an ERROR", err)
	}
	e.awaitRefused("invalid credentials")

	// A port that needs no login accepts any key.
	b.bind("--queue q --as alice").dialWith(withKey("PUSH", b.unknownKey())).Send("task")
	b.awaitQueue("q", 1, 0)
}

func TestRotatedServerKeyReplacesTheOldOne(t *testing.T) {
	b := startSecured(t)
	e, key := b.bind("--queue q"), b.generateKey("alice")
	connected := e.dialWith(withKey("PUSH", key))
	server, err := zmtp.ParseKey(strings.TrimSpace(b.run("zeromq key rotate-server --yes")))
	testkit.Must(t, err)

	e.refuses(withKey("PUSH", key), "CURVE_SERVERKEY")
	e.dialWith(withKey("PUSH", &zmtptest.Curve{Server: server, Secret: key.Secret})).Send("new")
	connected.Send("old")
	b.awaitQueue("q", 2, 0)
}

func TestRemovedCurveKeyEndsOnlyItsConnections(t *testing.T) {
	b := startSecured(t)
	e, old, current := b.bind("--queue q --confirm"), b.generateKey("alice"), b.generateKey("alice")
	removed, kept := e.dialWith(withKey("PUSH", old)), e.dialWith(withKey("REQ", current))
	b.run("zeromq key remove alice --yes --key=" + old.Secret.Public().Text())
	removed.AwaitEnd()
	kept.Send("", "task")
	kept.Expect("", "stored")

	// A new user of the same name does not inherit the keys.
	b.run("user delete alice --yes")
	kept.AwaitEnd()
	b.run("user create alice --generate")
	if keys, err := b.admin.API().CurveKeys(t.Context()); err != nil || len(keys) > 0 {
		t.Errorf("the keys after the user's deletion are %v, want none: %v", keys, err)
	}
}

func TestClosingTheClusterEndsOnlyAnonymousSockets(t *testing.T) {
	b := start(t)
	b.run("user create alice --generate")
	e, key := b.bind("--queue q --confirm"), b.generateKey("alice")
	anonymous := []*zmtptest.Peer{e.dial("PUSH"), e.dialWith(withKey("PUSH", b.unknownKey()))}
	known := e.dialWith(withKey("REQ", key))

	closed := meta.Security{Closed: true, Logins: meta.LoginsRequired}
	testkit.Must(t, b.Services().Node.Admin.SetParameters(t.Context(), closed.Parameter()))
	for _, peer := range anonymous {
		peer.AwaitEnd()
	}
	if _, err := zmtptest.Dial(t, e.address, zmtptest.Options{Type: "PUSH"}); err == nil {
		t.Error("a socket without a login is admitted after the cluster has been closed")
	}
	known.Send("", "task")
	known.Expect("", "stored")
}

// networkHost returns an address of this machine that is not loopback.
func networkHost(t *testing.T) string {
	addresses, err := net.InterfaceAddrs()
	testkit.Must(t, err)
	for _, a := range addresses {
		if prefix, ok := a.(*net.IPNet); ok && prefix.IP.To4() != nil && !prefix.IP.IsLoopback() {
			return prefix.IP.String()
		}
	}
	t.Skip("this test needs a network interface with an IPv4 address")
	return ""
}

func TestPasswordCrossesTheNetworkOnlyWithConsent(t *testing.T) {
	host := networkHost(t)
	b := startSecured(t, config.ZeroMQListen+"="+host+":1024-65535")
	free, err := net.Listen("tcp", host+":0")
	testkit.Must(t, err)
	_, port, _ := net.SplitHostPort(free.Addr().String())
	testkit.Must(t, free.Close())
	e := endpoint{b, port, free.Addr().String()}
	bind := func(flags string, want ...string) {
		t.Helper()
		b.run("zeromq bind " + port + " --queue q " + flags)
		var got []string
		for _, d := range zeromq.Doors(b.Services().Node.Image(), b.Services().Node.Config()) {
			got = append(got, strings.TrimPrefix(d.Says, "the ZeroMQ port "+port+" "))
		}
		if !slices.Equal(got, want) {
			t.Errorf("the doors after bind %s are %q, want %q", flags, got, want)
		}
	}

	// The broker does not finish its greeting, which a client waits for before it sends the password.
	bind("")
	peer, err := zmtptest.Dial(t, e.address, asAlice("PUSH"))
	if err == nil || peer.Greeted {
		t.Errorf("PLAIN without consent: got %v and a greeting (%v), want a refusal before it", err, peer.Greeted)
	}
	e.awaitRefused("--cleartext")
	e.dialWith(withKey("PUSH", b.generateKey("alice")))

	bind("--as alice", `lets anybody act as user "alice"`)
	bind("--cleartext", "accepts passwords in clear text")
	e.dialWith(asAlice("PUSH"))
	var checks []api.Check
	testkit.Must(t, b.admin.API().Get(t.Context(), "/v1/checklist", &checks))
	if !strings.Contains(fmt.Sprint(checks), "the ZeroMQ port "+port) {
		t.Errorf("the checklist does not name the port %s: %v", port, checks)
	}
}
