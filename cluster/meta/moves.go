package meta

// A move takes the queues of a RabbitMQ into this cluster, with one link for each. Its definition is a parameter
// in the home of its owner, and has a LinkState like that of a shovel.

import (
	"encoding/json"
	"slices"
)

// MoveComponent is the component of a move's definition. Unlike LinkComponents, it is not part of RabbitMQ's API.
const MoveComponent = "move"

const (
	moveQueueComponent    = "move-queue"    // the value is a MovedQueue
	movePositionComponent = "move-position" // keyed by a stream of this cluster; the value is a movePosition
)

// MoveKey returns the key of a move's definition.
func MoveKey(home, name string) ParameterKey {
	return ParameterKey{Component: MoveComponent, VHost: home, Name: name}
}

// MovedQueue is a queue or stream of a move. It has the same name at both ends.
type MovedQueue struct {
	Move   string `json:"move"`
	From   string `json:"from"` // the virtual host at the source
	To     string `json:"to"`   // the virtual host in this cluster
	Name   string `json:"name"`
	Stream bool   `json:"stream,omitempty"`
	// Dropped is set if the move no longer takes the queue's messages. Those that it has taken must still move back.
	Dropped bool `json:"dropped,omitempty"`
}

// Parameter returns the change that adds the queue to its move.
func (q MovedQueue) Parameter(home string) Parameter {
	encoded, _ := json.Marshal(q) // cannot fail
	key := ParameterKey{Component: moveQueueComponent, VHost: home, Name: LinkDigest(string(encoded))}
	return Parameter{key, string(encoded)}
}

// MovedQueues returns the queues of all moves, by the keys of their definitions.
func (p *Parameters) MovedQueues() map[ParameterKey][]MovedQueue {
	all := map[ParameterKey][]MovedQueue{}
	for _, stored := range p.Of(moveQueueComponent) {
		var q MovedQueue
		if json.Unmarshal([]byte(stored.Value), &q) == nil {
			key := MoveKey(stored.VHost, q.Move)
			all[key] = append(all[key], q)
		}
	}
	return all
}

// IsMoved reports whether a move has a queue of this cluster. It takes time in proportion to the queues of all moves.
func (p *Parameters) IsMoved(name QueueName) bool {
	for _, queues := range p.MovedQueues() {
		if slices.ContainsFunc(queues, func(q MovedQueue) bool { return q.To == name.VHost && q.Name == name.Name }) {
			return true
		}
	}
	return false
}

// movePosition says how far a stream was copied. It outlasts its move, so that a later one copies nothing twice.
type movePosition struct {
	Copy   string `json:"copy"` // the ID of the topic
	Source string `json:"source"`
	Next   int64  `json:"next"`
}

func movePositionKey(stream *Topic) ParameterKey {
	return ParameterKey{Component: movePositionComponent, VHost: stream.Queue.VHost, Name: stream.Queue.Name}
}

// MovePosition returns the change that records the next offset to copy from a source into a declared stream.
func MovePosition(stream *Topic, source string, next int64) Parameter {
	encoded, _ := json.Marshal(movePosition{stream.ID.String(), source, next}) // cannot fail
	return Parameter{movePositionKey(stream), string(encoded)}
}

// MovedUpTo returns the last offset that MovePosition has recorded for the stream and the source, or 0.
func (p *Parameters) MovedUpTo(stream *Topic, source string) int64 {
	var at movePosition
	_ = json.Unmarshal([]byte(p.Get(movePositionKey(stream))), &at) // without a position, the copy begins at the start
	if at.Copy != stream.ID.String() || at.Source != source {
		return 0
	}
	return at.Next
}
