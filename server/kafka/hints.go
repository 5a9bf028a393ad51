package kafka

import (
	"github.com/balsa-broker/balsa/cluster/locate"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/server/listener"
)

// endpoint is a broker's address on the client's listener.
type endpoint struct {
	id   int32
	host string
	port int32
	rack *string
}

// endpointOf returns a broker's address on a listener, or false if it has none. For clients of the local socket, any
// address will do.
func endpointOf(b *meta.Broker, listener string) (endpoint, bool) {
	for i := range b.Listeners {
		if l := &b.Listeners[i]; l.Name == listener || listener == LocalListener {
			e := endpoint{id: b.ID, host: l.Host, port: l.Port}
			if b.Rack != "" {
				e.rack = &b.Rack
			}
			return e, true
		}
	}
	return endpoint{}, false
}

// seenFrom returns the endpoint as one client reaches it.
func (e endpoint) seenFrom(view *listener.View) endpoint {
	e.host, e.port = view.HostPort(e.host, e.port)
	return e
}

// hintSet collects the current leaders that a response reports to a client that asked the wrong broker (KIP-951).
type hintSet struct {
	s        *Server
	listener string
	view     *listener.View
	on       bool // the request's version supports leader hints
	brokers  []endpoint
}

// add returns a partition's leader and records its address, or returns false if either is unknown.
func (h *hintSet) add(t meta.TopicID, p int32) (locate.Leader, bool) {
	if !h.on {
		return locate.Leader{}, false
	}
	l, ok := h.s.clientLeader(t, p)
	if !ok || l.Node < 0 {
		return locate.Leader{}, false
	}
	for i := range h.brokers {
		if h.brokers[i].id == l.Node {
			return l, true
		}
	}
	b := h.s.node.Image().Brokers[l.Node]
	if b == nil {
		return locate.Leader{}, false
	}
	e, ok := endpointOf(b, h.listener)
	if !ok {
		return locate.Leader{}, false
	}
	h.brokers = append(h.brokers, e.seenFrom(h.view))
	return l, true
}
