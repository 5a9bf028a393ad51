package kafka

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/internal/testkit"
)

// Incomplete requests use none of the shared memory budget, whatever size they claim.
func TestPartialRequestsHoldNobodyUp(t *testing.T) {
	t.Parallel()
	node, s, addr := startSolo(t, map[string]string{
		"queued.max.request.bytes": "2097152", "socket.request.max.bytes": "2097152", "balsa.partial.input.max.bytes": "2097152",
	})
	topic := node.topic("t", 1, nil)
	large := frameOf(produceRequest("t", topic.ID, -1, batchOf(0, strings.Repeat("x", 900_000))), 9, 1)
	metadata := kmsg.NewPtrMetadataRequest()
	metadata.Topics = []kmsg.MetadataRequestTopic{{Topic: new(strings.Repeat("x", 8000))}}
	small := frameOf(metadata, 4, 1) // charged 64 times its size when it is complete
	for range 50 {
		for _, frame := range [][]byte{large, small} {
			c := dialRaw(t, addr)
			go func() { _, _ = c.Write(frame[:len(frame)-1]) }()
		}
	}
	testkit.UntilOK(t, "the expected state", func() error {
		if s.listener.PartialInputBytes() < 16<<20 {
			return errors.New("the budget is not used")
		}
		return nil
	})
	c := dialRaw(t, addr)
	_ = c.SetDeadline(time.Now().Add(frameTime - 5*time.Second)) // before the partial requests time out
	c.ask(metadata, 4)
	c.produce(topic, 0, strings.Repeat("x", 900_000))
	if n := s.listener.PartialInputBytes(); n > 2*s.config().PartialInputMaxBytes() {
		t.Errorf("%d bytes are charged", n)
	}
}
