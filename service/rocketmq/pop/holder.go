package pop

import (
	"context"
	"hash/fnv"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
)

// A push consumer names no invisible time, and expects to keep its messages for as long as it runs. The ledger names it
// as their holder, and the leader asks the gateways whether it is alive (renewal.go). No gateway remembers a message,
// so the consumer can move to another one.

// silenceTime is how long a consumer counts as alive without a request. Clients send a heartbeat every 10 s.
const silenceTime = 30 * time.Second

// HolderID has a hash of the consumer in its upper 48 bits. The others identify the connection on which a message was
// sent. They are cleared when that connection has outlived the delivery, which shows that the message has arrived.
type HolderID uint64

func (id HolderID) consumer() HolderID { return id &^ 0xffff }

// Holder is a push consumer's connection to this gateway. Its methods may be called concurrently.
type Holder struct {
	s     *Service
	group string

	// s.holders.mu guards these fields.
	id      HolderID
	heard   time.Time
	sources map[meta.PartitionKey]bool // the partitions that have delivered to it
}

// holders has the push consumers that are connected to this gateway.
type holders struct {
	mu         sync.Mutex // guards byConsumer and the holders
	byConsumer map[HolderID][]*Holder
}

// Hold registers a connection of a push consumer. The name must identify the consumer and its user in the whole
// cluster. The caller must close the result.
func (s *Service) Hold(group, name string) *Holder {
	hash := fnv.New64a()
	hash.Write(appendString(appendString(nil, group), name))
	consumer := HolderID(hash.Sum64()<<16 | 1<<63)
	h := &Holder{s: s, group: group, heard: time.Now(), sources: map[meta.PartitionKey]bool{}}
	h.id = consumer | (1 + rand.N[HolderID](0xffff))

	s.holders.mu.Lock()
	defer s.holders.mu.Unlock()
	s.holders.byConsumer[consumer] = append(s.holders.byConsumer[consumer], h)
	return h
}

// Heard notes a sign of life, and returns the ID for the consumer's next delivery.
func (h *Holder) Heard() HolderID {
	h.s.holders.mu.Lock()
	defer h.s.holders.mu.Unlock()
	h.heard = time.Now()
	return h.id
}

// Missed notes that the consumer has not received a response. Its recent deliveries are then not renewed.
func (h *Holder) Missed() {
	h.s.holders.mu.Lock()
	defer h.s.holders.mu.Unlock()
	h.id = h.id.consumer() | (1 + h.id&0xffff%0xffff)
}

// Received notes that the consumer has messages of a partition.
func (h *Holder) Received(key meta.PartitionKey) {
	h.s.holders.mu.Lock()
	defer h.s.holders.mu.Unlock()
	h.sources[key] = true
}

// Close ends the connection's registration. The messages stay invisible, because the consumer may connect again.
func (h *Holder) Close() {
	x := &h.s.holders
	x.mu.Lock()
	defer x.mu.Unlock()
	consumer := h.id.consumer()
	x.byConsumer[consumer] = slices.DeleteFunc(x.byConsumer[consumer], func(other *Holder) bool { return other == h })
	if len(x.byConsumer[consumer]) == 0 {
		delete(x.byConsumer, consumer)
	}
}

// Release gives back the messages of a consumer that stops. Those that it cannot give back return when they are due.
func (h *Holder) Release(ctx context.Context) {
	h.s.holders.mu.Lock()
	keys, consumer := slices.Collect(maps.Keys(h.sources)), h.id.consumer()
	h.s.holders.mu.Unlock()

	byLeader := map[int32][]meta.PartitionKey{}
	for _, key := range keys {
		if leader, ok := h.s.o.Node.Leader(key.Topic, key.Partition); ok {
			byLeader[leader.Node] = append(byLeader[leader.Node], key)
		}
	}
	var all sync.WaitGroup
	for node, keys := range byLeader {
		all.Go(func() { _, _ = methodRelease.Call(ctx, h.s.o.Node, node, release{h.group, consumer, keys}) })
	}
	all.Wait()
}

var methodAlive = method[[]HolderID, []HolderID]("alive")

// serveAlive returns those of the given holders that are connected to this gateway.
func (s *Service) serveAlive(_ context.Context, ids []HolderID) ([]HolderID, error) {
	s.holders.mu.Lock()
	defer s.holders.mu.Unlock()
	return slices.DeleteFunc(ids, func(id HolderID) bool {
		return !slices.ContainsFunc(s.holders.byConsumer[id.consumer()], func(h *Holder) bool {
			return (id == h.id || id == id.consumer()) && time.Since(h.heard) < s.scaled(silenceTime)
		})
	}), nil
}
