package console

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/humanize"
	wire "github.com/balsa-broker/balsa/protocol/amqp"
	"github.com/balsa-broker/balsa/server/admin/management"
	"github.com/balsa-broker/balsa/service/auth"
)

// The types in this file are decoded from the management API, and keep its JSON names.

// Queues is one page of the queues of a virtual host, with the exchanges and bindings that route to them.
type Queues struct {
	Partial
	Paging
	VHost     string        `json:"vhost"`
	VHosts    []string      `json:"vhosts"`
	Queues    []QueueRow    `json:"queues"`
	Exchanges []Exchange    `json:"exchanges"` // at most rowsPerPage; those with bindings first
	Bindings  []api.Binding `json:"bindings"`  // bindings to these queues or to exchanges; at most maxBindings
}

// QueueRow summarizes a queue. The counts are nil for a stream.
type QueueRow struct {
	Name       string         `json:"name"`
	Type       string         `json:"type"`
	State      string         `json:"state"`
	Topic      string         `json:"topic"`
	Leader     string         `json:"leader"`
	Total      *int64         `json:"messages,omitempty"` // not set in a list
	Ready      *int64         `json:"messages_ready"`
	Held       *int64         `json:"messages_unacknowledged"`
	Delayed    *int64         `json:"messages_delayed"`
	Consumers  *int64         `json:"consumers"`
	Oldest     *int64         `json:"head_message_timestamp"` // Unix seconds
	Arguments  map[string]any `json:"arguments"`
	Policy     map[string]any `json:"effective_policy_definition"`
	PolicyName *string        `json:"policy"` // nil if no policy matches the queue
	Durable    bool           `json:"durable"`
	Exclusive  bool           `json:"exclusive"`
	AutoDelete bool           `json:"auto_delete"`
	Paused     bool           `json:"paused,omitempty"`
	Mirror     string         `json:"mirror,omitempty"`   // the mirror that keeps the queue read-only
	Declared   *bool          `json:"declared,omitempty"` // false for a plain topic; nil in a list
	Stats      struct {
		Published    perSecond `json:"publish_details"`
		Delivered    perSecond `json:"deliver_get_details"`
		Acknowledged perSecond `json:"ack_details"`
		// Redelivered is nil if an older broker responds. In a Queue, it is also nil if such a broker leads it.
		Redelivered *perSecond `json:"redeliver_details,omitempty"`
	} `json:"message_stats"`
}

type perSecond struct {
	Rate float64 `json:"rate"`
}

// Age returns how long the oldest message has waited.
func (q QueueRow) Age() string {
	if q.Oldest == nil {
		return "–"
	}
	return durationText(time.Since(time.Unix(*q.Oldest, 0)))
}

// Count formats one of the queue's counts. The counts of a queue that lacks a leader are incomplete.
func (q QueueRow) Count(n *int64) string {
	switch {
	case n == nil:
		return "–"
	case q.State != "running":
		return "unknown"
	}
	return countText(float64(*n))
}

// length returns the number of messages in a queue.
func (q QueueRow) length() int64 { return orZero(q.Ready) + orZero(q.Delayed) + orZero(q.Held) }

// PolicyText returns the name of the queue's policy, or "".
func (q QueueRow) PolicyText() string { return orZero(q.PolicyName) }

// deadLetters returns the dead-letter exchange and routing key of the queue. ok is false if it has no such exchange.
func (q QueueRow) deadLetters() (exchange, key string, ok bool) {
	setting := func(name string) (string, bool) {
		if value, ok := q.Arguments["x-"+name].(string); ok {
			return value, true
		}
		value, ok := q.Policy[name].(string)
		return value, ok
	}
	exchange, ok = setting("dead-letter-exchange")
	key, _ = setting("dead-letter-routing-key")
	return exchange, key, ok
}

var queueSorting = sorting[*QueueRow]{
	ascending("name", func(q *QueueRow) string { return q.Name }),
	descending("ready", func(q *QueueRow) int64 { return orZero(q.Ready) }),
	descending("unacknowledged", func(q *QueueRow) int64 { return orZero(q.Held) }),
	descending("delayed", func(q *QueueRow) int64 { return orZero(q.Delayed) }),
	descending("consumers", func(q *QueueRow) int64 { return orZero(q.Consumers) }),
	descending("published", func(q *QueueRow) float64 { return q.Stats.Published.Rate }),
	descending("delivered", func(q *QueueRow) float64 { return q.Stats.Delivered.Rate }),
	descending("oldest", func(q *QueueRow) int64 { return -cmp.Or(orZero(q.Oldest), math.MaxInt64) }),
}

const maxBindings = 500

func vhostOf(values url.Values) string { return cmp.Or(values.Get("vhost"), "/") }

// missingIn replaces the management API's "Not Found" by an error that names the missing object.
func missingIn(err error, vhost, what, name string) error {
	if e, ok := errors.AsType[*api.Error](err); ok && e.Reason == "Not Found" {
		return operations.Missing("there is no %s %s in the virtual host %s", what, humanize.Name(name), humanize.Name(vhost))
	}
	return err
}

// missingVHost replaces the management API's "Not Found" where only the virtual host can be missing.
func missingVHost(err error, vhost string) error {
	if e, ok := errors.AsType[*api.Error](err); ok && e.Reason == "Not Found" {
		return operations.Missing("there is no virtual host %s", humanize.Name(vhost))
	}
	return err
}

// sortColumns maps each column of queueSorting to the field of the management API that it compares.
var sortColumns = map[string]string{
	"ready": "messages_ready", "unacknowledged": "messages_unacknowledged", "delayed": "messages_delayed",
	"consumers": "consumers", "published": "message_stats.publish_details.rate",
	"delivered": "message_stats.deliver_get_details.rate", "oldest": "head_message_timestamp",
}

// queueColumns lists the fields of a QueueRow.
const queueColumns = "name,type,state,topic,leader,messages_ready,messages_unacknowledged,messages_delayed,consumers," +
	"head_message_timestamp,arguments,effective_policy_definition,policy,durable,exclusive,auto_delete," +
	"message_stats,paused,mirror"

// readQueues first reads only the fields that determine the order of the queues, and then all fields of one page.
func readQueues(v *visit) (*Queues, error) {
	out := &Queues{}
	out.VHost, out.VHosts = v.chooseVHost(&out.Partial)
	// AMQP sees every topic as a stream. List only the streams that are declared or have a binding.
	query := url.Values{
		"columns":      {strings.TrimSuffix("name,topic,"+sortColumns[v.query.Get("sort")], ",")},
		"plain_topics": {"false"}, "search": {strings.TrimSpace(v.query.Get("q"))},
	}
	var all []*QueueRow
	if err := v.listIn(out.VHost, "queues", query, &all); err != nil {
		return nil, err
	}
	queueSorting.apply(v, all)
	page, paging, err := pageOf(v, all, rowsPerPage)
	if err != nil {
		return nil, err
	}
	out.Paging = paging
	var bindings []api.Binding
	out.note(v.listIn(out.VHost, "bindings", url.Values{"destination_type": {"exchange"}}, &bindings))
	toQueues, err := v.completeQueues(out, page)
	if err != nil {
		return nil, err
	}
	bindings = append(bindings, toQueues...)
	slices.SortStableFunc(bindings, func(a, b api.Binding) int { return strings.Compare(a.Source, b.Source) })
	out.Bindings = append([]api.Binding{}, bindings[:min(len(bindings), maxBindings)]...)

	exchanges, err := v.exchanges(out.VHost)
	out.note(err)
	slices.SortStableFunc(exchanges, func(a, b Exchange) int { return min(b.Bindings, 1) - min(a.Bindings, 1) })
	out.Exchanges = append([]Exchange{}, exchanges[:min(len(exchanges), rowsPerPage)]...)
	return out, nil
}

// completeQueues sets out.Queues to the queues of a page with all their fields. It returns their bindings, sorted by
// queue.
func (v *visit) completeQueues(out *Queues, page []*QueueRow) (bindings []api.Binding, err error) {
	type boundQueue struct {
		QueueRow
		Bindings []api.Binding `json:"bindings"`
	}
	topics := make([]string, len(page))
	for i, q := range page {
		topics[i] = q.Topic
	}
	listed, err := operations.ListQueues[boundQueue](v.ctx, v.adm, queueColumns+",bindings", topics)
	out.Queues = []QueueRow{}
	for _, topic := range topics {
		// The queue may have been deleted since the first request.
		if i := slices.IndexFunc(listed, func(q boundQueue) bool { return q.Topic == topic }); i >= 0 {
			out.Queues, bindings = append(out.Queues, listed[i].QueueRow), append(bindings, listed[i].Bindings...)
		}
	}
	slices.SortStableFunc(bindings, func(a, b api.Binding) int { return strings.Compare(a.Target, b.Target) })
	return bindings, err
}

// Queue is a queue with its consumers and bindings.
type Queue struct {
	Partial
	QueueRow
	VHost    string           `json:"vhost"`
	Clients  []api.Consumer   `json:"consumer_details"` // at most maxMembers
	Bindings []api.Binding    `json:"bindings"`
	Curves   api.QueueHistory `json:"curves"` // the last hour; empty for a stream
	// OperatorPolicy names the operator policy that applies to the queue. Its limits are included in the field Policy.
	OperatorPolicy string `json:"operator_policy,omitempty"`
	// NoEffect names the arguments and the keys of the policy that Balsa stores but does not act on.
	NoEffect []string `json:"no_effect,omitempty"`
	// Dropped counts the messages that were dropped since the brokers started, by reason.
	Dropped map[string]int64 `json:"messages_dropped,omitempty"`
	// DeadLetterWarning says what happens to dead letters if they can reach no queue.
	DeadLetterWarning string `json:"dead_letter_warning,omitempty"`
	// Redrives are those that this broker's console runs for the queue, newest first.
	Redrives []Redrive `json:"redrives,omitempty"`
	// HeldBack says which brokers are holding back the queue or its clients, and why.
	HeldBack []operations.Finding `json:"held_back,omitempty"`
	// Endpoints has the state of the queue's ZeroMQ endpoints on each broker; at most rowsPerPage.
	Endpoints []api.Endpoint `json:"zeromq_endpoints,omitempty"`
}

// Unlisted returns how many consumers Clients lacks, such as ZeroMQ sockets.
func (q *Queue) Unlisted() int { return max(int(orZero(q.Consumers))-len(q.Clients), 0) }

// ConnectionLink returns the URL of the page of a consumer's connection.
func (*Queue) ConnectionLink(k api.Consumer) string {
	broker := strings.TrimPrefix(k.Channel.Node, "balsa@")
	return link("connection", "connection", k.Channel.Connection, "broker", broker)
}

func readQueue(v *visit) (*Queue, error) {
	out, name := &Queue{VHost: vhostOf(v.query)}, v.query.Get("queue")
	if err := v.adm.API().Get(v.ctx, api.Path("queues", out.VHost, name), out); err != nil {
		return nil, missingIn(err, out.VHost, "queue", name)
	}
	bindings, err := v.adm.API().QueueBindings(v.ctx, out.VHost, name)
	out.note(err)
	out.Bindings = slices.DeleteFunc(bindings, func(b api.Binding) bool { return b.Source == "" })
	out.Clients, out.Bindings = out.Clients[:min(len(out.Clients), maxMembers)], out.Bindings[:min(len(out.Bindings), maxBindings)]

	// The name of a connection, and the link to its page, need the permission for that page.
	if !v.permits(v.onHome(kmsg.ACLOperationDescribe)) {
		for i := range out.Clients {
			out.Clients[i].Channel.Name = ""
			out.Clients[i].Channel.Node = ""
		}
	}

	img := v.c.o.Node().Image()
	if t := img.Queue(out.VHost, name); t != nil {
		out.NoEffect = img.NoEffect(t)
		out.note(v.addEndpoints(out, t))
	}
	if out.Ready != nil {
		out.note(v.addQueueHistory(out))
	}
	out.note(v.addHoldups(out))
	out.DeadLetterWarning = v.deadLetterWarning(out.VHost, out.QueueRow)
	out.Redrives = v.c.redrives.of(out.VHost, name, v.id.Principal)
	return out, nil
}

// addEndpoints asks all brokers, but only if the queue has ZeroMQ endpoints.
func (v *visit) addEndpoints(q *Queue, t *meta.Topic) error {
	if t.Configs[config.ZeroMQEndpoints] == "" {
		return nil
	}
	if !v.permits(auth.OnCluster(kmsg.ACLOperationDescribe)) {
		return errors.New("ZeroMQ endpoints are left out, because they need Describe on the cluster")
	}
	all, err := operations.ListEndpoints(v.ctx, v.adm)
	all = slices.DeleteFunc(all, func(e api.Endpoint) bool { return e.Topic != t.Name })

	// A broker that is down reports nothing, so its rows come from the topic's setting.
	node := v.c.o.Node()
	live := node.LiveBrokers()
	for id := range node.Image().Brokers {
		hasReported := slices.ContainsFunc(all, func(e api.Endpoint) bool { return e.Broker == id })
		if !hasReported && !slices.Contains(live, id) {
			all = append(all, downEndpoints(t, id)...)
		}
	}
	slices.SortFunc(all, func(a, b api.Endpoint) int {
		return cmp.Or(cmp.Compare(a.Endpoint, b.Endpoint), cmp.Compare(a.Broker, b.Broker))
	})
	q.Endpoints = firstPage(all)
	return err
}

// downEndpoints returns the ZeroMQ endpoints of a topic on a broker that is down.
func downEndpoints(t *meta.Topic, broker int32) (all []api.Endpoint) {
	for _, text := range config.SplitList(t.Configs[config.ZeroMQEndpoints]) {
		if e, err := config.ParseEndpoint(text); err == nil {
			all = append(all, api.Endpoint{
				Endpoint: e.Name(), Topic: t.Name, Confirm: e.Confirm, User: e.User, Broker: broker, State: "down",
			})
		}
	}
	return all
}

// queue reads the state of a queue or a stream.
func (v *visit) queue(vhost, name string) (q QueueRow, err error) {
	err = v.adm.API().Get(v.ctx, api.Path("queues", vhost, name), &q)
	return q, missingIn(err, vhost, "queue", name)
}

// addQueueHistory fetches the history of a queue from the leaders of its partitions. The visitor has already been
// allowed to see the queue. The request uses the broker's own identity, because a user of a queue may have no
// permission on the cluster.
func (v *visit) addQueueHistory(q *Queue) error {
	adm, err := v.client(v.ctx, auth.Identity{Operator: true})
	if err != nil {
		return err
	}
	defer adm.Close()
	topic := v.space().Topic(q.Topic) // The broker's identity needs the stored name.
	m, err := adm.Metadata(v.ctx, topic)
	if err != nil {
		return fmt.Errorf("the charts are missing: %w", err)
	}
	var leaders []int32
	for _, p := range m.Topics[topic].Partitions {
		if p.Leader >= 0 && !slices.Contains(leaders, p.Leader) {
			leaders = append(leaders, p.Leader)
		}
	}
	hasOlderLeader := false
	for _, p := range operations.Pulses(v.ctx, adm, leaders, url.Values{"queue": {topic}}.Encode()) {
		sum, c := q.Curves, orZero(p.Queue)
		q.Curves = api.QueueHistory{
			Ready: addSeries(sum.Ready, c.Ready), Unacknowledged: addSeries(sum.Unacknowledged, c.Unacknowledged),
			Published: addSeries(sum.Published, c.Published), Delivered: addSeries(sum.Delivered, c.Delivered),
			Acknowledged: addSeries(sum.Acknowledged, c.Acknowledged),
			Redelivered:  addSeries(sum.Redelivered, c.Redelivered),
		}
		hasOlderLeader = hasOlderLeader || len(c.Redelivered) < len(c.Delivered)
	}

	// A sum that lacks the part of one leader would look complete.
	if hasOlderLeader {
		q.Curves.Acknowledged, q.Curves.Redelivered = nil, nil
		q.Stats.Redelivered = nil
	}
	return nil
}

// addHoldups asks all brokers, because those of the publishers hold a queue back too. Like addQueueHistory, it uses the
// broker's own identity.
func (v *visit) addHoldups(q *Queue) error {
	if q.Topic == "" {
		return nil
	}
	adm, err := v.client(v.ctx, auth.Identity{Operator: true})
	if err != nil {
		return err
	}
	defer adm.Close()
	holdups := operations.ReadHoldups(v.ctx, adm, v.c.o.Node().LiveBrokers(), v.space().Topic(q.Topic))

	// The addresses of clients need the same permission as the list of connections.
	if len(holdups) > 0 && v.mayDescribe() != nil {
		for i := range holdups {
			holdups[i].Clients = nil
		}
	}
	if v.id.IsMember() {
		for i := range holdups {
			holdups[i].Detail = "" // It describes the memory of the whole broker.
			for j, held := range holdups[i].Queues {
				holdups[i].Queues[j].Name = v.space().Text(held.Name)
			}
		}
	}
	q.HeldBack = operations.HoldupFindings(holdups, v.complete)
	return nil
}

// Peek has the messages that a queue delivers next.
type Peek struct {
	Queue    string         `json:"queue"`
	VHost    string         `json:"vhost"`
	Messages []QueueMessage `json:"messages"`
}

// QueueMessage is a message in a queue.
type QueueMessage struct {
	Offset     int64    `json:"offset"`
	Exchange   string   `json:"exchange"`
	RoutingKey string   `json:"routing_key"`
	Properties []Header `json:"properties,omitempty"`
	Headers    []Header `json:"headers,omitempty"` // values other than strings are shown as JSON
	Body       Content  `json:"body"`
}

// peeked is a message as the management API's peek returns it.
type peeked struct {
	api.Peeked
	properties wire.Properties // decoded from Properties
}

// peek returns up to count messages that a queue delivers next.
func (v *visit) peek(vhost, name string, count int64) (found []peeked, err error) {
	messages, err := v.adm.API().Peek(v.ctx, vhost, name, int(count))
	if err != nil {
		return nil, missingIn(err, vhost, "queue", name)
	}
	for i, m := range messages {
		found = append(found, peeked{Peeked: m})
		if found[i].properties, err = wire.ReadProperties(m.Properties); err != nil {
			return nil, fmt.Errorf("the message at offset %d: %w", m.Offset, err)
		}
	}
	return found, nil
}

func readPeek(v *visit) (*Peek, error) {
	out := &Peek{Queue: v.query.Get("queue"), VHost: vhostOf(v.query), Messages: []QueueMessage{}}
	count, err := number(v.query, "count", 10, 1, 100)
	if err != nil {
		return nil, err
	}
	found, err := v.peek(out.VHost, out.Queue, count)
	if err != nil {
		return nil, err
	}
	d := v.queueDecoder(out.VHost, out.Queue)
	for i, m := range found {
		limit := shownBytes / len(found)
		out.Messages = append(out.Messages, QueueMessage{
			Offset: m.Offset, Exchange: m.Exchange, RoutingKey: m.RoutingKey, Body: contentOf(append([]byte{}, m.Body...), limit),
			Properties: headersOf(propertiesOf(&m.properties), limit), Headers: headersOf(management.JSONTable(m.properties.Headers), limit),
		})
		d.show(&out.Messages[i].Body, m.payload(), limit)
	}
	return out, nil
}

// propertiesOf returns the properties that are set, by their names in AMQP.
func propertiesOf(p *wire.Properties) map[string]any {
	all := map[string]any{
		"content-type": p.ContentType, "content-encoding": p.ContentEncoding, "priority": p.Priority, "correlation-id": p.CorrelationID, "reply-to": p.ReplyTo,
		"expiration": p.Expiration, "message-id": p.MessageID, "type": p.Type, "user-id": p.UserID, "app-id": p.AppID,
	}
	if !p.Timestamp.IsZero() {
		all["timestamp"] = p.Timestamp.UTC().Format(time.DateTime)
	}
	maps.DeleteFunc(all, func(_ string, value any) bool { return value == "" || value == uint8(0) })
	return all
}

func headersOf(table map[string]any, limit int) (all []Header) {
	names := slices.Sorted(maps.Keys(table))
	for _, name := range names[:min(len(names), shownHeaders)] {
		text, isText := table[name].(string)
		if !isText {
			text = jsonText(table[name])
		}
		all = append(all, Header{contentOf([]byte(name), listedBytes), contentOf([]byte(text), limit)})
	}
	return all
}

// jsonText returns a value as one line of JSON.
func jsonText(value any) string {
	var b strings.Builder
	e := json.NewEncoder(&b)
	e.SetEscapeHTML(false) // the templates escape the result
	if e.Encode(value) != nil {
		return fmt.Sprint(value) // NaN or infinity
	}
	return strings.TrimSpace(b.String())
}
