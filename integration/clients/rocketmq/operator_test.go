package rocketmq

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/apache/rocketmq-client-go/v2/consumer"
	"github.com/apache/rocketmq-client-go/v2/primitive"
	"github.com/apache/rocketmq-client-go/v2/producer"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// awaitText waits until a text matches all patterns. A space in a pattern stands for any number of spaces.
func awaitText(t *testing.T, what string, get func() (string, error), patterns ...string) {
	t.Helper()
	await(t, what, func() error {
		text, err := get()
		for _, pattern := range patterns {
			if err == nil && !regexp.MustCompile("(?m)"+strings.ReplaceAll(pattern, " ", " +")).MatchString(text) {
				err = fmt.Errorf("%q is missing in\n%s", pattern, text)
			}
		}
		return err
	})
}

func (c *target) awaitOutput(t *testing.T, command string, patterns ...string) {
	t.Helper()
	awaitText(t, "balsa "+command, func() (string, error) { return c.tryCommand(t, strings.Fields(command)...) }, patterns...)
}

// awaitPages waits until the pages of all brokers together match the patterns.
func (c *target) awaitPages(t *testing.T, path string, patterns ...string) {
	t.Helper()
	awaitText(t, path, func() (string, error) {
		var pages strings.Builder
		for _, n := range c.balsa.Nodes {
			response, err := http.Get("http://" + n.HTTPAddr + path)
			if err != nil {
				return "", err
			}
			_, err = io.Copy(&pages, response.Body)
			if err := errors.Join(err, response.Body.Close()); err != nil {
				return "", err
			}
		}
		return pages.String(), nil
	}, patterns...)
}

func awaitDeadLetters(t *testing.T, c *target, group string, n int) {
	t.Helper()
	c.awaitOutput(t, "group describe "+group, fmt.Sprint("dead letters: ", n, " "))
}

func TestOperatorsSeeGroupsAndConnections(t *testing.T) {
	t.Parallel()
	const oneHour = 17 // a delay level
	c := startBalsa(t, harness.Options{})
	c.createTopics(t, 1, "mails")
	p := c.producer(t, producer.WithGroupName("newsletter"))
	for _, body := range []string{"fails", "is invalid", "is invalid", "blocks", "blocks", "blocks"} {
		send(t, p, message("mails", body))
	}
	c.consume(t, "mailers", "mails", "", func(ctx context.Context, m *primitive.MessageExt) consumer.ConsumeResult {
		// If a send-back takes more than 3 s, the client also retries the message by other means. The broker still
		// stores the first copy, so another failure would count the message twice.
		if m.ReconsumeTimes > 0 {
			return consumer.ConsumeSuccess
		}
		retry, _ := primitive.GetConcurrentlyCtx(ctx)
		switch string(m.Body) {
		case "fails":
			retry.DelayLevelWhenNextConsume = oneHour
		case "is invalid":
			retry.DelayLevelWhenNextConsume = -1 // no retry
		default:
			<-t.Context().Done()
		}
		return consumer.ConsumeRetryLater
	}, consumer.WithInstance("mailer-1"))

	c.awaitOutput(t, "group describe mailers", "group mailers rocketmq, Stable assignor clustering .* 1 member",
		"waiting for a retry: 1 dead letters: 2 ", "@mailer-1 .* mails$", "^mails 0 3 6 3 ", "total lag: 3")
	c.awaitOutput(t, "group list --type rocketmq --state stable", "^mailers rocketmq - Stable")
	c.awaitOutput(t, "group list --topic mails", "^mailers rocketmq Stable 1 3")
	c.awaitOutput(t, "top --interval 100ms", "LAG RETRYING DEAD", "^mailers 1 [0-9.]+ 3 1 2")
	c.awaitOutput(t, "connection list --protocol rocketmq", "rocketmq .*@mailer-1 ")
	c.awaitPages(t, "/metrics/kafka", `_members{consumergroup="mailers"} 1`, `_lag_sum{consumergroup="mailers",topic="mails"} 3`,
		`_retrying_messages{consumergroup="mailers"} 1`, `_dead_letters{consumergroup="mailers"} 2`)
	c.awaitPages(t, "/console/group?group=mailers", "<dd>rocketmq<", "Waiting for a retry</dt><dd>1<", "Dead letters</dt><dd><a [^>]*>2<", "@mailer-1")
	c.awaitPages(t, "/console/connections?protocol=rocketmq", "@mailer-1", `"wrap">RocketMQ`)

	// A running group is protected like one of Kafka clients.
	for _, command := range []string{"group delete mailers --yes", "group reset-offsets mailers --to-start --execute"} {
		if _, err := c.tryCommand(t, strings.Fields(command)...); err == nil || !strings.Contains(err.Error(), "member") {
			t.Errorf("balsa %s: %v", command, err)
		}
	}
	if out := c.command(t, "group", "list", "--type", "classic"); strings.Contains(out, "mailers") {
		t.Errorf("the filter does not apply:\n%s", out)
	}
	c.awaitOutput(t, "connection close --protocol rocketmq --yes", `\(rocketmq, broker \d\): closed`)
}

// Kafka's requests do not know such a group, because it has no offsets.
func TestOperatorsSeeBroadcastingGroups(t *testing.T) {
	t.Parallel()
	c := startBalsa(t, harness.Options{})
	c.createTopics(t, 1, "prices")
	var in inbox
	c.consume(t, "caches", "prices", "", in.handle, consumer.WithConsumerModel(consumer.BroadCasting))
	c.awaitOutput(t, "group list", "^caches rocketmq - Stable")
	c.awaitOutput(t, "group describe caches", "rocketmq, Stable assignor broadcasting .* 1 member")
	c.awaitPages(t, "/console/group?group=caches", "<bdi>broadcasting<")
}

func TestGroupsAreListedOnlyWithPermission(t *testing.T) {
	t.Parallel()
	c := startSecure(t)
	c.command(t, "queue", "declare", "%DLQ%visible", "%DLQ%hidden")
	c.command(t, "acl", "allow", user, "describe", "--group", "visible")
	ca, err := os.ReadFile(c.caFile())
	testkit.Must(t, err)
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(ca)
	kafka, err := kgo.NewClient(kgo.SeedBrokers(c.balsa.Bootstrap()...), kgo.DialTLSConfig(&tls.Config{RootCAs: roots}),
		kgo.SASL(scram.Auth{User: user, Pass: secret}.AsSha512Mechanism()))
	testkit.Must(t, err)
	defer kafka.Close()
	groups, err := api.Tunnel(kafka.Request).Client().RocketMQGroups(deadline(t))
	if err != nil || len(groups) != 1 || groups[0].Group != "visible" {
		t.Errorf("the user sees %+v, %v", groups, err)
	}
}
