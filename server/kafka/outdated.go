package kafka

import (
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/api"
)

// A sick or isolated broker may not know the current topics and leaders. Clients prefer to ask a broker to which they
// are connected, so they would get the same outdated answer for as long as the fault lasts. Such a broker therefore
// disconnects a client that keeps asking (safety rule 24). It answers at first, because the client may know no other
// broker yet, or may be an operator's tool.

// outdatedGrace is how long a connection gets answers that may be outdated.
const outdatedGrace = time.Second

// advertisedController returns the broker to which clients should send changes, or -1. A controller whose disk hangs
// does not learn that it has been replaced.
func (s *Server) advertisedController() int32 {
	id := s.node.Controller()
	if id == s.node.Self() && s.node.Outdated() {
		return -1
	}
	return id
}

// shouldAskElsewhere reports whether the connection must be closed instead of serving a request.
func (k *conn) shouldAskElsewhere(key kmsg.Key) bool {
	if (key != kmsg.Metadata && key != kmsg.FindCoordinator) || k.listener == LocalListener {
		return false
	}
	if !k.s.node.Outdated() {
		k.outdatedSince = time.Time{}
		return false
	}
	if k.outdatedSince.IsZero() {
		k.outdatedSince = k.s.now()
	}
	return k.s.now().Sub(k.outdatedSince) >= outdatedGrace
}

// tagOutdated tells a client that sends api.OutdatedTag which brokers it should not ask.
func (s *Server) tagOutdated(req *kmsg.MetadataRequest, resp *kmsg.MetadataResponse) {
	if api.TagValue(&req.UnknownTags, api.OutdatedTag) == nil {
		return
	}
	if s.node.Outdated() {
		var fault []byte
		if err := s.node.Fault(); err != nil {
			fault = []byte(err.Error())
		}
		resp.UnknownTags.Set(api.OutdatedTag, fault)
		return
	}
	img := s.image()
	for i := range resp.Brokers {
		if b := &resp.Brokers[i]; b.NodeID != s.node.Self() && s.alive(img, b.NodeID) && !img.Unfenced(b.NodeID) {
			b.UnknownTags.Set(api.OutdatedTag, nil)
		}
	}
}
