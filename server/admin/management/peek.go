package management

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"strconv"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/service/auth"
	"github.com/balsa-broker/balsa/service/queue"
)

// The limits of one peek request. A request stops reading messages once their sizes add up to maxPeekBytes.
const (
	maxPeek      = 1000
	maxPeekBytes = 8 << 20
)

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
	count, err := peekCount(r)
	if err != nil {
		return nil, err
	}

	// Most peeks are small, and need no reservation. A larger one starts again, to hold nothing while it waits.
	list, size, err := a.peekPartitions(r, t, queue.PeekLimit{Messages: count, Bytes: smallResponse, Cut: true})
	if err != nil || size < smallResponse {
		return list, err
	}
	if err := a.reserveResponse(r); err != nil {
		return nil, err
	}
	list, _, err = a.peekPartitions(r, t, queue.PeekLimit{Messages: count, Bytes: maxPeekBytes})
	return streamed{list}, err
}

// describePeeked returns objects that have the same JSON as the messages.
func describePeeked(list []api.Peeked) []object {
	objects := make([]object, len(list))
	for i, m := range list {
		objects[i] = object{
			"offset": m.Offset, "exchange": m.Exchange, "routing_key": m.RoutingKey,
			"properties": m.Properties, "body": m.Body,
		}
	}
	return objects
}

// peekPartitions reads one partition after the other until it reaches the limit. It also returns the messages' size.
func (a *handlers) peekPartitions(r *http.Request, t *meta.Topic, limit queue.PeekLimit) ([]api.Peeked, int, error) {
	list, size := []api.Peeked{}, 0
	for i := 0; i < len(t.Partitions) && len(list) < limit.Messages && size < limit.Bytes; i++ {
		piece, err := a.peekPartition(r, t, int32(i), queue.PeekLimit{
			Messages: limit.Messages - len(list), Bytes: limit.Bytes - size, Cut: limit.Cut,
		})
		if err != nil {
			return nil, 0, err
		}
		list = append(list, piece...)
		size += peekedBytes(piece)
	}
	return list, size, nil
}

func (a *handlers) peekPartition(r *http.Request, t *meta.Topic, i int32, limit queue.PeekLimit) ([]api.Peeked, error) {
	l, ok := a.Node.Leader(t.ID, i)
	if !ok {
		return nil, unavailable("the queue has no leader at the moment")
	}
	if l.Node == a.Node.Self() {
		return peekHere(r, t, i, limit)
	}
	path := fmt.Sprintf("%s/%s/%d?count=%d&bytes=%d&cut=%t",
		LocalQueues, t.Name, i, limit.Messages, limit.Bytes, limit.Cut)
	return a.peekAt(r, l.Node, path)
}

func peekedBytes(list []api.Peeked) (size int) {
	for _, m := range list {
		size += len(m.Properties) + len(m.Body)
	}
	return size
}

// peekAt reads a path of peekOwn at another broker, which does not know the client.
func (a *handlers) peekAt(r *http.Request, broker int32, path string) (list []api.Peeked, err error) {
	right := auth.OnQueue(consume, pathValue(r, "vhost"), pathValue(r, "name"))
	err = sessionOf(r.Context()).Read(r.Context(), requestName(r), right, func() (bytes int, err error) {
		err = a.Peer(broker).Get(r.Context(), path, &list)
		return peekedBytes(list), err
	})
	if _, refused := errors.AsType[*api.Error](err); refused {
		err = unavailable("the queue has another leader now; try again")
	}
	return list, err
}

// peekOwn serves another broker's peek at a partition that this broker leads. The other broker holds the
// reservation: if this one took another, two brokers could wait for each other.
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
	bytes, err := strconv.Atoi(r.URL.Query().Get("bytes"))
	if err != nil {
		return nil, badRequest("the parameter bytes must be a number")
	}
	limit := queue.PeekLimit{Messages: n, Bytes: min(bytes, maxPeekBytes), Cut: r.URL.Query().Get("cut") == "true"}
	list, err := peekHere(r, t, int32(partition), limit)
	return streamed{list}, err
}

func peekHere(r *http.Request, t *meta.Topic, partition int32, limit queue.PeekLimit) ([]api.Peeked, error) {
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
