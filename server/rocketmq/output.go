package rocketmq

import (
	"context"
	"errors"
	"time"

	"github.com/balsa-broker/balsa/internal/buffers"
	"github.com/balsa-broker/balsa/internal/memory"
	wire "github.com/balsa-broker/balsa/protocol/rocketmq"
)

const (
	// writeTime is how long a client may take to read one write.
	writeTime = 2 * time.Minute
	// keptOutput is the largest output buffer that an idle connection keeps.
	keptOutput = memory.Small
	// maxUnwrittenRequests is the amount of unwritten output above which the broker sends the client no requests.
	maxUnwrittenRequests = 8 << 20
)

var errUnreachable = errors.New("the client has disconnected or does not read its connection")

// output is what a connection has to write, and the broker's requests that await a response. conn.mu guards it.
type output struct {
	out     []byte // whole frames
	spare   []byte // an empty buffer for out
	writing bool   // the writer goroutine is running

	opaque int32
	asked  map[int32]chan *wire.Command
}

// postLocked appends frames to the output. It never blocks. The caller holds mu.
func (c *conn) postLocked(appendFrames func(dst []byte) []byte) {
	if c.killed {
		return
	}
	c.out = appendFrames(c.out)
	if !c.writing {
		c.writing = true
		c.s.workers.Go(c.writeOutput)
	}
}

// writeOutput is the writer goroutine. It runs only while there is output, and writes all of it at once.
func (c *conn) writeOutput() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for len(c.out) > 0 {
		frames := c.out
		c.out, c.spare = c.spare, nil
		c.changed.Broadcast()
		c.mu.Unlock()
		if cap(frames) > keptOutput {
			c.write(nil, frames, buffers.PutBytes)
			frames = nil
		} else {
			c.write(nil, frames, nil) // A buffer this small is never taken over.
		}
		c.mu.Lock()
		c.spare = frames[:0]
	}
	if cap(c.out) > keptOutput {
		c.out = nil
	}
	c.writing = false
	c.changed.Broadcast()
}

// write writes head and body, which together are whole frames, and takes over the body as listener.Conn.Deliver does. A
// failure ends the connection.
func (c *conn) write(head, body []byte, recycle func([]byte)) {
	_ = c.nc.SetWriteDeadline(time.Now().Add(writeTime))
	n, err := c.nc.Deliver(head, body, recycle)
	c.sent.Add(int64(n))
	if err != nil {
		c.kill()
	}
}

// notify sends the client a request that gets no response. It never blocks, and returns false if the request was
// dropped.
func (c *conn) notify(code wire.Code, body []byte, fields ...wire.Field) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.requestLocked(&wire.Command{Code: code, Flag: wire.FlagOneWay, Fields: fields, Body: body})
}

// ask sends the client a request, and waits for the response.
func (c *conn) ask(ctx context.Context, code wire.Code, body []byte, fields ...wire.Field) (*wire.Command, error) {
	request, response := &wire.Command{Code: code, Fields: fields, Body: body}, make(chan *wire.Command, 1)
	c.mu.Lock()
	if !c.requestLocked(request) {
		c.mu.Unlock()
		return nil, errUnreachable
	}
	if c.asked == nil {
		c.asked = map[int32]chan *wire.Command{}
	}
	c.asked[request.Opaque] = response
	c.mu.Unlock()
	defer func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		delete(c.asked, request.Opaque)
	}()
	select {
	case answer := <-response:
		return answer, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	case <-c.ctx.Done():
	}
	select {
	case answer := <-response: // the client answered and then disconnected
		return answer, nil
	default:
		return nil, errUnreachable
	}
}

func (c *conn) requestLocked(request *wire.Command) bool {
	if c.killed || c.link != nil || len(c.out) > maxUnwrittenRequests {
		return false
	}
	c.opaque++
	request.Opaque, request.Version, request.Encoding = c.opaque, wire.BrokerVersion, c.client.encoding
	c.postLocked(request.Append)
	return true
}

// receiveResponse passes a client's response to ask. A response that nobody waits for is dropped.
func (c *conn) receiveResponse(response *wire.Command) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if waiting := c.asked[response.Opaque]; waiting != nil {
		delete(c.asked, response.Opaque)
		waiting <- new(response.Clone())
	}
}
