package mirror_test

import (
	"context"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// shares acknowledges the next records of orders in the share group workers, and leaves the group.
func (s side) shares(want string) {
	s.t.Helper()
	member := s.client(kgo.ShareGroup("workers"), kgo.ConsumeTopics("orders"),
		kgo.ShareMaxRecords(1), kgo.ShareMaxRecordsStrict())
	defer member.Close()
	ctx, cancel := context.WithTimeout(s.t.Context(), testkit.Timeout)
	defer cancel()
	var got []string
	for len(got) < len(strings.Fields(want)) {
		fetches := member.PollFetches(ctx)
		testkit.Must(s.t, fetches.Err())
		fetches.EachRecord(func(r *kgo.Record) {
			got = append(got, string(r.Value))
			r.Ack(kgo.AckAccept)
		})
	}
	testkit.Must(s.t, member.FlushAcks(s.t.Context()))
	testkit.Must(s.t, equal(strings.Join(got, " "), want))
}

func (b *broker) shareFromTheStart() {
	b.t.Helper()
	settings := map[string]*string{"share.auto.offset.reset": new("earliest")}
	testkit.Must(b.t, b.node.Metadata.Change(b.t.Context(), meta.SetGroupConfigs{Group: "workers", Set: settings})[0])
}

func (b *broker) awaitShareStart(want int64) {
	b.t.Helper()
	req := kmsg.NewPtrDescribeShareGroupOffsetsRequest()
	req.Groups = []kmsg.DescribeShareGroupOffsetsRequestGroup{{GroupID: "workers"}}
	client := b.client()
	testkit.UntilOK(b.t, "the start offset of the share group", func() error {
		resp, err := req.RequestWith(b.t.Context(), client)
		if err != nil || len(resp.Groups[0].Topics) == 0 {
			return equal(-1, want)
		}
		return equal(resp.Groups[0].Topics[0].Partitions[0].StartOffset, want)
	})
}

func TestShareGroupContinuesAfterEachSwitch(t *testing.T) {
	t.Parallel()
	first, second := startPair(t)
	first.produce("orders", "d", "e", "f")
	first.shareFromTheStart()
	first.shares("a b")

	// The standby has the group's position and settings, and nothing blocks the switch.
	second.awaitShareStart(2)
	second.awaitGroup("workers", api.GroupReady)
	testkit.Must(t, equal(second.node.Image().GroupConfig("workers")["share.auto.offset.reset"], "earliest"))
	second.reverse()

	// A consumer that moves late is not set back, and takes its position along.
	first.shares("c")
	second.awaitShareStart(3)
	second.shares("d e")

	// The former primary follows, and the new one is not set back by it.
	first.awaitShareStart(5)
	first.awaitComplete()
	second.awaitShareStart(5)
	first.reverse()
	first.shares("f")
}

func TestRuleM9ShareGroupThatHasMovedIsNotSetBack(t *testing.T) {
	t.Parallel()
	first, second := startPair(t)
	first.produce("orders", "d")
	first.shareFromTheStart()
	first.shares("a")
	second.awaitShareStart(1)

	second.shares("b c d")
	first.shares("b")
	second.awaitGroup("workers", api.GroupMoved)
	second.awaitComplete()
	second.awaitShareStart(4)
}
