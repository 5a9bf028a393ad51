package queue

import (
	"context"

	"github.com/balsa-broker/balsa/api"
	"github.com/balsa-broker/balsa/queue/consumer"
	"github.com/balsa-broker/balsa/queue/inspect"
	"github.com/balsa-broker/balsa/queue/leader"
	"github.com/balsa-broker/balsa/queue/message"
	"github.com/balsa-broker/balsa/queue/refusal"
	"github.com/balsa-broker/balsa/queue/rpc"
	"github.com/balsa-broker/balsa/queue/topology"
)

// The types of the Service's API, so that a front end need not know which part defines them.
type (
	Error     = refusal.Error
	Confirmer = message.Confirmer
	Delivery  = rpc.Delivery

	Declare  = topology.Declare
	Declared = topology.Declared
	Info     = topology.Info
	Exchange = topology.Exchange
	Binding  = topology.Binding
	Policy   = topology.Policy

	Consume        = consumer.Consume
	Consumer       = consumer.Consumer
	Outcome        = consumer.Outcome
	Mailbox        = consumer.Mailbox
	OffsetConsumer = consumer.OffsetConsumer
	OffsetDelivery = consumer.OffsetDelivery

	Report  = leader.Report
	Traffic = leader.Traffic

	Search    = inspect.Search
	Selection = inspect.Selection
	Found     = inspect.Found
	Redrive   = inspect.Redrive
)

// The outcomes of a delivery. See consumer.Outcome.
const (
	Acked    = consumer.Acked
	Released = consumer.Released
	Modified = consumer.Modified
	Rejected = consumer.Rejected
	Nacked   = consumer.Nacked
)

// ReplyTo is the pseudo-queue from which a client consumes direct replies.
const ReplyTo = message.ReplyTo

// ErrConsumerEnded is consumer.ErrConsumerEnded.
var ErrConsumerEnded = consumer.ErrConsumerEnded

// WithClient is consumer.WithClient.
func WithClient(ctx context.Context, c api.ConsumerInfo) context.Context {
	return consumer.WithClient(ctx, c)
}
