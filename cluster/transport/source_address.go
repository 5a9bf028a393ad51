package transport

// sourceAddress is the Raft address of the replica that has sent a request. It is immutable.
type sourceAddress struct {
	node    int32
	replica uint64
	text    []byte
}

// source returns the address of a request's sender, which must not be modified. It caches the last one, because nearly
// all requests come from the leader.
func (e *Endpoint) source(node int32, replica uint64) []byte {
	last := e.lastSource.Load()
	if last == nil || last.node != node || last.replica != replica {
		last = &sourceAddress{node, replica, []byte(Address(node, replica))}
		e.lastSource.Store(last)
	}
	return last.text
}
