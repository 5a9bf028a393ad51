package management

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/base64"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/balsa-broker/balsa/cluster/meta"
	wire "github.com/balsa-broker/balsa/protocol/amqp"
	"github.com/balsa-broker/balsa/protocol/fieldtable"
	"github.com/balsa-broker/balsa/service/auth"
	"github.com/balsa-broker/balsa/service/queue"
)

// binding is a binding as it appears in the API and in a definitions file. Unlike api.Binding, it has the virtual
// host, and decoding validates its arguments.
type binding struct {
	Source     string `json:"source"`
	VHost      string `json:"vhost,omitempty"`
	Target     string `json:"destination"`
	TargetType string `json:"destination_type"` // queue or exchange
	Key        string `json:"routing_key"`
	Arguments  fields `json:"arguments"`
	// Properties distinguishes bindings that have the same source and target. It consists of the routing key, followed
	// by a hash of the arguments if there are any.
	Properties string `json:"properties_key,omitempty"`
}

func propertiesKey(key string, arguments []byte) string {
	const emptyTableBytes = 4
	out := strings.ReplaceAll(url.QueryEscape(key), "~", "%7E")
	if len(arguments) > emptyTableBytes {
		sum := sha256.Sum256(arguments)
		return out + "~" + base64.RawURLEncoding.EncodeToString(sum[:6])
	}
	if out == "" {
		return "~"
	}
	return out
}

// bindingRow is a binding in a list. It refers to the metadata, because a copy of all bindings may not fit into memory.
type bindingRow struct {
	source *meta.QueueName
	target string
	*meta.Binding
}

func (b bindingRow) targetType() string {
	if b.Exchange != "" {
		return "exchange"
	}
	return "queue"
}

// bindings calls f for each binding of a virtual host, or of all if vhost is empty. This includes the implicit binding
// of each queue to the default exchange.
func (a *handlers) bindings(vhost string, f func(bindingRow)) {
	img := a.Node.Image()
	for t := range img.Queues() {
		if q := t.Queue; vhost == "" || q.VHost == vhost {
			f(bindingRow{&meta.QueueName{VHost: q.VHost}, q.Name, &meta.Binding{Key: q.Name}})
		}
	}
	for name, x := range img.Exchanges() {
		if vhost != "" && name.VHost != vhost {
			continue
		}
		for stored := range x.Bindings.All() {
			if stored.Exchange != "" {
				f(bindingRow{&name, stored.Exchange, stored})
			} else if t := img.TopicByID(stored.Topic); t != nil {
				f(bindingRow{&name, declared(t).Name, stored})
			}
		}
	}
}

// describeBinding describes a binding of an exchange. It returns nil if the destination is a topic that does not exist.
func describeBinding(img *meta.Image, source meta.QueueName, stored *meta.Binding) *binding {
	b := &binding{
		Source: source.Name, VHost: source.VHost, Target: stored.Exchange, TargetType: "exchange", Key: stored.Key,
		Arguments:  JSONTable(storedArguments(stored.Arguments)),
		Properties: propertiesKey(stored.Key, []byte(stored.Arguments)),
	}
	if stored.Exchange == "" {
		t := img.TopicByID(stored.Topic)
		if t == nil {
			return nil
		}
		b.Target, b.TargetType = declared(t).Name, "queue"
	}
	return b
}

// bindingColumns returns the columns for one list. They share a buffer, because the arguments may be most of the
// broker's memory, and each copy of them adds as much garbage.
func bindingColumns() []column[bindingRow] {
	var buffer []byte
	encoded := func(b bindingRow) []byte {
		buffer = append(buffer[:0], b.Arguments...)
		return buffer
	}
	arguments := func(b bindingRow) any {
		t, _, _ := wire.ReadTable(encoded(b)) // nil for a binding without arguments
		return JSONTable(t)
	}
	return []column[bindingRow]{
		{name: "arguments", value: arguments},
		{name: "destination", value: func(b bindingRow) any { return b.target }},
		{name: "destination_type", value: func(b bindingRow) any { return b.targetType() }},
		{name: "properties_key", value: func(b bindingRow) any { return propertiesKey(b.Key, encoded(b)) }},
		{name: "routing_key", value: func(b bindingRow) any { return b.Key }},
		{name: "source", value: func(b bindingRow) any { return b.source.Name }},
		{name: "vhost", value: func(b bindingRow) any { return b.source.VHost }},
	}
}

// compareBindingRows approximates the order of the properties keys, without computing them.
func compareBindingRows(a, b bindingRow) int {
	return cmp.Or(strings.Compare(a.source.VHost, b.source.VHost), strings.Compare(a.source.Name, b.source.Name),
		strings.Compare(a.targetType(), b.targetType()), strings.Compare(a.target, b.target),
		strings.Compare(cmp.Or(a.Key, "~"), cmp.Or(b.Key, "~")), strings.Compare(a.Arguments, b.Arguments))
}

func compareBindings(a, b *binding) int {
	if c := cmp.Or(strings.Compare(a.VHost, b.VHost), strings.Compare(a.Source, b.Source)); c != 0 {
		return c
	}
	return cmp.Or(strings.Compare(a.TargetType, b.TargetType), strings.Compare(a.Target, b.Target),
		strings.Compare(a.Properties, b.Properties))
}

// filterBindings lists the bindings of a virtual host that the client may see, and for which keep returns true.
func (a *handlers) filterBindings(r *http.Request, vhost string, keep func(bindingRow) bool) *largeList[bindingRow] {
	list := &largeList[bindingRow]{columns: bindingColumns()}
	sees, img := a.visibility(r), a.Node.Image()
	a.bindings(vhost, func(b bindingRow) {
		if !showsTarget(r.Context(), img, b.Binding) {
			return
		}
		onTarget := auth.OnQueue
		if b.Exchange != "" {
			onTarget = auth.OnExchange
		}
		if in := b.source.VHost; keep(b) && sees(auth.OnExchange, in, b.source.Name) && sees(onTarget, in, b.target) {
			list.rows = append(list.rows, b)
		}
	})
	slices.SortFunc(list.rows, compareBindingRows)
	return list
}

// listBindings lists bindings. The parameter destination_type, which is Balsa's addition, selects those to queues or
// those to exchanges.
func (a *handlers) listBindings(r *http.Request, vhost string) (any, error) {
	kind := r.URL.Query().Get("destination_type")
	return a.filterBindings(r, vhost, func(b bindingRow) bool { return kind == "" || b.targetType() == kind }), nil
}

// countBindings returns the number of bindings of an exchange whose destinations the client may see.
func (a *handlers) countBindings(r *http.Request, img *meta.Image, vhost string, x *meta.Exchange) (n int) {
	sees := a.visibility(r)
	for b := range x.Bindings.All() {
		if !showsTarget(r.Context(), img, b) {
			continue
		}
		if b.Exchange != "" {
			if sees(auth.OnExchange, vhost, b.Exchange) {
				n++
			}
		} else if t := img.TopicByID(b.Topic); t != nil && sees(auth.OnQueue, vhost, declared(t).Name) {
			n++
		}
	}
	return n
}

func (a *handlers) bindingsOfQueue(r *http.Request) (any, error) {
	if _, err := a.queueOf(r); err != nil {
		return nil, err
	}
	name := pathValue(r, "name")
	return a.filterBindings(r, pathValue(r, "vhost"),
		func(b bindingRow) bool { return b.Exchange == "" && b.target == name }), nil
}

func (a *handlers) bindingsFromExchange(r *http.Request) (any, error) {
	vhost, name, _, err := a.exchangeOf(r)
	if err != nil {
		return nil, err
	}
	return a.filterBindings(r, vhost, func(b bindingRow) bool { return b.source.Name == name }), nil
}

func (a *handlers) bindingsToExchange(r *http.Request) (any, error) {
	vhost, name, _, err := a.exchangeOf(r)
	if err != nil {
		return nil, err
	}
	return a.filterBindings(r, vhost,
		func(b bindingRow) bool { return b.Exchange != "" && b.target == name }), nil
}

// bindingEnds reads the source and the destination from the path. The kind of the destination is q or e.
func (a *handlers) bindingEnds(r *http.Request) (*binding, error) {
	b := &binding{VHost: pathValue(r, "vhost"), Source: exchangeName(r, "source"), Target: pathValue(r, "target"), TargetType: "queue"}
	img := a.Node.Image()
	target := img.Queue(b.VHost, b.Target) != nil
	switch pathValue(r, "kind") {
	case "q":
	case "e":
		b.TargetType = "exchange"
		target = img.Exchange(b.VHost, b.Target) != nil
	default:
		return nil, errNotFound
	}
	if !target || img.Exchange(b.VHost, b.Source) == nil {
		return nil, errNotFound
	}
	return b, nil
}

func (b *binding) sameEnds(o bindingRow) bool {
	return b.Source == o.source.Name && b.Target == o.target && b.TargetType == o.targetType()
}

func (a *handlers) bindingsBetween(r *http.Request) (any, error) {
	ends, err := a.bindingEnds(r)
	if err != nil {
		return nil, err
	}
	return a.filterBindings(r, ends.VHost, ends.sameEnds), nil
}

// findBinding returns the binding that the path identifies by its properties key.
func (a *handlers) findBinding(r *http.Request) (*bindingRow, error) {
	ends, err := a.bindingEnds(r)
	if err != nil {
		return nil, err
	}
	var found *bindingRow
	props := pathValue(r, "props")
	a.bindings(ends.VHost, func(b bindingRow) {
		// The path was unescaped once. Some clients escape the properties key again and others do not, so accept both
		// forms.
		unescaped := b.source.Name != "" && b.Arguments == "" && b.Key == props
		if ends.sameEnds(b) && (unescaped || propertiesKey(b.Key, []byte(b.Arguments)) == props) {
			found = new(b)
		}
	})
	if found == nil {
		return nil, errNotFound
	}
	return found, nil
}

func (a *handlers) getBinding(r *http.Request) (any, error) {
	b, err := a.findBinding(r)
	if err != nil {
		return nil, err
	}
	return (&largeList[bindingRow]{columns: bindingColumns()}).object(*b), nil
}

func (a *handlers) bind(r *http.Request) (any, error) {
	b, err := a.bindingEnds(r)
	if err != nil {
		return nil, err
	}
	var body struct {
		Key       string `json:"routing_key"`
		Arguments fields `json:"arguments"`
	}
	if err := decodeBody(r, &body); err != nil {
		return nil, err
	}
	b.Key, b.Arguments = body.Key, body.Arguments
	if err := a.addBinding(r.Context(), b); err != nil {
		return nil, err
	}
	// The Location header is relative to the request's path. Tools read the binding's ID from that header.
	key := propertiesKey(b.Key, fieldtable.Append(nil, table(b.Arguments)))
	return createdAt(url.PathEscape(b.Target) + "/" + url.QueryEscape(key)), nil
}

func (a *handlers) addBinding(ctx context.Context, b *binding) error {
	auditSettings(ctx, object{"routing_key": b.Key})
	if err := wire.CheckShort("the routing key", b.Key); err != nil {
		return err
	}
	return sessionOf(ctx).Bind(ctx, queue.Binding{
		VHost: b.VHost, Source: b.Source, Target: b.Target, ToExchange: b.TargetType == "exchange", Key: b.Key, Arguments: table(b.Arguments),
	})
}

func (a *handlers) unbind(r *http.Request) (any, error) {
	b, err := a.findBinding(r)
	if err != nil {
		return nil, err
	}
	if b.source.Name == "" {
		return nil, badRequest("queues cannot be unbound from the default exchange")
	}
	return noBody, sessionOf(r.Context()).Unbind(r.Context(), queue.Binding{
		VHost: b.source.VHost, Source: b.source.Name, Target: b.target, ToExchange: b.Exchange != "", Key: b.Key,
		Arguments: storedArguments(b.Arguments),
	})
}
