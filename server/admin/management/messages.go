package management

import (
	"cmp"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"time"
	"unicode/utf8"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	wire "github.com/balsa-broker/balsa/protocol/amqp"
	"github.com/balsa-broker/balsa/service/auth"
	"github.com/balsa-broker/balsa/service/queue"
	"github.com/balsa-broker/balsa/service/queue/message"
)

// properties are the AMQP properties of a message as JSON.
type properties struct {
	ContentType     string `json:"content_type,omitempty"`
	ContentEncoding string `json:"content_encoding,omitempty"`
	Headers         fields `json:"headers,omitempty"`
	DeliveryMode    uint8  `json:"delivery_mode,omitempty"`
	Priority        uint8  `json:"priority,omitempty"`
	CorrelationID   string `json:"correlation_id,omitempty"`
	ReplyTo         string `json:"reply_to,omitempty"`
	Expiration      string `json:"expiration,omitempty"`
	MessageID       string `json:"message_id,omitempty"`
	Timestamp       int64  `json:"timestamp,omitempty"` // Unix seconds
	Type            string `json:"type,omitempty"`
	UserID          string `json:"user_id,omitempty"`
	AppID           string `json:"app_id,omitempty"`
}

// UnmarshalJSON implements json.Unmarshaler. It accepts [] for no properties.
func (p *properties) UnmarshalJSON(b []byte) error {
	type plain properties
	return decodeObject(b, (*plain)(p))
}

// encode returns the AMQP property list of a message. It applies the same checks as basic.publish.
func (p *properties) encode() ([]byte, error) {
	w := wire.Properties{
		ContentType: p.ContentType, ContentEncoding: p.ContentEncoding, Headers: table(p.Headers), DeliveryMode: p.DeliveryMode, Priority: p.Priority,
		CorrelationID: p.CorrelationID, ReplyTo: p.ReplyTo, Expiration: p.Expiration, MessageID: p.MessageID, Type: p.Type, UserID: p.UserID, AppID: p.AppID,
	}
	if p.Timestamp > 0 {
		w.Timestamp = time.Unix(p.Timestamp, 0)
	}
	encoded, err := w.Encode()
	if err != nil {
		return nil, err
	}
	scanned, err := wire.ScanProperties(encoded)
	if err != nil {
		return nil, err
	}
	return encoded, message.CheckPublished(&scanned, false)
}

func describeProperties(b []byte) (*properties, error) {
	w, err := wire.ReadProperties(b)
	if err != nil {
		return nil, err
	}
	p := &properties{
		ContentType: w.ContentType, ContentEncoding: w.ContentEncoding, Headers: JSONTable(w.Headers), DeliveryMode: w.DeliveryMode, Priority: w.Priority,
		CorrelationID: w.CorrelationID, ReplyTo: w.ReplyTo, Expiration: w.Expiration, MessageID: w.MessageID, Type: w.Type, UserID: w.UserID, AppID: w.AppID,
	}
	if !w.Timestamp.IsZero() {
		p.Timestamp = w.Timestamp.Unix()
	}
	return p, nil
}

// confirm receives the publisher confirm for one message.
type confirm chan error

func (c confirm) Confirmed(_ []uint64, err error) { c <- err }

func (a *handlers) publish(r *http.Request) (any, error) {
	var body struct {
		Properties properties `json:"properties"`
		Key        string     `json:"routing_key"`
		Payload    *string    `json:"payload"`
		Encoding   string     `json:"payload_encoding"`
	}
	if err := decodeBody(r, &body); err != nil {
		return nil, err
	}
	vhost, exchange, _, err := a.exchangeOf(r)
	if err != nil {
		return nil, err
	}
	if err := wire.CheckShort("the routing key", body.Key); err != nil {
		return nil, err
	}
	properties, err := body.Properties.encode()
	if err != nil {
		return nil, err
	}
	if body.Payload == nil {
		return nil, badRequest("key_missing: payload")
	}
	payload := []byte(*body.Payload)
	if body.Encoding == "base64" {
		if payload, err = base64.StdEncoding.DecodeString(*body.Payload); err != nil {
			return nil, badRequest("the payload is not in base64")
		}
	} else if body.Encoding != "string" && body.Encoding != "" {
		return nil, badRequest("payload_encoding must be string or base64")
	}

	m := &message.Message{Exchange: exchange, RoutingKey: body.Key, Properties: properties, Body: payload}
	stored := make(confirm, 1)
	routed, err := sessionOf(r.Context()).Writer(requestName(r)).Publish(r.Context(), vhost, m, stored, 1)
	if errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled) {
		return nil, unavailable("the message was not stored: the broker's memory is full, or its metadata is outdated")
	}
	if err == nil && routed {
		select {
		case err = <-stored:
		case <-r.Context().Done():
			err = unavailable("the message may or may not be stored: a queue has no leader")
		}
	}
	if err != nil {
		return nil, err
	}
	return object{"routed": routed}, nil
}

// The limits of one get request. A request stops fetching messages once their bodies add up to maxGetBytes.
const (
	maxGet      = 10_000
	maxGetBytes = 16 << 20
	// smallResponse is the size of the bodies up to which a response needs no reservation.
	smallResponse = 128 << 10
	// responseWait limits the wait for a reservation, during which the request keeps one of the API's slots.
	responseWait = 10 * time.Second
)

// reserveResponse waits for the memory of the largest response with messages, and keeps it until the request ends. It
// returns false if it gives up.
func (a *handlers) reserveResponse(r *http.Request) bool {
	const size = 4 * maxGetBytes // the bodies, their base64 and the JSON
	pool := &a.Gateway.Memory().Responses
	ctx, cancel := context.WithTimeout(r.Context(), responseWait)
	defer cancel()
	if pool.Acquire(ctx, size) != nil {
		return false
	}
	context.AfterFunc(r.Context(), func() { pool.Release(size) })
	return true
}

// ackModes maps each ackmode of a get request to the way its messages are settled.
var ackModes = map[string]queue.Outcome{
	"ack_requeue_true": queue.Released, "reject_requeue_true": queue.Released, "ack_requeue_false": queue.Acked, "reject_requeue_false": queue.Rejected,
}

func (a *handlers) getMessages(r *http.Request) (any, error) {
	var body struct {
		Count    json.Number `json:"count"`
		AckMode  string      `json:"ackmode"`
		Encoding string      `json:"encoding"`
		Truncate int         `json:"truncate"`
	}
	if err := decodeBody(r, &body); err != nil {
		return nil, err
	}
	count, err := body.Count.Int64()
	outcome, known := ackModes[body.AckMode]
	if err != nil || count < 0 || count > maxGet || !known || !slices.Contains([]string{"auto", "base64"}, body.Encoding) {
		return nil, badRequest("count must be a number up to 10000, ackmode a mode such as ack_requeue_true, and encoding auto or base64")
	}

	session := sessionOf(r.Context())
	list, taken := []object{}, 0
	for range count {
		if taken >= maxGetBytes || (len(list) > 0 && session.ReadPause() > 0) {
			break
		}

		// After a later error, the client must still get the messages that this request removes.
		d, consumer, left, err := session.Get(r.Context(), requestName(r), pathValue(r, "vhost"), pathValue(r, "name"))
		if err != nil && len(list) == 0 {
			return nil, err
		}
		if d == nil {
			break
		}
		if len(list) == 0 && outcome != queue.Released {
			a.audit(r, fmt.Sprintf("removed messages from queue %s (count=%d, ackmode=%s)",
				pathValue(r, "name"), count, body.AckMode))
		}
		// Settle at the end, because a message that is requeued earlier would be fetched again.
		defer func() { consumer.Settle(outcome, d.Number); consumer.Close() }()
		p, err := describeProperties(d.Message.Properties)
		if err != nil {
			return nil, err
		}
		payload := d.Message.Body
		size := len(payload)
		if taken <= smallResponse && taken+size > smallResponse && !a.reserveResponse(r) {
			outcome = queue.Released
			return nil, unavailable("the broker's memory is full of other responses; no message was removed")
		}
		taken += size
		if body.Truncate > 0 && size > body.Truncate {
			payload = payload[:body.Truncate]
		}
		text, encoding := encodeBytes(payload, body.Encoding == "base64")
		list = append(list, object{
			"exchange": d.Message.Exchange, "routing_key": d.Message.RoutingKey, "redelivered": d.Count > 1, "message_count": left, "properties": p,
			"payload": text, "payload_encoding": encoding, "payload_bytes": size,
		})
	}
	return list, nil
}

// encodeBytes returns bytes as text for JSON, and the name of the encoding.
func encodeBytes(b []byte, alwaysBase64 bool) (text, encoding string) {
	if alwaysBase64 || !utf8.Valid(b) {
		return base64.StdEncoding.EncodeToString(b), "base64"
	}
	return string(b), "string"
}

// maxPeek limits the number of messages that one peek request returns.
const maxPeek = 1000

func peekCount(r *http.Request) (int, error) {
	n, err := strconv.Atoi(cmp.Or(r.URL.Query().Get("count"), "1"))
	if err != nil || n < 1 || n > maxPeek {
		return 0, badRequest("count must be a number from 1 to 1000")
	}
	return n, nil
}

// peek returns the messages that a queue delivers next. RabbitMQ has no such request.
func (a *handlers) peek(r *http.Request) (any, error) {
	t, err := a.queueOf(r)
	if err != nil {
		return nil, err
	}
	if !t.HasLedger() {
		return nil, badRequest("a stream keeps its messages: balsa consume " + t.Name + " prints them")
	}
	left, err := peekCount(r)
	if err != nil {
		return nil, err
	}
	list := []api.Peeked{}
	for i := range t.Partitions {
		l, ok := a.Node.Leader(t.ID, int32(i))
		if !ok {
			return nil, unavailable("the queue has no leader at the moment")
		}
		var piece []api.Peeked
		if l.Node == a.Node.Self() {
			piece, err = peekHere(r, t, int32(i), left)
		} else {
			piece, err = a.peekAt(r, l.Node, fmt.Sprintf("%s/%s/%d?count=%d", LocalQueues, t.Name, i, left))
		}
		if err != nil {
			return nil, err
		}
		if list, left = append(list, piece...), left-len(piece); left <= 0 {
			break
		}
	}
	return list, nil
}

// peekAt reads a path of peekOwn at another broker, which does not know the client.
func (a *handlers) peekAt(r *http.Request, broker int32, path string) (list []api.Peeked, err error) {
	right := auth.OnQueue(consume, pathValue(r, "vhost"), pathValue(r, "name"))
	err = sessionOf(r.Context()).Read(r.Context(), requestName(r), right, func() (bytes int, err error) {
		err = a.Peer(broker).Get(r.Context(), path, &list)
		for _, m := range list {
			bytes += len(m.Properties) + len(m.Body)
		}
		return bytes, err
	})
	if _, refused := errors.AsType[*api.Error](err); refused {
		err = unavailable("the queue has another leader now; try again")
	}
	return list, err
}

// peekOwn serves another broker's peek at a partition that this broker leads.
func (a *handlers) peekOwn(r *http.Request) (any, error) {
	t := a.Node.Image().Topic(pathValue(r, "topic"))
	partition, err := strconv.ParseInt(pathValue(r, "partition"), 10, 32)
	if t == nil || err != nil {
		return nil, errNotFound
	}
	n, err := peekCount(r)
	if err != nil {
		return nil, err
	}
	return peekHere(r, t, int32(partition), n)
}

func peekHere(r *http.Request, t *meta.Topic, partition int32, limit int) ([]api.Peeked, error) {
	found, led, err := sessionOf(r.Context()).Peek(r.Context(), requestName(r), t, partition, limit)
	if err == nil && !led {
		err = unavailable("the queue has another leader now; try again")
	}
	list := []api.Peeked{}
	for _, m := range found {
		list = append(list, api.Peeked{
			Offset: m.Offset, Exchange: m.Message.Exchange, RoutingKey: m.Message.RoutingKey,
			Properties: m.Message.Properties, Body: m.Message.Body,
		})
	}
	return list, err
}
