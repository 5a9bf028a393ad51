package options

import (
	"crypto/sha256"
	"encoding/hex"
	"strings"
	"unicode/utf8"

	"github.com/balsa-broker/balsa/cluster/meta"
)

// The broker itself declares three kinds of queues, called derived queues, when the first message for one arrives. As
// in RocketMQ, the name is a prefix followed by the name of the original queue, stream or topic.
const (
	DLQPrefix    = meta.DLQPrefix
	FailedPrefix = meta.FailedPrefix
	DelayPrefix  = meta.DelayPrefix
)

// DerivedName joins a prefix and a name. If the result is too long, it is truncated and a hash of the name is appended.
func DerivedName(prefix, name string) string {
	whole := prefix + name
	if len(whole) <= meta.MaxQueueName {
		return whole
	}
	sum := sha256.Sum256([]byte(name))
	hash := "-" + hex.EncodeToString(sum[:6])
	return strings.ToValidUTF8(whole[:meta.MaxQueueName-len(hash)], "") + hash
}

// Truncated reports whether DerivedName may have truncated a name, and returns the part before the hash.
func Truncated(name string) (kept string, ok bool) {
	const hashLength = 13
	if len(name) <= meta.MaxQueueName-utf8.UTFMax || len(name) > meta.MaxQueueName {
		return "", false
	}
	end := len(name) - hashLength
	return name[:end], name[end] == '-'
}

// Route is a destination to which the broker republishes the messages of a queue.
type Route struct {
	Exchange string
	Key      string
	KeepsKey bool // each message keeps its own routing key, and Key is not used
	Forwards bool // the route is for forwarding, not for dead-lettering
}

// Routes lists where the messages of a queue can go next, according to its arguments and its policy. The queue's own
// %DLQ% queue is not listed. Routes evaluates the patterns of all policies, so callers cache the result until the
// metadata changes.
func Routes(img *meta.Image, t *meta.Topic) []Route {
	if !t.HasLedger() {
		return nil
	}
	_, policy := img.PolicyOf(t)
	return arguments{own: t.Queue.Arguments, policy: policy}.routes()
}

// DeclaredRoutes is like Routes, but reads only the arguments of a declaration, in the form that PlainTable returns.
func DeclaredRoutes(own map[string]any) []Route { return arguments{own: own}.routes() }

func (a arguments) routes() (list []Route) {
	add := func(exchange, key *string, forwards bool) {
		if exchange == nil {
			return
		}
		r := Route{Exchange: *exchange, KeepsKey: key == nil, Forwards: forwards}
		if key != nil {
			r.Key = *key
		}
		list = append(list, r)
	}
	add(a.text("dead-letter-exchange"), a.text("dead-letter-routing-key"), false)
	add(a.text("forward-exchange"), a.text("forward-routing-key"), true)
	if check := a.text("half-check"); check != nil {
		add(new(""), check, false)
	}
	return list
}
