package message

import (
	"testing"
	"time"

	"github.com/balsa-broker/balsa/protocol/fieldtable"
)

func TestDeliveryTimeMayBeATimestamp(t *testing.T) {
	m := Message{Properties: AddHeader(nil, HeaderDeliverAt, fieldtable.AppendValue(nil, time.Unix(70, 0)))}
	if at, err := m.DeliverAt(10_000, false); at != 70_000 || err != nil {
		t.Errorf("the message is due at %d: %v", at, err)
	}
}
