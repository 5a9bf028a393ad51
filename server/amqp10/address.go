package amqp10

import (
	"net/url"
	"strings"

	amqp091 "github.com/balsa-broker/balsa/protocol/amqp"
	wire "github.com/balsa-broker/balsa/protocol/amqp10"
)

// destination is where an address leads. Without an exchange, the key is the name of a queue.
type destination struct{ exchange, key string }

// parseAddress parses /queues/QUEUE, /exchanges/EXCHANGE, /exchanges/EXCHANGE/KEY, or the bare name of a queue.
func parseAddress(address string) (destination, error) {
	if isBare(address) {
		return destination{key: address}, checkLength(address)
	}
	path, err := splitPath(address)
	if err == nil {
		err = checkLength(path...)
	}
	switch {
	case err != nil:
		return destination{}, err
	case len(path) < 2 || path[1] == "":
	case path[0] == "queues" && len(path) == 2:
		return destination{key: path[1]}, nil
	case path[0] == "exchanges" && len(path) <= 3:
		return destination{path[1], strings.Join(path[2:], "")}, nil
	}
	return destination{}, wire.Errorf(wire.InvalidField,
		"invalid address %.100q: use /queues/QUEUE or /exchanges/EXCHANGE/KEY, with percent-encoded names", address)
}

var errTopic = wire.Errorf(wire.NotImplemented, "JMS topics are not supported: bind a queue to an exchange instead")

// isTopic reports whether a JMS client expects a bare name or a dynamic node to be a topic. A queue would not copy its
// messages.
func isTopic(t *wire.Terminus) bool {
	wanted := t.Capabilities.Has("topic") || t.Capabilities.Has("temporary-topic")
	return wanted && (t.Dynamic || isBare(t.Address))
}

// isForTopic is like isTopic for a message on a link without a target address.
func isForTopic(m *wire.Message, address string) bool {
	const topic, temporaryTopic = 1, 3 // as the JMS mapping of AMQP numbers them
	kind, _ := m.Annotations.Get("x-opt-jms-dest").Int()
	return (kind == topic || kind == temporaryTopic) && isBare(address)
}

func isBare(address string) bool { return address != "" && address[0] != '/' }

// splitPath returns the decoded segments of a path.
func splitPath(path string) (segments []string, err error) {
	const tooMany = 4
	segments = strings.SplitN(strings.TrimPrefix(path, "/"), "/", tooMany)
	for i := range segments {
		if segments[i], err = url.PathUnescape(segments[i]); err != nil {
			return nil, wire.Errorf(wire.InvalidField, "invalid address %.100q: %v", path, err)
		}
	}
	return segments, nil
}

// checkLength refuses names and routing keys that other protocols could not carry.
func checkLength(names ...string) error {
	for _, name := range names {
		if err := amqp091.CheckShort("a name or routing key", name); err != nil {
			return wire.Errorf(wire.InvalidField, "%v", err)
		}
	}
	return nil
}
