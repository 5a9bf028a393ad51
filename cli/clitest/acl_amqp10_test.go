package clitest

import (
	"net/http"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/balsa-broker/balsa/protocol/amqp10"
	"github.com/balsa-broker/balsa/protocol/amqp10/amqp10test"
)

// session calls f with a new AMQP 1.0 connection.
func (s *aclStage) session(user, vhost string, f func(*amqp10test.Client) error) error {
	s.t.Helper()
	c, err := amqp10test.Dial(s.clients, amqp10test.Options{User: user, Password: stagePassword, VHost: vhost})
	if err == nil {
		defer c.Close()
		err = f(c)
	}

	// A user without any permission in the virtual host cannot open the connection.
	stranger := amqp10test.Condition(err) == amqp10.NotAllowed && strings.Contains(err.Error(), "access to vhost")
	if stranger || amqp10test.Condition(err) == amqp10.UnauthorizedAccess {
		return errRefused
	}
	return err
}

// transfer sends a message with the given sections before its body.
func (s *aclStage) transfer(user, vhost, target string, sections ...[]byte) error {
	return s.session(user, vhost, func(c *amqp10test.Client) error {
		return c.Publish(target, append(sections, amqp10test.Data(nil))...)
	})
}

func (s *aclStage) manage(user, vhost, method, path string, body aclJSON) error {
	return s.session(user, vhost, func(c *amqp10test.Client) error { return c.Manage(method, path, body) })
}

func ccAnnotation(key string) []byte {
	return amqp10test.Section(amqp10.DescribesMessageAnnotations, amqp10.Map{amqp10.Symbol("x-cc"), []any{key}})
}

func (p *aclResource) address() string {
	if p.topic == "" {
		return "/exchanges/" + p.name
	}
	return amqp10.QueueAddress(p.name)
}

func TestRevokedPermissionsApplyToAttachedLinks(t *testing.T) {
	t.Parallel()
	s := newACLStage(t)
	s.check(s.declare("root", "/", "q", nil))
	s.setRules(false, "acl allow alice read,write --queue q")
	s.want("the sender", s.session("alice", "/", func(c *amqp10test.Client) error {
		sender, err := c.Sender("q")
		s.check(err)
		receiver, err := c.Receiver("q")
		s.check(err)
		s.check(sender.Send(amqp10test.Data(nil)))
		_, err = receiver.Receive()
		s.check(err)

		s.must("acl deny alice read --queue q")
		if err := receiver.Wait(); amqp10test.Condition(err) != amqp10.UnauthorizedAccess {
			t.Errorf("the receiver ends with %v", err)
		}
		s.check(sender.Send(amqp10test.Data(nil)))
		s.must("acl deny alice write --queue q")
		return sender.Send(amqp10test.Data(nil))
	}), errRefused)
	s.check(s.channel("root", "/", func(ch *amqp.Channel) error {
		q, err := ch.QueueDeclarePassive("q", true, false, false, false, nil)
		if q.Messages != 2 || q.Consumers != 0 {
			t.Errorf("want the unsettled message and one more, and no consumer: %+v", q)
		}
		return err
	}))
}

func TestDeniedQueueBehindARandomExchangeAlwaysRefuses(t *testing.T) {
	t.Parallel()
	s := newACLStage(t)
	s.check(s.api("root", http.MethodPut, aclJSON{"type": "x-local-random"}, "exchanges", "/", "dice"))
	s.check(s.api("root", http.MethodPost, nil, "bindings", "/", "e", "amq.fanout", "e", "dice"))
	for _, queue := range []string{"open", "secret"} {
		s.check(s.declare("root", "/", queue, nil))
		s.check(s.api("root", http.MethodPost, nil, "bindings", "/", "e", "dice", "q", queue))
	}
	s.setRules(false, "acl allow * all --vhost /", "acl deny alice write --queue secret")
	for range 10 {
		for user, want := range map[string]error{"alice": errRefused, "bob": nil} {
			for _, x := range []string{"dice", "amq.fanout"} {
				s.want("AMQP 0-9-1 to "+x, s.publish(user, "/", x, "", amqp.Publishing{}), want)
				s.want("AMQP 1.0 to "+x, s.transfer(user, "/", "/exchanges/"+x), want)
				message := aclJSON{"routing_key": "", "payload": "x"}
				s.want("/api to "+x, s.api(user, http.MethodPost, message, "exchanges", "/", x, "publish"), want)
			}
		}
	}
}

func TestAnnotationsCannotSteerAMessageToADeniedQueue(t *testing.T) {
	t.Parallel()
	s := newACLStage(t)
	s.check(s.declare("root", "/", "q", amqp.Table{"x-dead-letter-exchange": "amq.headers"}))
	s.check(s.declare("root", "/", "secret", nil))
	match := aclJSON{"arguments": aclJSON{"x-match": "all-with-x", "x-route": "a"}}
	s.check(s.api("root", http.MethodPost, match, "bindings", "/", "e", "amq.headers", "q", "secret"))
	s.setRules(false, "acl allow * all --vhost /", "acl deny alice write --queue secret")
	s.check(s.transfer("alice", "/", "q"))
	annotate := func(c *amqp10test.Client) error {
		link, err := c.Receiver("q")
		s.check(err)
		d, err := link.Receive()
		s.check(err)
		if d.Annotations.Get("x-route") != nil {
			t.Error("the refused annotation was stored")
		}
		link.Settle(d.ID, amqp10test.Modified(false, "x-route", "a"))
		_, err = link.Receive()
		return err
	}
	s.want("alice", s.session("alice", "/", annotate), errRefused)
	s.want("bob", s.session("bob", "/", annotate), nil)
}
