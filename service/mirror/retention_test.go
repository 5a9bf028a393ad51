package mirror_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/testkit"
)

func (b *broker) differences() string {
	b.t.Helper()
	v, err := b.api.StartVerification(b.t.Context(), name, "")
	for err == nil && !v.Done {
		v, err = b.api.PollVerification(b.t.Context(), v)
	}
	testkit.Must(b.t, err)
	return fmt.Sprint(v.DifferenceCount, v.Errors)
}

func TestRuleM12CopyExpiresOnlyWithItsSource(t *testing.T) {
	t.Parallel()
	src := startFake(t, nil, kfake.SeedTopics(1, "orders"))
	b := startBroker(t, "log.retention.check.interval.ms", "100", "log.retention.hours", "168")
	expired := &kgo.Record{Topic: "orders", Value: []byte("a"), Timestamp: time.Now().AddDate(0, -1, 0)}
	testkit.Must(t, src.kafka.ProduceSync(t.Context(), expired).FirstErr())
	b.create(src.address, 1)
	local, _ := b.node.Partition(b.node.Image().Topic("orders").ID, 0)
	testkit.Must(t, equal(local.Config().RetentionTime, -1))
	b.reads("orders", "0:a")

	exclude := func(patterns *string) {
		b.do(api.MirrorAlter, api.MirrorChange{Settings: map[string]*string{config.MirrorPropertiesExclude: patterns}})
	}
	exclude(new("retention.*"))
	testkit.UntilOK(t, "the copy's own retention", func() error { return equal(local.LogStart(), 1) })
	testkit.Must(t, equal(b.differences(), "0 []"))
	exclude(nil)
	testkit.Must(t, equal(b.differences(), "1 []"))

	b.do(api.MirrorFailover, all)
	testkit.UntilOK(t, "retention", func() error { return equal(local.Config().RetentionTime, 7*24*time.Hour) })
}

func TestMirrorObeysDeleteTopicEnable(t *testing.T) {
	t.Parallel()
	src := startFake(t, nil, kfake.SeedTopics(1, "copy", "own"))
	b := startBroker(t, "delete.topic.enable", "false")
	b.createTopic("own", 1, nil)
	b.create(src.address, 1)
	b.refuses(api.MirrorReset, api.MirrorChange{Topics: "own", Force: true}, "delete.topic.enable")
	b.do(api.MirrorReset, api.MirrorChange{Topics: "copy"})
	b.awaitCopied(1)
	b.do(api.MirrorDelete, api.MirrorChange{DeleteTopics: true})
}
