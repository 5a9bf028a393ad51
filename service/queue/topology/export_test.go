package topology

// For the tests that need a cluster, which are in package topology_test.
var (
	Create        = (*Topology).create
	Change        = (*Topology).change
	StoredBinding = (*Topology).binding
	CloseQueue    = (*Topology).closeQueue
	Reopen        = (*Topology).reopen
)

// Bindings lists the bindings of a vhost, by source and target. Those of the default exchange, one for each queue, are not among them.
func (s *Topology) Bindings(vhost string) []Binding {
	img := s.Node.Image()
	var list []Binding
	for _, source := range img.ExchangeNames(vhost) {
		for b := range img.Exchange(vhost, source).Bindings.All() {
			one := Binding{VHost: vhost, Source: source, Target: b.Exchange, ToExchange: b.Exchange != "", Key: b.Key, Arguments: decodeArguments(b.Arguments)}
			if !one.ToExchange {
				one.Target = NameIn(vhost, img.TopicByID(b.Topic))
			}
			list = append(list, one)
		}
	}
	return list
}

// Exchanges lists the exchanges of a vhost in the order of their names.
func (s *Topology) Exchanges(vhost string) []Exchange {
	img := s.Node.Image()
	names := img.ExchangeNames(vhost)
	list := make([]Exchange, len(names))
	for i, name := range names {
		x := img.Exchange(vhost, name)
		list[i] = Exchange{
			VHost: vhost, Name: name, Type: x.Type, Durable: x.Durable, AutoDelete: x.AutoDelete, Internal: x.Internal, Arguments: decodeArguments(x.Arguments),
		}
	}
	return list
}
