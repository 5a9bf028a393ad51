package amqpconn

import (
	"testing"

	"github.com/balsa-broker/balsa/service/queue"
	"github.com/balsa-broker/balsa/service/queue/refusal"
)

func TestEveryRefusalHasAReplyCode(t *testing.T) {
	for _, kind := range refusal.Kinds() {
		if _, listed := replyCodes[kind]; !listed {
			t.Errorf("the table replyCodes has no entry for the kind %d", kind)
		}
	}
}

func TestServerNeedsAGateway(t *testing.T) {
	if _, err := New(Options{Queues: new(queue.Service)}); err == nil {
		t.Error("New accepted options without a gateway, want an error")
	}
}
