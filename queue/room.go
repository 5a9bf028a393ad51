package queue

const (
	// windowBytes is what a leader sends to a consumer before it waits for the gateway to say that there is room. The gateway says so when
	// the client has taken all, and at least goOnBytes have come.
	windowBytes = 1 << 20
	goOnBytes   = windowBytes / 2
	// bufferLimit bounds the messages that wait at a broker for all of its clients, but for one message of each consumer.
	bufferLimit = 256 << 20
	// bufferShare is the part of what is left of bufferLimit that one consumer may take.
	bufferShare = 256
)

// window is how many bytes may wait for a consumer now. It shrinks while clients read nothing, and it is never 0: a client that reads gets at
// least one message after the other.
func (s *Service) window() int {
	return int(min(max((s.bufferLimit.Load()-s.buffered.Load())/bufferShare, 1), windowBytes))
}
