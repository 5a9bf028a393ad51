package server_test

import (
	"errors"
	"net/http"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/internal/testkit/loopback"
	"github.com/balsa-broker/balsa/server/servertest"
)

// managed is a broker that enforces ACLs. Anonymous clients are super users, and users log in over AMQP.
type managed struct {
	*servertest.Broker
	t *testing.T
}

func startManaged(t *testing.T) managed {
	return managed{servertest.Start(t, map[string]string{
		"balsa.http.listen": loopback.Any(t), "balsa.amqp.listen": "SASL_PLAINTEXT://" + loopback.Any(t),
		"listeners":             "PLAINTEXT://" + loopback.Any(t),
		"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
		"super.users":           "User:ANONYMOUS", "sasl.enabled.mechanisms": "PLAIN",
		"balsa.http.security": "plaintext",
	}), t}
}

func (b managed) manage(method, path string, body map[string]any) {
	b.t.Helper()
	_, err := api.Client{Root: "http://" + b.HTTPAddress()}.Do(b.t.Context(), method, "/api/"+path, body, nil)
	testkit.Must(b.t, err)
}

// hire creates a user with all permissions in a virtual host, which it creates too.
func (b managed) hire(user, tags, vhost string) {
	b.t.Helper()
	b.manage(http.MethodPut, "vhosts/"+vhost, nil)
	b.manage(http.MethodPut, "users/"+user, map[string]any{"password": "secret", "tags": tags})
	b.manage(http.MethodPut, "permissions/"+vhost+"/"+user,
		map[string]any{"configure": ".*", "write": ".*", "read": ".*"})
}

func (b managed) dial(user, vhost string) (*amqp.Connection, error) {
	conn, err := amqp.Dial("amqp://" + user + ":secret@" + b.AMQPAddress() + "/" + vhost)
	if err == nil {
		b.t.Cleanup(func() { _ = conn.Close() })
	}
	return conn, err
}

func TestDeletedVHostClosesItsConnections(t *testing.T) {
	t.Parallel()
	b := startManaged(t)
	b.hire("shop", "", "shop")
	conn, err := b.dial("shop", "shop")
	testkit.Must(t, err)
	closed := conn.NotifyClose(make(chan *amqp.Error, 1))
	b.manage(http.MethodDelete, "vhosts/shop", nil)
	select {
	case reason := <-closed:
		if reason == nil || reason.Code != amqp.ConnectionForced {
			t.Errorf("the deletion has closed the connection with %v, want the code 320", reason)
		}
	case <-time.After(testkit.Timeout):
		t.Error("the connection is still open after its virtual host was deleted")
	}
}

func TestOnlyAnImpersonatorKeepsAnotherUserID(t *testing.T) {
	t.Parallel()
	b := startManaged(t)
	for user, tags := range map[string]string{"shovel": "impersonator", "other": ""} {
		b.hire(user, tags, "shop")
		conn, err := b.dial(user, "shop")
		testkit.Must(t, err)
		ch, err := conn.Channel()
		testkit.Must(t, err)
		testkit.Must(t, ch.Confirm(false))
		confirm, err := ch.PublishWithDeferredConfirm("amq.fanout", "", false, false, amqp.Publishing{UserId: "ann"})
		testkit.Must(t, err)
		if accepted := confirm.Wait(); accepted != (tags != "") {
			t.Errorf("a message with another user_id from a user with the tags %q is accepted: %v", tags, accepted)
		}
	}
}

func TestQueuesOfKafkaClientsAreCheckedLikeDeclarations(t *testing.T) {
	t.Parallel()
	b := startManaged(t)
	client, err := kgo.NewClient(kgo.SeedBrokers(b.KafkaAddress()))
	testkit.Must(t, err)
	defer client.Close()
	create := func(setting, value string, names ...string) (refused []error) {
		responses, err := kadm.NewClient(client).CreateTopics(t.Context(), 1, 1, map[string]*string{
			setting: &value, "message.timestamp.type": new("LogAppendTime"), "cleanup.policy": new("delete"),
		}, names...)
		testkit.Must(t, err)
		for _, r := range responses {
			if r.Err != nil {
				refused = append(refused, errors.Join(r.Err, errors.New(r.ErrMessage)))
			}
		}
		return refused
	}

	// The retry topic shows that a RocketMQ group has the name.
	testkit.Must(t, errors.Join(create(meta.StreamConfig,
		`{"name":"%RETRY%billing","durable":true,"arguments":{"x-queue-type":"stream"}}`, "retries")...))
	const durable = `{"durable":true}`
	if errs := create(meta.QueueConfig, durable, "billing"); len(errs) != 1 ||
		!strings.Contains(errs[0].Error(), "RocketMQ consumer group") {
		t.Errorf("a queue with the name of a group gets the errors %v, want one that names the cause", errs)
	}

	b.manage(http.MethodPut, "vhost-limits/%2F/max-queues", map[string]any{"value": 3})
	if errs := create(meta.QueueConfig, durable, "a", "b", "c"); len(errs) != 1 ||
		!errors.Is(errs[0], kerr.PolicyViolation) {
		t.Errorf("three queues with room for two get the errors %v, want one POLICY_VIOLATION", errs)
	}
}

func TestStrangerCannotEnterAVHost(t *testing.T) {
	t.Parallel()
	b := startManaged(t)
	b.hire("shop", "", "shop")
	b.hire("pay", "", "pay")
	if _, err := b.dial("pay", "shop"); err == nil {
		t.Error("a user without permissions in a virtual host can connect to it")
	}
	_, err := b.dial("shop", "shop")
	testkit.Must(t, err)
}
