package server

import (
	"errors"
	"fmt"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/internal/testkit"
	wire "github.com/balsa-broker/balsa/protocol/rocketmq"
	"github.com/balsa-broker/balsa/server/rocketmq/rocketmqtest"
)

func TestKafkaClientCannotDeleteGroupWithRocketMQMembers(t *testing.T) {
	t.Parallel()
	nameServerPort, gatewayPort, err := harness.FreeRocketMQPorts()
	testkit.Must(t, err)
	address, s := launch(t, map[string]string{
		"balsa.amqp.listen": "", "offsets.topic.num.partitions": "1",
		"balsa.rocketmq.listen":       fmt.Sprint("127.0.0.1:", nameServerPort),
		"balsa.rocketmq.gateway.port": fmt.Sprint(gatewayPort),
	})
	testkit.Must(t, s.WaitReady(t.Context()))
	cl, err := kgo.NewClient(kgo.SeedBrokers(address))
	testkit.Must(t, err)
	defer cl.Close()
	adm := kadm.NewClient(cl)
	_, err = adm.CreateTopic(t.Context(), 1, 1, nil, "mails")
	testkit.Must(t, err)
	for _, group := range []string{"running", "idle"} {
		offsets := kadm.OffsetsList{{Topic: "mails", LeaderEpoch: -1}}.Offsets()
		testkit.UntilOK(t, "a commit", func() error { return adm.CommitAllOffsets(t.Context(), group, offsets) })
	}
	consumer := rocketmqtest.Dial(t, fmt.Sprint("127.0.0.1:", gatewayPort))
	consumer.Join("mailer", "running", wire.Subscription{Topic: "mails"})

	deleted, err := adm.DeleteGroups(t.Context(), "running", "idle")
	testkit.Must(t, err)
	if len(deleted) != 2 || !errors.Is(deleted["running"].Err, kerr.NonEmptyGroup) || deleted["idle"].Err != nil {
		t.Fatalf("%+v", deleted)
	}

	consumer.Close()
	testkit.UntilOK(t, "the group is deleted after its member has left", func() error {
		_, err := adm.DeleteGroup(t.Context(), "running")
		return err
	})
}
