package group

import (
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// Subscriptions and assignments are arbitrary bytes. Whether or not the group converts to KIP-848, nothing panics, and
// every resulting record can be decoded, which put checks.
func FuzzConsumerProtocol(f *testing.F) {
	a := kmsg.NewConsumerMemberAssignment()
	a.Topics = []kmsg.ConsumerMemberAssignmentTopic{{Topic: "orders", Partitions: []int32{0, 2}}}
	for version := range int16(4) {
		sub := kmsg.NewConsumerMemberMetadata()
		sub.Version, sub.Topics, sub.UserData, sub.Rack = version, []string{"orders", "bills"}, []byte("x"), new("r")
		sub.OwnedPartitions = []kmsg.ConsumerMemberMetadataOwnedPartition{{Topic: "orders", Partitions: []int32{0, 7, -1}}}
		f.Add(sub.AppendTo(nil), a.AppendTo(nil))
	}
	f.Add([]byte{0, 3, 0x7f, 0xff, 0xff, 0xff}, []byte{0, 0, 0x7f, 0xff, 0xff, 0xff})
	img := testImage(map[string]int{"orders": 3, "bills": 1}, nil)
	f.Fuzz(func(t *testing.T, subscription, assignment []byte) {
		k := newClassic()
		k.protocolType, k.protocol, k.generation = consumerProtocol, "range", 1
		for _, id := range []string{"a", "b"} {
			k.insert(&member{
				id: id, rebalance: time.Minute, session: time.Minute, assignment: assignment,
				protocols: []kmsg.JoinGroupRequestProtocol{{Name: "range", Metadata: subscription}},
			})
		}
		subscribed := k.subscriptions()
		if err := newDraft(draftInput{image: img}, "g", nil).adoptClassicMembers(k); err == nil && subscribed == nil {
			t.Fatal("a group whose subscriptions cannot be read was turned into another")
		}
	})
}
