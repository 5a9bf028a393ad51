package link

// This file changes a message as RabbitMQ's shovels and federation links do. Without such a change, the properties keep
// their bytes.

import (
	"maps"
	"slices"
	"time"

	wire "github.com/balsa-broker/balsa/protocol/amqp"
	"github.com/balsa-broker/balsa/protocol/fieldtable"
	"github.com/balsa-broker/balsa/service/link/definition"
)

// receivedFrom is the header that lists the upstreams through which a message has come, the nearest first.
const receivedFrom = "x-received-from"

// origin is the broker from which a connection receives messages.
type origin struct {
	uri     *definition.URI
	cluster string // "" if it has no name
}

// rewrite prepares a message for the destination. It returns false if the message must not travel further.
func (r *run) rewrite(m *message, from origin) (forward bool) {
	link, to := r.spec, &r.spec.to
	if link.movesIn() { // its connection names the queue
		return true
	}
	p, err := wire.ScanProperties(m.properties)

	// The default exchange would also route by the header CC.
	hidesCC := to.Queue != "" && hasHeader(&p, "CC")
	addsHeaders := link.upstream != nil ||
		(to.Protocol == definition.AMQP091 && (to.ForwardHeaders || to.TimestampHeader))
	changesHeaders := hidesCC || addsHeaders

	// Malformed properties stay as they are, for the destination to refuse.
	if err == nil && (changesHeaders || len(to.Properties) > 0) {
		if changesHeaders && !r.rewriteHeaders(&p, m, from) {
			return false
		}
		for property, value := range to.Properties {
			p[property] = nil
			if len(value) > 0 {
				p[property] = value
			}
		}
		if link.upstream != nil && !link.upstream.TrustUserID {
			p[wire.UserID] = nil
		}
		m.properties = p.Append(nil)
	}

	if to.Queue != "" {
		m.exchange, m.key = "", to.Queue
	}
	if to.Exchange != nil {
		m.exchange = *to.Exchange
	}
	if to.Key != nil {
		m.key = *to.Key
	}
	return true
}

func (r *run) rewriteHeaders(p *wire.Scanned, m *message, from origin) (forward bool) {
	link, headers := r.spec, wire.Table{}
	if p[wire.Headers] != nil {
		maps.Copy(headers, fieldtable.Decode(p[wire.Headers]))
	}
	if cc, has := headers["CC"]; has && link.to.Queue != "" {
		headers["x-original-cc"] = cc
		delete(headers, "CC")
	}

	switch {
	case link.upstream == nil:
		r.addShovelHeaders(headers, from)
	case link.queue != nil:
		link.addQueueVisit(headers, m, from)
	case !link.addExchangeHop(headers, m, from):
		return false
	}
	p[wire.Headers] = fieldtable.Append(nil, headers)
	return true
}

func (r *run) addShovelHeaders(headers wire.Table, from origin) {
	link := r.spec
	if link.to.TimestampHeader {
		headers["x-shovelled-timestamp"] = time.Now().Unix()
	}
	if !link.to.ForwardHeaders {
		return
	}

	hop := wire.Table{
		"shovelled-by": link.cluster, "shovel-type": "dynamic", "shovel-name": link.id.Name,
		"shovel-vhost": link.id.VHost, "src-uri": from.uri.Shown, "dest-uri": r.to.uri().Shown,
	}
	source, destination := describeEnd(link.from.End), describeEnd(link.to.End)
	for name, value := range map[string]string{
		"src-queue": source.Queue, "src-exchange": source.Exchange, "src-exchange-key": source.Key,
		"src-address": source.Address,
		"dest-queue":  destination.Queue, "dest-exchange": destination.Exchange, "dest-exchange-key": destination.Key,
	} {
		if value != "" {
			hop[name] = value
		}
	}
	path, _ := headers["x-shovelled"].([]any)
	headers["x-shovelled"] = slices.Insert(path, 0, any(hop))
}

// addExchangeHop records an upstream exchange. It returns false if the message has made its last hop, or is returning.
func (link *spec) addExchangeHop(headers wire.Table, m *message, from origin) bool {
	path, _ := headers[receivedFrom].([]any)
	if len(path) >= link.upstream.MaxHops || hasVisited(path, link.cluster, link.id.VHost) {
		return false
	}

	headers[receivedFrom] = slices.Insert(path, 0, any(wire.Table{
		"uri": from.uri.Shown, "exchange": link.id.UpstreamName, "redelivered": m.redelivered,
		"cluster-name": from.cluster, "vhost": from.uri.VHost,
	}))
	return true
}

// addQueueVisit records an upstream queue. A message may move any number of times, so each queue is listed only once.
func (link *spec) addQueueVisit(headers wire.Table, m *message, from origin) {
	path, hasMoved := headers[receivedFrom].([]any)
	if !hasMoved {
		headers["x-original-exchange"], headers["x-original-routing-key"] = m.exchange, m.key
	}

	visits := int64(0)
	path = slices.DeleteFunc(path, func(entry any) bool {
		hop, _ := entry.(wire.Table)
		same := hop["uri"] == from.uri.Shown && hop["queue"] == link.id.UpstreamName
		if same {
			visits, _ = fieldtable.Integer(hop["visit-count"])
		}
		return same
	})
	headers[receivedFrom] = slices.Insert(path, 0, any(wire.Table{
		"uri": from.uri.Shown, "queue": link.id.UpstreamName, "redelivered": m.redelivered, "visit-count": visits + 1,
	}))
}

// hasVisited reports whether the path of a message or a binding includes a virtual host of a cluster.
func hasVisited(path []any, cluster, vhost string) bool {
	return slices.ContainsFunc(path, func(entry any) bool {
		hop, _ := entry.(wire.Table)
		return hop["cluster-name"] == cluster && hop["vhost"] == vhost
	})
}

func hasHeader(p *wire.Scanned, name string) (found bool) {
	if p[wire.Headers] != nil {
		fieldtable.Each(p[wire.Headers], func(key, _ []byte) bool {
			found = string(key) == name
			return !found
		})
	}
	return found
}
