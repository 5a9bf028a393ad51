package queue

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"reflect"
	"strings"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/protocol/fieldtable"
	"github.com/balsa-broker/balsa/queue/refusal"
)

// The broker declares two kinds of queues by itself, when they get their first message. Their names are RocketMQ's style: a prefix, and the
// name of what they belong to.
const (
	deadPrefix  = "%DLQ%"   // has the dead letters of a queue with retries, or of one that forwards
	delayPrefix = "%DELAY%" // holds the delayed messages of a stream or topic
)

// ownName joins a prefix and a name. A result that is too long is cut, and ends in a hash.
func ownName(prefix, name string) string {
	whole := prefix + name
	if len(whole) <= meta.MaxQueueName {
		return whole
	}
	sum := sha256.Sum256([]byte(name))
	hash := "-" + hex.EncodeToString(sum[:6])
	return strings.ToValidUTF8(whole[:meta.MaxQueueName-len(hash)], "") + hash
}

// ensure returns a queue, and declares it if there is none. Calls for the same queue share one declaration.
func (s *Service) ensure(vhost, name string, arguments fieldtable.Table) (*meta.Topic, error) {
	if t := s.node.Image().Queue(vhost, name); t != nil {
		return t, nil
	}
	_, err, _ := s.declaring.Do(vhost+"\x00"+name, func() (any, error) {
		ctx, cancel := context.WithTimeout(s.ctx, 2*silence)
		defer cancel()
		return s.DeclareQueue(ctx, Declare{VHost: vhost, Name: name, Durable: true, Arguments: arguments, byBroker: true})
	})
	if t := s.node.Image().Queue(vhost, name); t != nil {
		return t, nil
	}
	if err == nil {
		err = noQueue(vhost, name) // it was deleted at once
	}
	return nil, err
}

// delayQueue returns the queue in which the delayed messages of a stream or topic wait.
func (s *Service) delayQueue(vhost string, stream *meta.Topic) (*meta.Topic, error) {
	if err := s.node.Image().NeedsLevel(meta.ShareLevel, "delayed messages for streams and topics"); err != nil {
		return nil, clientError(err)
	}
	target := nameIn(vhost, stream)
	arguments := map[string]any{meta.ForwardExchange: "", meta.ForwardKey: target}
	t, err := s.ensure(vhost, ownName(delayPrefix, target), arguments)
	if err != nil {
		return nil, err
	}
	// A client may have taken the name, for a queue that sends the messages elsewhere.
	if !t.HasLedger() || !t.Queue.Durable || t.Queue.Exclusive || !reflect.DeepEqual(t.Queue.Arguments, arguments) {
		return nil, refusal.Errorf(refusal.Invalid, "queue '%s' is needed for the delayed messages of '%s', but has other arguments: delete it", t.Queue.Name, target)
	}
	return t, nil
}
