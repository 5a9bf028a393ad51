//go:build integration

package rules

import (
	"net/http"
	"path/filepath"
	"slices"

	"github.com/twmb/franz-go/pkg/kadm"
)

func writeNeedsPermission(c *cell) {
	d := topic(c)
	c.activeSender(c.user(kadm.OpWrite), d)

	c.refused("sending with only Read", c.sender(c.user(kadm.OpRead), d).of(forbidden))
	c.expectStored(d, allowed.body)
}

func readNeedsPermission(create kind) check {
	return func(c *cell) {
		c.activeReader(c.user(kadm.OpRead), create(c))

		// The user may use every group, so that only the permission on the destination is missing.
		user := c.user(kadm.OpWrite)
		c.addACLs(kadm.NewACLs().Allow("User:" + user.name).Groups("*").Operations(kadm.OpRead))
		d := create(c)
		c.must(c.expose(d))
		c.store(d, 0, forbidden.body)
		c.refused("receiving with only Write", c.firstRead(user, d))
	}
}

func revokeRead(c *cell, user login, d *destination) { c.deny(user, kadm.OpRead, d) }

func deleteUser(c *cell, user login, _ *destination) {
	c.must(c.balsa(c.Context(), "user", "delete", user.name))
}

func readingEnds(create kind, revoke func(*cell, login, *destination)) check {
	return func(c *cell) {
		user := ordinaryUser(c)
		d := create(c)
		receive := c.activeReader(user, d)

		// The broker may take a moment to end a reader.
		revoke(c, user, d)
		c.until("the reader gets an error instead of messages", func() bool {
			c.store(d, 0, "meanwhile")
			return c.await("receiving", receive.discard) != nil
		})

		c.store(d, 0, forbidden.body)
		c.withheld("receiving on the old connection", receive.discard)
		c.refused("receiving on a new connection", c.firstRead(user, d))
	}
}

// changePassword changes what the cell's front end checks, which for RocketMQ is the secret.
func changePassword(c *cell, user login, _ *destination) {
	what := "password"
	if c.frontEnd == rocketMQ || c.frontEnd == grpc {
		what = "secret"
	}
	c.must(c.balsa(c.Context(), "user", what, user.name, "--generate"))
}

// certifiedUser has a certificate of its own, and may write to all topics.
func certifiedUser(c *cell) login {
	name := uniqueName("client")
	c.must(command(c.Context(), c.cluster.Binary(), "cert", "create", c.certificates, "--clients", name))
	c.addACLs(kadm.NewACLs().Allow("User:CN=" + name).Topics("*").Operations(kadm.OpWrite))
	return login{certificate: true, certificateFile: filepath.Join(c.certificates, name+".pem")}
}

func revokeCertificate(c *cell, user login, _ *destination) {
	c.must(c.balsa(c.Context(), "cert", "revoke", user.certificateFile))
}

func writingEnds(newUser func(*cell) login, revoke func(*cell, login, *destination)) check {
	return func(c *cell) {
		user := newUser(c)
		d := topic(c)
		send := c.activeSender(user, d)

		// The broker may take a moment to close the user's connections.
		revoke(c, user, d)
		c.until("the sender gets an error", func() bool {
			return c.await("sending", send.of(message{body: "meanwhile"})) != nil
		})

		c.withheld("sending on the old connection", send.of(forbidden))
		c.refused("sending on a new connection", c.sender(user, d).of(forbidden))
		c.expectNothingForbidden(d)
	}
}

func (c *cell) expectNothingForbidden(d *destination) {
	c.Helper()
	if got := c.stored(d); slices.Contains(got, forbidden.body) {
		c.Fatalf("%s stores %.40q, want no %q", d.name, got, forbidden.body)
	}
}

// denyRuleFollows checks the onward route that the queue arguments with a prefix define.
func denyRuleFollows(prefix string) check {
	return func(c *cell) {
		user := ordinaryUser(c)
		target := topic(c)
		d := c.declare(object{prefix + "-exchange": "", prefix + "-routing-key": target.name})
		send := c.activeSender(user, d)

		c.deny(user, kadm.OpWrite, target)
		c.refused("sending to a queue that leads to a denied topic", send.of(forbidden))
		c.expectNothingForbidden(d)
		c.expectNothingForbidden(target)
	}
}

// Without a fixed routing key, a message is dead-lettered with its own, which is the name of its queue here.
func denyRuleFollowsRoutingKey(c *cell) {
	user := ordinaryUser(c)
	target := topic(c)
	c.deny(user, kadm.OpWrite, target)
	bind := func(key string) {
		c.must(c.api(root, http.MethodPost, "/api/bindings/%2F/e/amq.direct/q/"+target.name,
			object{"routing_key": key}, nil))
	}

	bind("another key")
	d := c.declare(object{"x-dead-letter-exchange": "amq.direct"})
	send := c.activeSender(user, d)

	bind(d.name)
	c.refused("sending with a routing key that leads to a denied topic", send.of(forbidden))
	c.expectStored(d, allowed.body)
}

func denyRuleFollowsBinding(c *cell) {
	user := ordinaryUser(c)
	d := topic(c)
	m := c.routed(d, allowed.body)
	send := c.sender(user, d)
	c.succeeds("sending to an exchange", send.of(m))

	c.deny(user, kadm.OpWrite, d)
	m.body = forbidden.body
	c.refused("sending to an exchange that leads to a denied topic", send.of(m))
	c.expectStored(d, allowed.body)
}

// claiming returns a message with a user_id, which is also its body. For Kafka clients, it copies the record headers
// of a message that the owner of the name has published.
func (c *cell) claiming(userID string, owner login) message {
	m := message{body: userID, userID: userID}
	if c.frontEnd == kafka {
		d := topic(c)
		c.publish(owner, d, m)
		m.headers = c.records(d)[0].Headers
	}
	return m
}

// publish sends a message over AMQP 0-9-1, whatever the cell's front end is.
func (c *cell) publish(user login, to *destination, m message) {
	c.Helper()
	send, err := amqpSender(c, user, to)
	c.must(err)
	c.succeeds("publishing over AMQP", send.of(m))
}

func userIDIsTheUsers(c *cell) {
	user := ordinaryUser(c)
	d := topic(c)
	send := c.sender(user, d)

	c.succeeds("sending with the user's own name", send.of(c.claiming(user.name, user)))
	c.refused("sending with another user's name", send.of(c.claiming(root.name, root)))
	c.expectStored(d, user.name)
}

// impostor has a valid certificate, and also names a user whose password it does not know.
var impostor = login{certificate: true, name: root.name, password: "wrong"}

func (c *cell) topicForCertificate() *destination {
	c.addACLs(kadm.NewACLs().Allow("User:" + certificateUser).Topics("*").Operations(kadm.OpWrite))
	return topic(c)
}

func userIDIsTheCertificates(c *cell) {
	d := c.topicForCertificate()
	honest := login{certificate: true}
	c.succeeds("sending with the certificate's name", c.sender(honest, d).of(c.claiming(certificateUser, honest)))

	forged := c.claiming(root.name, root)
	c.refused("sending with another user's name", c.sender(honest, d).of(forged))
	c.refused("sending with the name of an unverified login", c.sender(impostor, d).of(forged))
	c.expectStored(d, certificateUser)
}

func saslDoesNotRenameCertificate(c *cell) {
	logins := map[string]login{"PLAIN": impostor}
	if c.frontEnd == amqp10 {
		logins["ANONYMOUS"] = login{certificate: true, anonymous: true}
	}
	for mechanism, user := range logins {
		d := c.topicForCertificate()
		c.refused("sending as guest after "+mechanism, c.sender(user, d).of(c.claiming("guest", user)))
		c.succeeds("sending with the certificate's name after "+mechanism,
			c.sender(user, d).of(c.claiming(certificateUser, user)))
		c.expectStored(d, certificateUser)
	}
}
