package clitest

import (
	"errors"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/internal/testkit/streamstest"
)

func TestStreamsMemberActsWithItsOwnPermissions(t *testing.T) {
	t.Parallel()
	s := newACLStage(t)
	s.must("topic create orders -p 1")
	s.must("config set --group app streams.initial.rebalance.delay.ms=0")
	s.must("group reset-offsets app --topic orders --to-start --execute") // starts the coordinator
	m := streamstest.New(t, s.kafka["alice"], "app", "a", "orders")
	refused := func(want error) {
		t.Helper()
		if err := m.Heartbeat(); !errors.Is(err, want) {
			t.Fatalf("alice's heartbeat got %v, want %v", err, want)
		}
		s.must("group describe app", "0 members")
	}

	// Joining needs Read on the group, and Describe on every topic, also on the internal ones.
	s.must("acl allow alice describe --group app")
	refused(kerr.GroupAuthorizationFailed)
	s.must("acl allow alice --consumer --group app --topic orders --topic app-repartition")
	refused(kerr.TopicAuthorizationFailed)
	s.must("acl allow alice describe --topic app-changelog")

	// Only the topic that the member may create is created.
	s.must("acl allow alice create --topic app-repartition")
	m.AwaitStatus("missing: app-changelog; Unauthorized to CREATE on topics app-changelog.")
	s.must("group describe app", "NotReady", "Unauthorized to CREATE on topics app-changelog.")
	s.fails("topic describe app-changelog", base.ExitNotFound, "app-changelog")

	// These are the permissions that the manual grants.
	s.must("acl allow alice delete --producer --consumer --prefix --topic app-")
	streamstest.AwaitTasks(2, 0, m)
	m.Commit("app-repartition", 0, 0)
	purge := kadm.OffsetsList{{Topic: "app-repartition"}}.Offsets()
	purged, err := kadm.NewClient(s.kafka["alice"]).DeleteRecords(t.Context(), purge)
	testkit.Must(t, errors.Join(err, purged.Error()))

	var log strings.Builder
	_, err = s.broker.Log.WriteTo(&log)
	testkit.Must(t, err)
	for _, topic := range []string{"app-repartition", "app-changelog"} {
		audited := 0
		for line := range strings.Lines(log.String()) {
			if strings.Contains(line, "audit=change user=User:alice host=127.0.0.1 api=CreateTopics") {
				audited += strings.Count(line, topic)
			}
		}
		if audited != 1 {
			t.Errorf("the log names alice %d times as the creator of %s, want once:\n%s", audited, topic, &log)
		}
	}

	// A description needs Describe on the group and on every topic.
	describe := func() error {
		_, err := operations.DescribeGroup(t.Context(), operations.NewClient(s.kafka["bob"]), "app")
		return err
	}
	for _, step := range []struct {
		grant string
		want  error
	}{
		{"--topic orders --topic app-repartition", kerr.GroupAuthorizationFailed},
		{"--group app", kerr.TopicAuthorizationFailed},
		{"--topic app-changelog", nil},
	} {
		s.must("acl allow bob describe " + step.grant)
		if err := describe(); !errors.Is(err, step.want) {
			t.Errorf("bob's description after the grant of %s got %v, want %v", step.grant, err, step.want)
		}
	}
}

func TestInternalTopicsCountTowardTheMutationQuota(t *testing.T) {
	t.Parallel()
	c := streamsBroker(t)
	c.must("topic create orders -p 2")
	c.must("quota set controller_mutation_rate=0.01 --client client-a")

	// The quota admits one topic, and is then exhausted for minutes.
	a := c.streamsMember("a")
	a.AwaitStatus("Creation failed: app-repartition (The throttling quota has been exceeded.)")
	c.must("topic list", "app-changelog")
	c.must("group describe app", "NotReady", "The throttling quota has been exceeded.")

	// Another client has its own quota.
	testkit.Must(t, c.streamsMember("b").Heartbeat())
	c.awaits("topic list", "app-repartition")
}
