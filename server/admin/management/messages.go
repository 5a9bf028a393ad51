package management

import (
	"context"
	"encoding/base64"
	"errors"
	"net/http"
	"time"
	"unicode/utf8"

	wire "github.com/balsa-broker/balsa/protocol/amqp"
	"github.com/balsa-broker/balsa/service/queue/message"
	"github.com/balsa-broker/balsa/service/queue/rpc"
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
	if errors.Is(err, rpc.ErrQueueFull) { // As in RabbitMQ. A status of 500 would leave open whether it was stored.
		return nil, badRequest(err.Error())
	}
	if err != nil {
		return nil, err
	}
	return object{"routed": routed}, nil
}

// encodeBytes returns bytes as text for JSON, and the name of the encoding.
func encodeBytes(b []byte, alwaysBase64 bool) (text, encoding string) {
	if alwaysBase64 || !utf8.Valid(b) {
		return base64.StdEncoding.EncodeToString(b), "base64"
	}
	return string(b), "string"
}
