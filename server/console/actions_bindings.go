package console

import (
	"cmp"
	"fmt"
	"net/http"
	"net/url"
	"slices"

	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/internal/humanize"
)

func bindingActions() []*action {
	ends := func(kind fieldKind, more ...field) []field {
		return append([]field{
			vhostParam,
			{name: "exchange", label: "From the exchange", required: true, kind: kind},
			{name: "destination-type", label: "To", choices: []string{"queue", "exchange"}, kind: kind, help: "A topic or a stream is bound as a queue."},
			{name: "destination", label: "Destination", required: true, kind: kind},
		}, more...)
	}
	return []*action{
		{
			name: "bind", section: "queues", title: "Add a binding", verb: "Bind", prepare: bind,
			fields: ends("",
				field{name: "key", label: "Routing key", help: "For a topic exchange it is a pattern, such as eu.* or eu.#."},
				argumentsField("x-match=all for a headers exchange"),
			),
		},
		{
			name: "unbind", section: "queues", title: "Remove a binding", verb: "Unbind", danger: true, prepare: unbind,
			fields: ends(fixed, field{name: "binding", label: "Binding", required: true, kind: fixed, help: "The properties_key of the binding."}),
		},
	}
}

// bindingEnds are the source and the destination of a binding.
type bindingEnds struct {
	vhost string
	api.Binding
}

func endsOf(in url.Values) bindingEnds {
	return bindingEnds{vhostOf(in), api.Binding{
		Source: in.Get("exchange"), TargetType: in.Get("destination-type"), Target: in.Get("destination"),
	}}
}

// change returns the Change that adds or removes a binding between this source and destination. The verb is "bind" or
// "unbind".
func (e bindingEnds) change(v *visit, verb, key string, argumentFlags []string) *Change {
	flags := vhostFlags(e.vhost)
	if key != "" {
		flags = append(flags, "--key", key)
	}
	if e.TargetType == "exchange" {
		flags = append(flags, "--to-exchange")
	}
	return &Change{
		Command: v.command("exchange "+verb, []string{e.Source, e.Target}, append(flags, argumentFlags...)...),
		back:    link("exchange", "vhost", e.vhost, "exchange", e.Source),
	}
}

func (e bindingEnds) text(key string) string {
	return fmt.Sprintf("from the exchange %s to the %s %s with the routing key %s%s",
		humanize.Name(e.Source), e.TargetType, humanize.Name(e.Target), humanize.Name(key), inVHost(e.vhost))
}

// existing returns the bindings between this source and destination. If either does not exist, it returns an error that
// says which one.
func (e bindingEnds) existing(v *visit) (all []api.Binding, err error) {
	all, err = v.adm.API().BindingsBetween(v.ctx, e.vhost, e.Binding)
	if statusOf(err) == http.StatusNotFound {
		_, source := v.exchange(e.vhost, e.Source)
		err = cmp.Or(source, missingIn(err, e.vhost, e.TargetType, e.Target))
	}
	return all, err
}

func bind(v *visit, in url.Values) (*Change, error) {
	ends, key := endsOf(in), in.Get("key")
	arguments, flags, err := argumentsOf(in)
	if err != nil {
		return nil, err
	}
	if _, err := ends.existing(v); err != nil {
		return nil, err
	}
	ends.Key, ends.Arguments = key, arguments
	if err := operations.CheckBinding(v.ctx, v.adm.API(), ends.vhost, ends.Binding); err != nil {
		return nil, err
	}

	c := ends.change(v, "bind", key, flags)
	c.Says = "Add a binding " + ends.text(key) + "."
	c.argumentRows(arguments, nil)
	c.do = func() (string, error) {
		return "The binding was added.", v.adm.API().Bind(v.ctx, ends.vhost, ends.Binding)
	}
	return c, nil
}

func unbind(v *visit, in url.Values) (*Change, error) {
	ends := endsOf(in)
	all, err := ends.existing(v)
	if err != nil {
		return nil, err
	}
	i := slices.IndexFunc(all, func(b api.Binding) bool { return b.ID == in.Get("binding") })
	if i < 0 {
		return nil, operations.Missing("this binding from %s to %s does not exist",
			humanize.Name(ends.Source), humanize.Name(ends.Target))
	}
	b := all[i]
	var flags []string
	for _, line := range argumentLines(b.Arguments) {
		flags = append(flags, "--argument", line)
	}
	c := ends.change(v, "unbind", b.Key, flags)
	c.Says = "Remove the binding " + ends.text(b.Key) + ". Messages that no other binding matches are no longer routed."
	c.argumentRows(b.Arguments, nil)
	c.do = func() (string, error) {
		ends.ID = b.ID
		return "The binding was removed.", v.adm.API().Unbind(v.ctx, ends.vhost, ends.Binding)
	}
	return c, nil
}
