package amqpconn

import "github.com/balsa-broker/balsa/service/gateway"

// Version returns the front end for a new connection, or nil if the protocol header belongs to another version of AMQP.
type Version func(c *Conn, header string) FrontEnd

// FrontEnd is the part of a connection that depends on the version of AMQP.
type FrontEnd interface {
	// Name returns the name under which the gateway knows this version.
	Name() gateway.FrontEnd

	// The reader goroutine calls these methods.

	// Serve runs the connection, from after the protocol header until only the socket is left to close.
	Serve()
	// FrameSize returns the size that the frame at the start of b announces, or 0.
	FrameSize(b []byte) int
	// Resume is called when a read is interrupted. It reports whether it has handled any frames that were put aside.
	Resume() (bool, error)

	// The writer goroutine calls these methods in this order, and holds Conn.Mu for the first two.

	// Pending reports whether there may be more to write than Conn.Out.
	Pending() bool
	// Collect appends the confirms that are due, and selects the consumers for AppendDeliveries.
	Collect(b []byte) []byte
	// AppendDeliveries appends messages until b has about WriteAt bytes.
	AppendDeliveries(b []byte) []byte
	// Written is called after a successful write.
	Written()

	// Any goroutine may call these methods after Conn.Open, and holds Conn.Mu.

	AppendHeartbeat(b []byte) []byte
	// Tick is called at each Heartbeats.Interval.
	Tick()
	// Blocked reports that the broker has stopped storing the client's messages, or with nil that it has resumed.
	Blocked(reason *string)
	// ChannelCount returns the number of channels or sessions.
	ChannelCount() int
	// Describe fills in the protocol and the channels.
	Describe(*ConnectionInfo)
}
