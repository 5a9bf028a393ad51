package server_test

import (
	"errors"
	"fmt"
	"net/http"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/internal/testkit"
)

func TestASharedTopicIsReadUnderTheTakersNameAndNeverChanged(t *testing.T) {
	t.Parallel()
	c := startCompany(t, "web", "shop", "other")
	c.fill(c.as("web-lead"), "clicks", "first")
	change := func(by string, change api.ShareChange, as string, dryRun bool) error {
		share := api.Share{Owner: "web", Topic: "clicks", Taker: "shop", As: as}
		return base.Tunnel(c.as(by)).ChangeShare(c.context(), share, change, dryRun)
	}
	refused := func(what string, status int, err error) {
		t.Helper()
		if !api.HasStatus(err, status) {
			t.Fatalf("%s gave %v, want the status %d", what, err, status)
		}
	}

	// Each side can do only its own half.
	refused("an offer by the taker", http.StatusForbidden, change("shop-lead", api.OfferShare, "", false))
	refused("both halves by the owner", http.StatusForbidden, change("web-lead", api.OfferShare, "theirs", false))
	testkit.Must(t, change("web-lead", api.OfferShare, "", true))
	refused("taking after a dry run", http.StatusNotFound, change("shop-lead", api.TakeShare, "theirs", false))
	testkit.Must(t, change("web-lead", api.OfferShare, "", false))
	testkit.Must(t, change("shop-lead", api.TakeShare, "theirs", false))
	refused("an end by a third team", http.StatusForbidden, change("other-lead", api.EndShare, "", false))
	for user, want := range map[string]string{"shop-lead": "[{web clicks shop theirs}]", "other-lead": "[]"} {
		shares, err := base.Tunnel(c.as(user)).Shares(c.context())
		testkit.Must(t, err)
		c.expect("the shares of "+user, fmt.Sprint(shares), want)
	}

	// The taker reads with its own group, and over AMQP.
	consumer := c.as("shop-lead", kgo.ConsumerGroup("g"), kgo.ConsumeTopics("theirs"))
	c.expect("the shared records", c.read(consumer, 1), "theirs=first")
	testkit.Must(t, consumer.CommitUncommittedOffsets(c.context()))
	c.expect("the taker's view", c.view(c.as("shop-lead")), "[theirs] [g] [] [shop-lead]")
	c.expect("the owner's view", c.view(c.as("web-lead")), "[clicks] [] [] [web-lead]")
	ch := c.amqpAs("shop-lead")
	testkit.Must(t, ch.Qos(10, 0, false))
	deliveries, err := ch.Consume("theirs", "", false, false, false, false, amqp.Table{"x-stream-offset": "first"})
	testkit.Must(t, err)
	c.expect("the shared stream", string((<-deliveries).Body), "first")

	// It changes nothing, although its rules allow everything.
	taker := c.as("shop-lead")
	written := taker.ProduceSync(c.context(), &kgo.Record{Topic: "theirs"}).FirstErr()
	_, deleted := kadm.NewClient(taker).DeleteTopic(c.context(), "theirs")
	if !errors.Is(written, kerr.TopicAuthorizationFailed) || !errors.Is(deleted, kerr.TopicAuthorizationFailed) {
		t.Errorf("a write gave %v and a deletion %v, want both denied", written, deleted)
	}

	// Nor does a super user who has entered the taker's virtual host.
	entered := c.operator(kgo.ClientID("@shop@test"))
	written = entered.ProduceSync(c.context(), &kgo.Record{Topic: "theirs"}).FirstErr()
	_, deleted = kadm.NewClient(entered).DeleteTopic(c.context(), "theirs")
	if !errors.Is(written, kerr.TopicAuthorizationFailed) || !errors.Is(deleted, kerr.PolicyViolation) {
		t.Fatalf("the operator's write gave %v and its deletion %v, want both refused", written, deleted)
	}
	testkit.Must(t, c.amqpAs("shop-lead").Publish("", "theirs", false, false, amqp.Publishing{Body: []byte("forged")}))

	// The end of the share stops its consumers.
	testkit.Must(t, change("web-lead", api.EndShare, "", false))
	owner := c.as("web-lead")
	record := &kgo.Record{Topic: "clicks", Value: []byte("second")}
	testkit.Must(t, owner.ProduceSync(c.context(), record).FirstErr())
	if record.Offset != 1 {
		t.Errorf("the owner's second record has the offset %d, so the taker has written to the topic", record.Offset)
	}
	select {
	case d, open := <-deliveries:
		if open {
			t.Errorf("the AMQP consumer has received %q after the end of the share", d.Body)
		}
	case <-time.After(testkit.Timeout):
		t.Error("the AMQP consumer was not cancelled")
	}
	if fetches := consumer.PollFetches(c.context()); fetches.NumRecords() > 0 || fetches.Err() == nil {
		t.Errorf("after the end of the share, a fetch gave %v, want an error", fetches.Records())
	}
}
