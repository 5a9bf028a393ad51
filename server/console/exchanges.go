package console

import (
	"net/url"
	"slices"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
)

// Exchanges is one page of the exchanges of a virtual host.
type Exchanges struct {
	Partial
	Paging
	VHost     string     `json:"vhost"`
	VHosts    []string   `json:"vhosts"`
	Exchanges []Exchange `json:"exchanges"`
}

// Exchange is the declaration of an exchange.
type Exchange struct {
	Name       string         `json:"name"`
	Type       string         `json:"type"`
	Bindings   int            `json:"bindings"` // the number of outgoing bindings
	Durable    bool           `json:"durable"`
	AutoDelete bool           `json:"auto_delete"`
	Internal   bool           `json:"internal"`
	Arguments  map[string]any `json:"arguments"`
}

// NoEffect names the arguments that Balsa stores but does not act on.
func (x Exchange) NoEffect() []string { return meta.ExchangeNoEffect(x.Type, x.Arguments) }

var exchangeSorting = sorting[Exchange]{
	ascending("name", func(x Exchange) string { return x.Name }),
	ascending("type", func(x Exchange) string { return x.Type }),
	descending("bindings", func(x Exchange) int { return x.Bindings }),
}

// listIn reads a list of the management API for a virtual host.
func (v *visit) listIn(vhost, list string, query url.Values, out any) error {
	return missingVHost(v.adm.API().Get(v.ctx, api.Path(list, vhost)+queryText(query), out), vhost)
}

// exchanges returns the exchanges of a virtual host except the default one, with their numbers of bindings.
func (v *visit) exchanges(vhost string) (all []Exchange, err error) {
	err = v.listIn(vhost, "exchanges", url.Values{"count_bindings": {"true"}}, &all)
	return slices.DeleteFunc(all, func(x Exchange) bool { return x.Name == "" }), err
}

// vhosts returns the names of the virtual hosts. It takes them from the exchanges, which needs no permission on the cluster.
func (v *visit) vhosts(problems *Partial) (names []string) {
	var exchanges []struct{ VHost string }
	problems.note(v.adm.API().Get(v.ctx, "/api/exchanges?columns=vhost", &exchanges))
	for _, x := range exchanges {
		names = append(names, x.VHost)
	}
	return slices.Compact(names)
}

// chooseVHost returns the virtual host that a list shows, and all that the user may see. Unless the request names one,
// a user who has nothing in the default virtual host gets the first other one.
func (v *visit) chooseVHost(problems *Partial) (vhost string, all []string) {
	vhost, all = vhostOf(v.query), v.vhosts(problems)
	if v.query.Get("vhost") == "" && len(all) > 0 && !slices.Contains(all, vhost) {
		return all[0], all
	}
	return vhost, all
}

func readExchanges(v *visit) (*Exchanges, error) {
	out := &Exchanges{}
	out.VHost, out.VHosts = v.chooseVHost(&out.Partial)
	all, err := v.exchanges(out.VHost)
	if err != nil {
		return nil, err
	}
	all = slices.DeleteFunc(all, func(x Exchange) bool { return !v.matchesFilter(x.Name) })
	exchangeSorting.apply(v, all)
	out.Exchanges, out.Paging, err = pageOf(v, all, rowsPerPage)
	return out, err
}

// OneExchange is an exchange with its bindings.
type OneExchange struct {
	Partial
	Paging // applies to Outgoing
	Exchange
	VHost    string        `json:"vhost"`
	Outgoing []api.Binding `json:"outgoing"`
	Incoming []api.Binding `json:"incoming"` // from other exchanges; at most maxBindings
}

var bindingSorting = sorting[api.Binding]{
	ascending("destination", func(b api.Binding) string { return b.Target }),
	ascending("key", func(b api.Binding) string { return b.Key }),
}

// exchange reads the declaration of an exchange.
func (v *visit) exchange(vhost, name string) (x Exchange, err error) {
	err = v.adm.API().Get(v.ctx, api.Path("exchanges", vhost, name), &x)
	return x, missingIn(err, vhost, "exchange", name)
}

func readExchange(v *visit) (*OneExchange, error) {
	out, name := &OneExchange{VHost: vhostOf(v.query)}, v.query.Get("exchange")
	var err error
	if out.Exchange, err = v.exchange(out.VHost, name); err != nil {
		return nil, err
	}
	outgoing, err := v.adm.API().BindingsFrom(v.ctx, out.VHost, name)
	out.note(missingIn(err, out.VHost, "exchange", name))
	incoming, err := v.adm.API().BindingsTo(v.ctx, out.VHost, name)
	out.note(missingIn(err, out.VHost, "exchange", name))
	out.Bindings, out.Incoming = len(outgoing), incoming[:min(len(incoming), maxBindings)]
	bindingSorting.apply(v, outgoing)
	out.Outgoing, out.Paging, err = pageOf(v, outgoing, rowsPerPage)
	return out, err
}
