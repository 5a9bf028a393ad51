package management

import (
	"cmp"
	"context"
	"net/http"
	"slices"
	"strconv"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/service/queue"
)

// vhostOf returns the virtual host in the path, or "" if the path has none. It fails if the virtual host does not
// exist.
func (a *handlers) vhostOf(r *http.Request) (string, error) {
	name := pathValue(r, "vhost")
	if name != "" && !a.Node.Image().HasVHost(name) {
		return "", errNotFound
	}
	return name, nil
}

// inVHost wraps a handler that needs the result of vhostOf.
func (a *handlers) inVHost(f func(r *http.Request, vhost string) (any, error)) func(*http.Request) (any, error) {
	return func(r *http.Request) (any, error) {
		vhost, err := a.vhostOf(r)
		if err != nil {
			return nil, err
		}
		return f(r, vhost)
	}
}

// queueOf returns the topic of the queue or stream in the path. The topic shop.orders counts as the stream orders only
// if the virtual host shop exists.
func (a *handlers) queueOf(r *http.Request) (*meta.Topic, error) {
	if _, err := a.vhostOf(r); err != nil {
		return nil, err
	}
	if t := a.Node.Image().Queue(pathValue(r, "vhost"), pathValue(r, "name")); t != nil {
		return t, nil
	}
	return nil, errNotFound
}

// declared returns the AMQP declaration of a topic. A topic without one appears as a stream of the same name.
func declared(t *meta.Topic) *meta.Queue {
	if t.Queue != nil {
		return t.Queue
	}
	vhost, name := meta.SplitQualified(t.Name)
	return &meta.Queue{Name: name, VHost: vhost, Durable: true, Stream: true}
}

// sortBy sorts objects by the given fields.
func sortBy(list []object, fields ...string) {
	slices.SortFunc(list, func(a, b object) int {
		for _, f := range fields {
			if c := compare(a[f], b[f]); c != 0 {
				return c
			}
		}
		return 0
	})
}

func (a *handlers) getQueue(r *http.Request) (any, error) {
	t, err := a.queueOf(r)
	if err != nil {
		return nil, err
	}
	dropped := make(chan map[string]int64, 1) // asked concurrently, so that a silent broker delays the answer only once
	go func() { dropped <- a.dropsOf(r.Context(), t) }()

	l := a.newQueueList(r)
	l.rows = []queueRow{{t, declared(t)}}
	o := l.object(l.rows[0])
	o["declared"] = t.Queue != nil
	o["topic_id"] = t.ID.String()
	ofOtherQueue := func(k object) bool { return field(k, "queue.name") != o["name"] }
	o["consumer_details"] = slices.DeleteFunc(a.consumers(r, pathValue(r, "vhost")), ofOtherQueue)
	if counts := <-dropped; len(counts) > 0 {
		o["messages_dropped"] = counts
	}
	return o, nil
}

// arguments returns an empty object for nil, because clients do not expect null.
func arguments(m map[string]any) object {
	if m == nil {
		return object{}
	}
	return m
}

// nodeName names a broker as RabbitMQ names its nodes.
func nodeName(id int32) string { return "balsa@" + strconv.Itoa(int(id)) }

// declaration is the body of a PUT for a queue or an exchange, and an entry of a definitions file.
type declaration struct {
	Name       string `json:"name"`
	VHost      string `json:"vhost"`
	Type       string `json:"type"`
	Durable    *flag  `json:"durable"`
	AutoDelete flag   `json:"auto_delete"`
	Internal   flag   `json:"internal"`
	Arguments  fields `json:"arguments"`
}

// isDurable returns the durable flag, which defaults to true.
func (d *declaration) isDurable() bool { return d.Durable == nil || bool(*d.Durable) }

func (a *handlers) putQueue(r *http.Request) (any, error) {
	d := declaration{}
	if err := decodeBody(r, &d); err != nil {
		return nil, err
	}
	if _, err := a.vhostOf(r); err != nil {
		return nil, err
	}
	before, err := a.queueOf(r)
	existed := err == nil
	d.VHost, d.Name = pathValue(r, "vhost"), pathValue(r, "name")
	if err := a.declareQueue(r.Context(), &d); err != nil {
		return nil, err
	}

	// The queue may have taken the place of an unused topic.
	return putStatus(!existed || a.Node.Image().TopicByID(before.ID) == nil), nil
}

func (a *handlers) declareQueue(ctx context.Context, d *declaration) error {
	d.Arguments.normalizeNumbers()
	auditSettings(ctx, d.Arguments)
	_, err := sessionOf(ctx).DeclareQueue(ctx, queue.Declare{
		VHost: d.VHost, Name: d.Name, Durable: d.isDurable(), AutoDelete: bool(d.AutoDelete), Arguments: table(d.Arguments),
	})
	return err
}

// condition reads a condition of a deletion. An unknown value is refused, because ignoring it could delete messages.
func condition(r *http.Request, name string) (bool, error) {
	set, err := strconv.ParseBool(cmp.Or(r.URL.Query().Get(name), "false"))
	if err != nil {
		return false, badRequest(name + " must be true or false")
	}
	return set, nil
}

func (a *handlers) deleteQueue(r *http.Request) (any, error) {
	t, err := a.queueOf(r)
	if err != nil {
		return nil, err
	}
	ifUnused, badUnused := condition(r, "if-unused")
	ifEmpty, badEmpty := condition(r, "if-empty")
	if err := cmp.Or(badUnused, badEmpty); err != nil {
		return nil, err
	}

	vhost, name := pathValue(r, "vhost"), pathValue(r, "name")
	messages, err := sessionOf(r.Context()).DeleteQueue(r.Context(), vhost, name, ifUnused, ifEmpty)
	if !t.HasLedger() { // deleting a stream does not count its records
		return noBody, err
	}
	return removed(r, messages), err
}

// cancelDelayed removes the delayed message at the given offset, or all delayed messages with the given message ID.
// RabbitMQ has no such request.
func (a *handlers) cancelDelayed(r *http.Request) (any, error) {
	query := r.URL.Query()
	id, offset, partition := query.Get("message-id"), int64(-1), int64(0)
	var err, wrong error
	if query.Has("offset") {
		offset, err = strconv.ParseInt(query.Get("offset"), 10, 63)
	}
	if query.Has("partition") {
		partition, wrong = strconv.ParseInt(query.Get("partition"), 10, 32)
	}
	if err != nil || wrong != nil || query.Has("offset") == (id != "") || query.Has("offset") && offset < 0 {
		return nil, badRequest("name a message by offset, with partition if the queue has several, or by message-id")
	}
	if _, err := a.vhostOf(r); err != nil {
		return nil, err
	}
	ctx, vhost, name := r.Context(), pathValue(r, "vhost"), pathValue(r, "name")
	removed, err := sessionOf(ctx).CancelDelayed(ctx, vhost, name, int32(partition), offset, id)
	return object{"cancelled": removed}, err
}

func (a *handlers) purgeQueue(r *http.Request) (any, error) {
	messages, err := sessionOf(r.Context()).PurgeQueue(r.Context(), pathValue(r, "vhost"), pathValue(r, "name"))
	return removed(r, messages), err
}

// pauseQueue suspends the deliveries of a queue for PUT, and resumes them for DELETE.
func (a *handlers) pauseQueue(r *http.Request) (any, error) {
	vhost, name := pathValue(r, "vhost"), pathValue(r, "name")
	return noBody, sessionOf(r.Context()).PauseQueue(r.Context(), vhost, name, r.Method == http.MethodPut)
}

// removed returns the response to a purge or deletion of a queue. RabbitMQ's response has no body. With Balsa's
// parameter count=true, the response has the number of removed messages.
func removed(r *http.Request, messages int64) any {
	if r.URL.Query().Get("count") == "true" {
		return object{"messages": messages}
	}
	return noBody
}
