// Package wake tells a gateway when a partition that its clients wait for has changed.
//
// A broker serves only a limited number of concurrent calls, and thousands of readers may be waiting, so they wait at
// their gateway. The gateway calls Watch, and then sends its read. A leader that has no news answers at once and calls
// Want. At the partition's next change it sends one wake-up, and the gateway reads again. A wake-up can be lost, so a
// reader also reads again at the end of its wait.
package wake

import (
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	clusterwire "github.com/balsa-broker/balsa/cluster/wire"
	"github.com/balsa-broker/balsa/service/queue/host"
)

// attemptTime limits one attempt to send a wake-up.
const attemptTime = 3 * time.Second

// Waker is both ends of a broker's wake-ups. Its methods may be called concurrently.
type Waker struct {
	h       *host.Host
	watches watches
	wants   wants
}

// New returns the Waker of a broker.
func New(h *host.Host) *Waker {
	return &Waker{h: h, wants: wants{byKey: map[meta.PartitionKey]*want{}, due: map[int32][]byte{}}}
}

// Start begins to receive wake-ups.
func (r *Waker) Start() { r.h.Node.OnCall(clusterwire.KindWake, r.serveWake) }
