package management

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"

	"github.com/balsa-broker/balsa/service/auth"
	"github.com/balsa-broker/balsa/service/queue"
)

// The limits of one get request. A request stops fetching messages once their sizes add up to maxGetBytes.
const (
	maxGet      = 10_000
	maxGetBytes = 16 << 20
)

// ackModes maps each ackmode of a get request to the way its messages are settled.
var ackModes = map[string]queue.Outcome{
	"ack_requeue_true": queue.Released, "reject_requeue_true": queue.Released,
	"ack_requeue_false": queue.Acked, "reject_requeue_false": queue.Rejected,
}

// getRequest is the body of a get request.
type getRequest struct {
	Count    json.Number `json:"count"`
	AckMode  string      `json:"ackmode"`
	Encoding string      `json:"encoding"`
	Truncate int         `json:"truncate"`
}

func (a *handlers) getMessages(r *http.Request) (any, error) {
	g := &getter{a: a, r: r, list: []object{}}
	if err := decodeBody(r, &g.getRequest); err != nil {
		return nil, err
	}
	count, err := g.Count.Int64()
	outcome, known := ackModes[g.AckMode]
	if err != nil || count < 0 || count > maxGet || !known || !slices.Contains([]string{"auto", "base64"}, g.Encoding) {
		return nil, badRequest("count must be a number up to 10000, ackmode a mode such as ack_requeue_true, " +
			"and encoding auto or base64")
	}

	// Settle at the end, because a message that is requeued earlier would be fetched again.
	if err := g.run(int(count)); err != nil {
		g.settle(queue.Released)
		return nil, err
	}
	if len(g.list) > 0 && outcome != queue.Released {
		what := fmt.Sprintf("removed messages from queue %s (count=%d, ackmode=%s)",
			pathValue(r, "name"), count, g.AckMode)
		a.Guard.Changed(auth.IdentityOfRequest(r), requestName(r), what)
	}
	g.settle(outcome)
	return streamed{g.list}, nil
}

// getter takes the messages of one request in rounds, each of which costs one commit.
type getter struct {
	getRequest
	a *handlers
	r *http.Request

	rounds         []getRound
	list           []object // the response
	bytes, largest int      // the sizes of the messages in list
	failure        error    // why the response cannot be built
}

// getRound holds the delivery numbers of one round.
type getRound struct {
	from            queue.Consumer
	listed, surplus []uint64
}

// errResponseEnds ends a round whose remaining messages are not wanted.
var errResponseEnds = errors.New("the response takes no more messages")

func (g *getter) run(count int) error {
	session := sessionOf(g.r.Context())
	for len(g.list) < count && g.bytes < maxGetBytes && (len(g.list) == 0 || session.ReadPause() <= 0) {
		// Rounds begin small and stay within the limit, because a surplus message is marked as redelivered.
		before := len(g.list)
		size := max(min(count-before, before, (maxGetBytes-g.bytes)/max(g.largest, 1)), 1)
		g.rounds = append(g.rounds, getRound{})
		err := session.GetUpTo(g.r.Context(), requestName(g.r), pathValue(g.r, "vhost"), pathValue(g.r, "name"),
			size, g.take)

		switch {
		case g.failure != nil:
			return g.failure
		case len(g.list) == 0:
			return err
		case err != nil || len(g.list) == before:
			return nil //nolint:nilerr // The client must still get the messages that this request has taken.
		}
	}
	return nil
}

// take adds a part of the current round to the response.
func (g *getter) take(got queue.Got) (err error) {
	round := &g.rounds[len(g.rounds)-1]
	round.from = got.From
	for i := range got.List {
		d := &got.List[i]
		if g.failure != nil || g.bytes >= maxGetBytes {
			round.surplus = append(round.surplus, d.Number)
			err = errResponseEnds
			continue
		}
		round.listed = append(round.listed, d.Number)
		g.failure = g.add(d, got.Ready+int64(len(got.List)-1-i))
	}
	return errors.Join(err, g.failure)
}

// add adds a message to the response, with the number of messages that are left behind it.
func (g *getter) add(d *queue.Delivery, left int64) error {
	properties, err := checkProperties(d.Message.Properties)
	if err != nil {
		return err
	}
	size := d.Message.Size()
	if g.bytes <= smallResponse && g.bytes+size > smallResponse {
		if err := g.a.reserveResponse(g.r); err != nil {
			return err
		}
	}
	g.bytes += size
	g.largest = max(g.largest, size)

	payload := d.Message.Body
	if g.Truncate > 0 {
		payload = payload[:min(len(payload), g.Truncate)]
	}
	text, encoding := encodeBytes(payload, g.Encoding == "base64")
	g.list = append(g.list, object{
		"exchange": d.Message.Exchange, "routing_key": d.Message.RoutingKey, "redelivered": d.Count > 1,
		"message_count": left, "properties": properties,
		"payload": text, "payload_encoding": encoding, "payload_bytes": len(d.Message.Body),
	})
	return nil
}

// settle gives the listed messages an outcome, and requeues the others.
func (g *getter) settle(outcome queue.Outcome) {
	for _, round := range g.rounds {
		if round.from == nil {
			continue
		}
		if len(round.listed) > 0 {
			round.from.Settle(outcome, round.listed...)
		}
		if len(round.surplus) > 0 {
			round.from.Settle(queue.Released, round.surplus...)
		}
		round.from.Close()
	}
}
