package management

import (
	"context"
	"encoding/json"
	"net/http"
	"runtime"
	"slices"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	wire "github.com/balsa-broker/balsa/protocol/amqp"
)

var exchangeTypes = []object{
	{"name": "direct", "description": "messages whose routing key is that of the binding", "enabled": true},
	{"name": "fanout", "description": "all messages", "enabled": true},
	{"name": "headers", "description": "messages whose headers match the binding's arguments", "enabled": true},
	{"name": "topic", "description": "messages whose routing key matches the binding's pattern", "enabled": true},
}

func (a *handlers) overview(r *http.Request) (any, error) {
	img := a.Node.Image()
	reports, connections := a.reports(r.Context()), a.connections(r.Context())
	var all queueTotals
	var channels, exchanges int
	for t := range img.Queues() {
		if showsVHost(r.Context(), t.Queue.VHost) {
			all.add(reports.of(t))
		}
	}
	for _, c := range connections {
		channels += c.Channels
	}
	for _, vhost := range img.VHostNames() {
		if showsVHost(r.Context(), vhost) {
			exchanges += len(img.ExchangeNames(vhost))
		}
	}
	listeners := a.listeners()
	if homeOf(r.Context()).IsTeam() { // They include addresses that are not meant for the team.
		listeners = []object{}
	}
	return object{
		"management_version": wire.RabbitMQVersion, "rabbitmq_version": wire.RabbitMQVersion, "product_name": "Balsa", "product_version": a.Version,
		"disable_stats": false, "enable_queue_totals": false, "is_op_policy_updating_enabled": true,
		"cluster_name": img.ClusterName(), "node": nodeName(a.Node.Self()), "exchange_types": exchangeTypes, "rates_mode": "basic",
		"statistics_db_event_queue": 0, "message_stats": messageStats(all.total, all.perSecond),
		"churn_rates": object{}, "listeners": listeners, "contexts": []object{},
		"queue_totals": all.counts(),
		"object_totals": object{
			"queues": a.countQueues(r.Context()), "exchanges": exchanges, "connections": len(connections),
			"channels": channels, "consumers": all.consumers,
		},
	}, nil
}

// countQueues counts queues and streams.
func (a *handlers) countQueues(ctx context.Context) (n int) {
	for t := range a.Node.Image().Topics() {
		if !t.Internal && showsVHost(ctx, t.VHost()) {
			n++
		}
	}
	return n
}

// Listener is a port on which a broker serves a protocol.
type Listener struct {
	Protocol string // amqp, amqp/ssl, http or https (RabbitMQ's names), or kafka
	Host     string
	Port     int
}

// listenersOf lists the ports of a broker. Every Kafka listener also serves AMQP. Only the broker itself knows its
// AMQP-only and HTTP ports.
func (a *handlers) listenersOf(b *meta.Broker) (list []Listener) {
	for _, l := range b.Listeners {
		list = append(list, Listener{"amqp", l.Host, int(l.Port)}, Listener{"kafka", l.Host, int(l.Port)})
		if encrypted, _ := a.Node.Config().Protocol(l.Name); encrypted {
			list[len(list)-2].Protocol = "amqp/ssl"
		}
	}
	if b.ID == a.Node.Self() {
		list = append(list, a.Listeners()...)
	}
	return list
}

func (a *handlers) listeners() []object {
	list := []object{}
	for _, b := range a.brokers() {
		for _, l := range a.listenersOf(b) {
			list = append(list, object{"node": nodeName(b.ID), "protocol": l.Protocol, "ip_address": l.Host, "port": l.Port})
		}
	}
	return list
}

func (a *handlers) brokers() (list []*meta.Broker) {
	for _, b := range a.Node.Image().Brokers {
		list = append(list, b)
	}
	slices.SortFunc(list, func(a, b *meta.Broker) int { return int(a.ID - b.ID) })
	return list
}

func (a *handlers) isRunning(id int32) bool { return id == a.Node.Self() || a.Node.Alive(id) }

func (a *handlers) listNodes(*http.Request) (any, error) {
	list := []object{}
	for _, b := range a.brokers() {
		list = append(list, a.describeNode(b))
	}
	return list, nil
}

func (a *handlers) describeNode(b *meta.Broker) object {
	o := object{
		"name": nodeName(b.ID), "type": "disc", "running": a.isRunning(b.ID), "being_drained": b.Drained || b.Leaving,
		"disk_free_alarm": a.Node.DiskFull(b.ID), "mem_alarm": false, "partitions": []string{}, "rates_mode": "basic", "version": b.Version,
		"exchange_types": exchangeTypes,
	}
	if b.ID == a.Node.Self() {
		var m runtime.MemStats
		runtime.ReadMemStats(&m)
		o["mem_used"], o["processors"] = m.Sys-m.HeapReleased, runtime.GOMAXPROCS(0)
	}
	return o
}

// brokerOf returns the broker that the path names.
func (a *handlers) brokerOf(r *http.Request) (*meta.Broker, error) {
	for _, b := range a.brokers() {
		if nodeName(b.ID) == pathValue(r, "name") {
			return b, nil
		}
	}
	return nil, errNotFound
}

func (a *handlers) getNode(r *http.Request) (any, error) {
	b, err := a.brokerOf(r)
	if err != nil {
		return nil, err
	}
	return a.describeNode(b), nil
}

// getNodeMemory returns the memory use of a broker, or null if that broker does not respond.
func (a *handlers) getNodeMemory(r *http.Request) (any, error) {
	b, err := a.brokerOf(r)
	if err != nil {
		return nil, err
	}
	if b.ID == a.Node.Self() {
		var m runtime.MemStats
		runtime.ReadMemStats(&m)
		used := m.Sys - m.HeapReleased
		return object{"memory": object{
			"strategy": "allocated", "allocated_unused": used - m.HeapAlloc,
			"total": object{"erlang": m.HeapAlloc, "allocated": used, "rss": used},
		}}, nil
	}
	ctx, cancel := context.WithTimeout(r.Context(), peerTimeout)
	defer cancel()
	if a.isRunning(b.ID) {
		var body json.RawMessage
		if a.Peer(b.ID).Get(ctx, api.Path("nodes", nodeName(b.ID), "memory"), &body) == nil {
			return body, nil
		}
	}
	return object{"memory": nil}, nil
}
