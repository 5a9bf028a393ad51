package message

// Confirmer receives the outcomes of published messages. Its methods must not block. They may be called on any
// goroutine, even before Publish returns.
type Confirmer interface {
	// Confirmed reports each message once, by the tag that was passed to Publish. err is nil if every target has
	// committed the message. tags is valid only during the call.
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
