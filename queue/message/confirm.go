package message

// Confirmer hears what became of the messages that it published. Calls must not block. They may come on any goroutine, also before Publish
// has returned.
type Confirmer interface {
	// Confirmed tells the outcome of messages, each once, by the tags that Publish was given. err is nil when every target has the message
	// on a majority of its replicas; otherwise the publisher gets a nack. tags may be used until Confirmed returns.
	Confirmed(tags []uint64, err error)
}

// OffsetConfirmer is a Confirmer that also learns where its messages are stored.
type OffsetConfirmer interface {
	Confirmer

	// Stored is called before Confirmed for messages that were stored at consecutive offsets from first on. first is -1
	// if the leader is too old to report it. Stored is not called for a message with several targets.
	Stored(tags []uint64, partition int32, first int64)
}

// RetryConfirmer is a Confirmer whose message may be published several times, until all targets have stored it.
type RetryConfirmer interface {
	Confirmer

	// ForTarget wraps the confirmer of one of several targets. It returns nil if the target already has the message.
	ForTarget(target [16]byte, c Confirmer) Confirmer
}
