package queue

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/cli/sender"
	"github.com/balsa-broker/balsa/client/amqpclient"
	wire "github.com/balsa-broker/balsa/protocol/amqp"
)

// publisher is the sender.Sink for AMQP. The key of a record is its routing key.
type publisher struct {
	c          *cli.Context
	exchange   string
	properties func(*kgo.Record) []byte

	mu        sync.Mutex         // guards client, published, round and blocked
	client    *amqpclient.Client // nil after a rejected message has closed the channel
	published uint64             // the tag of the client's last message
	round     *confirmRound
	blocked   string // the reason from connection.blocked; empty if not blocked
}

// confirmRound tracks the answers to the messages of one Send.
type confirmRound struct {
	records    []*kgo.Record
	properties [][]byte
	answer     func(int, sender.Result)
	firstTag   uint64
	answered   []bool
	open       int
	returned   int           // the index at which the search for a returned message begins
	done       chan struct{} // closed when open reaches 0
}

// settle reports a result, unless the message has one. A broker confirms a message even after returning it.
func (r *confirmRound) settle(i int, outcome sender.Outcome, err error) {
	if i < 0 || r.answered[i] {
		return
	}
	r.answered[i] = true
	r.answer(i, sender.Result{Outcome: outcome, Err: err})
	r.open--
	if r.open == 0 {
		close(r.done)
	}
}

// errRejected stands for basic.nack, which carries no reason. These are the usual ones.
var errRejected = errors.New("the message was rejected because a queue is full or closed")

var errPartlyRejected = fmt.Errorf("%w, but other queues of the exchange may have it", errRejected)

// connect returns the open connection, or a new one.
func (p *publisher) connect(ctx context.Context) (*amqpclient.Client, error) {
	if cl := p.current(); cl != nil {
		return cl, cl.Err()
	}
	cl, err := base.ConnectAMQP(p.c,
		amqpclient.Options{Confirmed: p.confirmed, Returned: p.returned, Blocked: p.setBlocked})
	if err != nil {
		return nil, err
	}
	if !p.c.Bool("no-confirm") {
		ctx, cancel := context.WithTimeout(ctx, p.c.Duration("timeout"))
		defer cancel()
		err = cl.Confirm(ctx)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.client, p.published = cl, 0
	return cl, err
}

func (p *publisher) current() *amqpclient.Client {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.client
}

// close ends the connection. No outcome depends on the broker's answer, so it waits only briefly.
func (p *publisher) close() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	if cl := p.current(); cl != nil {
		_ = cl.Close(ctx)
	}
}

func (p *publisher) Doubtful(r *kgo.Record) bool {
	return len(r.Value) > 16<<20 || len(r.Key) > math.MaxUint8 // Every broker accepts smaller messages.
}

func (p *publisher) Send(ctx context.Context, records []*kgo.Record, answer func(int, sender.Result)) {
	if size := len(records[0].Key); size > math.MaxUint8 { // Such a record is sent alone.
		err := fmt.Errorf("the routing key has %d bytes, and AMQP allows %d", size, math.MaxUint8)
		answer(0, sender.Result{Outcome: sender.Rejected, Err: err})
		return
	}
	cl, err := p.connect(ctx)
	round, sent := p.begin(records, answer), 0
	for err == nil && sent < len(records) {
		r := records[sent]
		if _, err = cl.Publish(p.exchange, string(r.Key), true, round.properties[sent], r.Value); err == nil {
			sent++
		}
	}
	if err == nil {
		err = p.await(ctx, cl, round)
	}
	p.end(sent, err)
}

func (p *publisher) begin(records []*kgo.Record, answer func(int, sender.Result)) *confirmRound {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.round = &confirmRound{
		records: records, answer: answer, firstTag: p.published + 1,
		answered: make([]bool, len(records)), open: len(records), done: make(chan struct{}),
	}
	for _, r := range records {
		p.round.properties = append(p.round.properties, p.properties(r))
	}
	p.published += uint64(len(records))
	return p.round
}

func (p *publisher) await(ctx context.Context, cl *amqpclient.Client, round *confirmRound) error {
	if p.c.Bool("no-confirm") { // The answer to any request follows the returns and errors of earlier messages.
		_, err := amqpclient.Call[*wire.BasicQosOk](ctx, cl, &wire.BasicQos{})
		return err
	}
	select {
	case <-round.done:
		return nil
	case <-cl.Ended():
		return cl.Err()
	}
}

// end settles the messages that the broker has not answered. An error that closes the channel names no message, and
// discards the confirms of earlier ones.
func (p *publisher) end(sent int, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	outcome := sender.Unknown
	switch refused, ok := errors.AsType[*amqpclient.Error](err); {
	case err == nil:
		outcome = sender.Stored
	case !ok || len(p.round.records) > 1 || !wire.ClosesChannel(refused.Code):
	case refused.Code == wire.PreconditionFailed:
		outcome, p.client = sender.Rejected, nil
	default:
		outcome = sender.NotStored
	}
	err = base.AMQPError(err)
	for i := range p.round.records {
		if i == sent {
			outcome = sender.NotStored
		}
		p.round.settle(i, outcome, err)
	}
}

func (p *publisher) confirmed(tag uint64, ok bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch i := int(tag - p.round.firstTag); {
	case ok:
		p.round.settle(i, sender.Stored, nil)
	case p.exchange == "":
		p.round.settle(i, sender.Rejected, errRejected)
	case p.c.IsSet("rejects"):
		p.round.settle(i, sender.Rejected, errPartlyRejected)
	default:
		p.round.settle(i, sender.Unknown, errPartlyRejected)
	}
}

// returned handles basic.return. It carries no tag, but returns arrive in the order of their messages.
func (p *publisher) returned(_ string, m *amqpclient.Delivery) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for round := p.round; round != nil && round.returned < len(round.records); round.returned++ {
		switch i, r := round.returned, round.records[round.returned]; {
		case round.answered[i] || !bytes.Equal(r.Value, m.Body):
		case p.exchange == "":
			round.settle(i, sender.NotStored, sender.Deleted(
				base.Errorf(base.ExitNotFound, "there is no queue %q; balsa queue declare creates it", r.Key)))
			return
		case bytes.Equal(r.Key, m.RoutingKey) && bytes.Equal(round.properties[i], m.Properties):
			round.settle(i, sender.Rejected, fmt.Errorf(
				"exchange %q routes the key %q to no queue; add a binding with balsa exchange bind", p.exchange, r.Key))
			return
		}
	}
	// Its confirm would otherwise count the message as stored.
	for i := 0; p.round != nil && i < len(p.round.records); i++ {
		p.round.settle(i, sender.Unknown, fmt.Errorf("a message with the key %q reached no queue", m.RoutingKey))
	}
}

func (p *publisher) setBlocked(reason string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.blocked = reason
}

func (p *publisher) Stalled(timeout time.Duration) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.blocked != "" {
		return base.Errorf(base.ExitFailed, "the broker has blocked publishing: %s", p.blocked)
	}
	return base.Errorf(base.ExitUnreachable, "no message was confirmed for %v; balsa cluster status shows what is wrong",
		timeout)
}
