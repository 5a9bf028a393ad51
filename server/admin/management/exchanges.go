package management

import (
	"context"
	"net/http"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/service/auth"
	"github.com/balsa-broker/balsa/service/queue"
)

// defaultExchange stands for the default exchange in URL paths. The real name of that exchange is empty.
const defaultExchange = "amq.default"

// exchangeName returns the name of the exchange in the URL path. The argument at is the path parameter that holds it.
func exchangeName(r *http.Request, at string) string {
	if name := pathValue(r, at); name != defaultExchange {
		return name
	}
	return ""
}

func (a *handlers) exchangeOf(r *http.Request) (vhost, name string, x *meta.Exchange, err error) {
	vhost, name = pathValue(r, "vhost"), exchangeName(r, "name")
	if x = a.Node.Image().Exchange(vhost, name); x == nil {
		err = errNotFound
	}
	return vhost, name, x, err
}

// listExchanges lists exchanges. With count_bindings=true, which is Balsa's addition, each has the field bindings.
func (a *handlers) listExchanges(r *http.Request, vhost string) (any, error) {
	img, count := a.Node.Image(), r.URL.Query().Get("count_bindings") == "true"
	id := auth.IdentityOfRequest(r)
	seesAll := a.Guard.Permits(id, auth.OnCluster(describe))
	list := []object{}
	for _, v := range img.VHostNames() {
		// The default exchange needs no permission, so it would reveal the name of every virtual host.
		if (vhost != "" && v != vhost) || (!seesAll && !a.Guard.MayEnter(id, v)) {
			continue
		}
		for _, name := range img.ExchangeNames(v) {
			x := img.Exchange(v, name)
			o := withPolicy(img, v, name, describeExchange(v, name, x))
			if count {
				o["bindings"] = a.countBindings(r, img, v, x)
			}
			list = append(list, o)
		}
	}
	return list, nil
}

func describeExchange(vhost, name string, x *meta.Exchange) object {
	return object{
		"vhost": vhost, "name": name, "type": x.Type, "durable": x.Durable, "auto_delete": x.AutoDelete, "internal": x.Internal,
		"arguments": lazy(func() any { return JSONTable(storedArguments(x.Arguments)) }),
	}
}

// withPolicy adds the name of an exchange's policy to its description. As in RabbitMQ, the field is absent without one.
func withPolicy(img *meta.Image, vhost, name string, o object) object {
	if policy := img.ExchangePolicy(meta.QueueName{VHost: vhost, Name: name}); policy != "" && name != "" {
		o["policy"] = policy
	}
	return o
}

func (a *handlers) getExchange(r *http.Request) (any, error) {
	vhost, name, x, err := a.exchangeOf(r)
	if err != nil {
		return nil, err
	}
	return withPolicy(a.Node.Image(), vhost, name, describeExchange(vhost, name, x)), nil
}

func (a *handlers) putExchange(r *http.Request) (any, error) {
	d := declaration{Type: "direct"}
	if err := decodeBody(r, &d); err != nil {
		return nil, err
	}
	var missing error
	d.VHost, d.Name, _, missing = a.exchangeOf(r)
	if err := a.declareExchange(r.Context(), &d); err != nil {
		return nil, err
	}
	return putStatus(missing != nil), nil
}

func (a *handlers) declareExchange(ctx context.Context, d *declaration) error {
	auditSettings(ctx, object{"type": d.Type, "arguments": d.Arguments})
	return sessionOf(ctx).DeclareExchange(ctx, queue.Exchange{
		VHost: d.VHost, Name: d.Name, Type: d.Type, Durable: d.isDurable(), AutoDelete: bool(d.AutoDelete), Internal: bool(d.Internal), Arguments: table(d.Arguments),
	})
}

func (a *handlers) deleteExchange(r *http.Request) (any, error) {
	vhost, name, _, err := a.exchangeOf(r)
	if err != nil {
		return nil, err
	}
	ifUnused, err := condition(r, "if-unused")
	if err != nil {
		return nil, err
	}
	return noBody, sessionOf(r.Context()).DeleteExchange(r.Context(), vhost, name, ifUnused)
}
