package link

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"sync"
	"time"

	"github.com/Azure/go-amqp"

	wire "github.com/balsa-broker/balsa/protocol/amqp"
	"github.com/balsa-broker/balsa/protocol/amqp10"
)

// sink10 sends to an address with AMQP 1.0, and waits for each message's outcome.
type sink10 struct {
	*connection10
	r       *run
	ctx     context.Context // ends with the connection
	sender  *amqp.Sender
	sent    chan sent10
	closing sync.Once
}

type sent10 struct {
	m       *message
	receipt amqp.SendReceipt
}

func (r *run) openSink10(ctx context.Context, fail context.CancelCauseFunc) (_ sink, err error) {
	s := &sink10{r: r, ctx: ctx, sent: make(chan sent10, r.spec.from.Prefetch)}
	s.connection10, err = r.to.connect10(ctx, fail, func(ctx context.Context, session *amqp.Session) (err error) {
		s.sender, err = session.NewSender(ctx, r.spec.to.Address, &amqp.SenderOptions{
			SettlementMode: amqp.SenderSettleModeUnsettled.Ptr(),
		})
		return err
	})
	if err != nil {
		return nil, err
	}
	go func() { fail(s.awaitOutcomes()) }()
	return s, nil
}

func (s *sink10) send(m *message) error {
	// Convert the message as this broker does for a receiver.
	delivery := amqp10.Delivery{
		Properties: m.properties, Body: m.body, Sections: m.sections, Exchange: m.exchange, RoutingKey: m.key,
	}
	var out amqp.Message
	if err := out.UnmarshalBinary(delivery.Append(nil)); err != nil {
		return err
	}
	s.r.spec.extend10(&out)

	receipt, err := s.sender.SendWithReceipt(s.ctx, &out, nil)
	if err != nil {
		return err
	}
	select {
	case s.sent <- sent10{m, receipt}:
		return nil
	case <-s.ctx.Done():
		return context.Cause(s.ctx)
	}
}

// awaitOutcomes reports the outcomes to the window, until the connection ends.
func (s *sink10) awaitOutcomes() error {
	for {
		select {
		case next := <-s.sent:
			state, err := next.receipt.Wait(s.ctx)
			if err != nil {
				return err
			}
			s.r.window.settle(s, next.m, refusalOf(state))
			s.r.window.advance()
		case <-s.ctx.Done():
			return context.Cause(s.ctx)
		}
	}
}

// refusalOf returns nil only for the outcome accepted.
func refusalOf(state amqp.DeliveryState) error {
	switch state := state.(type) {
	case *amqp.StateAccepted:
		return nil
	case *amqp.StateReleased:
		return errors.New("the destination has no route for a message")
	case *amqp.StateRejected:
		if state.Error != nil {
			return fmt.Errorf("the destination refuses a message: %s: %s",
				state.Error.Condition, state.Error.Description)
		}
	}
	return errNacked
}

func (s *sink10) close() { s.closing.Do(s.connection10.close) }

// extend10 adds what a shovel's definition asks for to a message.
func (link *spec) extend10(m *amqp.Message) {
	to := &link.to
	if len(to.ApplicationProperties) > 0 {
		if m.ApplicationProperties == nil {
			m.ApplicationProperties = map[string]any{}
		}
		maps.Copy(m.ApplicationProperties, to.ApplicationProperties)
	}

	annotate := func(annotations wire.Table) {
		if m.Annotations == nil {
			m.Annotations = amqp.Annotations{}
		}
		for name, value := range annotations {
			m.Annotations[name] = value
		}
	}
	annotate(to.Annotations)
	if to.ForwardHeaders {
		annotate(wire.Table{
			"x-opt-shovelled-by": link.cluster, "x-opt-shovel-type": "dynamic", "x-opt-shovel-name": link.id.Name,
		})
	}

	if len(to.Properties10) == 0 && !to.TimestampHeader {
		return
	}
	if m.Properties == nil {
		m.Properties = &amqp.MessageProperties{}
	}
	setProperties10(m.Properties, to.Properties10)
	if to.TimestampHeader {
		m.Properties.CreationTime = new(time.Now())
	}
}

// setProperties10 sets the properties that have text values. Like RabbitMQ, it ignores unknown names.
func setProperties10(p *amqp.MessageProperties, values wire.Table) {
	fields := map[string]**string{
		"to": &p.To, "subject": &p.Subject, "reply_to": &p.ReplyTo, "content_type": &p.ContentType,
		"content_encoding": &p.ContentEncoding, "group_id": &p.GroupID, "reply_to_group_id": &p.ReplyToGroupID,
	}
	for name, value := range values {
		text := fmt.Sprint(value)
		switch field := fields[name]; {
		case field != nil:
			*field = &text
		case name == "message_id":
			p.MessageID = text
		case name == "correlation_id":
			p.CorrelationID = text
		case name == "user_id":
			p.UserID = []byte(text)
		}
	}
}
