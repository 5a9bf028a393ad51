package router

import "github.com/balsa-broker/balsa/cluster/meta"

// Reachable appends every queue and stream to which a named exchange can route some message, through bindings, other exchanges and
// alternate exchanges. A target can appear more than once.
func Reachable(img *meta.Image, vhost, name string, to []Target) []Target {
	visited := map[string]bool{"": true, name: true}
	for pending := []string{name}; len(pending) > 0; pending = pending[1:] {
		x := img.Exchange(vhost, pending[0])
		if x == nil {
			continue
		}
		visit := func(next string) {
			if !visited[next] {
				visited[next] = true
				pending = append(pending, next)
			}
		}
		for b := range x.Bindings.All() {
			if b.Exchange != "" {
				visit(b.Exchange)
			} else if t := img.TopicsByID[b.Topic]; t != nil {
				to = append(to, Target{Topic: t})
			}
		}
		alternate, _ := readArguments(x.Arguments)[alternateArgument].(string)
		if alternate == "" {
			alternate = img.AlternateExchange(meta.QueueName{VHost: vhost, Name: pending[0]})
		}
		visit(alternate)
	}
	return to
}
