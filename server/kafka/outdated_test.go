package kafka

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

type outdatedNode struct {
	*metaNode
	outdated atomic.Bool
}

func (n *outdatedNode) Outdated() bool { return n.outdated.Load() }

func TestRule24OutdatedBrokerSendsClientsElsewhere(t *testing.T) {
	t.Parallel()
	n := &outdatedNode{metaNode: newMetaNode(1, 2, 3)}
	_, addr := startServer(t, n, nil)
	persistent, patient := dialRaw(t, addr), dialRaw(t, addr)
	n.outdated.Store(true)
	persistent.ask(kmsg.NewPtrMetadataRequest(), 12)
	patient.ask(kmsg.NewPtrMetadataRequest(), 12)
	time.Sleep(outdatedGrace)

	persistent.ask(kmsg.NewPtrApiVersionsRequest(), 0)
	persistent.send(kmsg.NewPtrMetadataRequest(), 12)
	persistent.closed()
	dialRaw(t, addr).ask(kmsg.NewPtrMetadataRequest(), 12)
	n.outdated.Store(false)
	patient.ask(kmsg.NewPtrMetadataRequest(), 12)
}
