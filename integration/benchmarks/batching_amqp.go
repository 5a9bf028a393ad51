//go:build benchmarks

package main

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"net"
	"slices"
	"time"

	"github.com/balsa-broker/balsa/protocol/amqp"
	"github.com/balsa-broker/balsa/protocol/amqp10"
)

// The client libraries make a system call for each message, and on a small machine they limit the rate. The clients in
// this file send the same frames, but write only when they have to wait.

var (
	batching10Client  = queueClient{batching, publishBatching10, consumeBatching10}
	batching091Client = queueClient{batching, publishBatching091, consumeBatching091}
)

const batching = ", batching client"

// batchingConn keeps its first error, after which reads return empty frames.
type batchingConn struct {
	net.Conn
	out, in, buffer []byte
	err             error
}

func withBatching(ctx context.Context, addr string, use func(*batchingConn)) error {
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", addr)
	if err != nil {
		return err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	c := &batchingConn{Conn: conn, buffer: make([]byte, 2*amqp.FrameMax)}
	use(c)
	return c.err
}

func (c *batchingConn) fill() {
	if len(c.out) > 0 {
		_, c.err = c.Write(c.out)
		c.out = c.out[:0]
	}
	kept := copy(c.buffer, c.in)
	n, err := c.Read(c.buffer[kept:])
	c.in, c.err = c.buffer[:kept+n], cmp.Or(c.err, err)
}

func nextFrame[F any](c *batchingConn, read func([]byte, int) (F, int, error)) (f F) {
	for size := 0; c.err == nil; c.fill() {
		if f, size, c.err = read(c.in, amqp.FrameMax); size > 0 || c.err != nil {
			c.in = c.in[size:]
			break
		}
	}
	return f
}

func (c *batchingConn) send10(p amqp10.Described) { c.out = amqp10.AppendFrame(c.out, 0, p) }

// await10 skips frames up to one of the given performatives.
func (c *batchingConn) await10(wanted ...amqp10.Descriptor) (f amqp10.Frame) {
	for c.err == nil {
		if f = nextFrame(c, amqp10.ReadFrame); slices.Contains(wanted, f.Performative) {
			break
		}
		if f.Performative >= amqp10.DescribesDetach && f.Performative <= amqp10.DescribesClose {
			c.err = fmt.Errorf("the broker has ended the link: %q", f.Fields)
		}
	}
	return f
}

func (c *batchingConn) header10(header string) {
	c.out = append(c.out, header...)
	nextFrame(c, func(b []byte, _ int) (any, int, error) { return nil, min(len(b)/len(header), 1) * len(header), nil })
}

const guestLogin = "\x00guest\x00guest"

// attach10 returns a flow frame with the broker's initial counters.
func (c *batchingConn) attach10(queue string, receiver bool) amqp10.Flow {
	c.header10(amqp10.SASLHeader)
	c.send10(amqp10.Composite(amqp10.DescribesSASLInit, amqp10.Symbol("PLAIN"), []byte(guestLogin)))
	c.await10(amqp10.DescribesSASLOutcome)
	c.header10(amqp10.Header)
	c.send10((&amqp10.Open{ContainerID: queue, MaxFrameSize: amqp.FrameMax, ChannelMax: 1}).Encode())
	const window = 1 << 30
	c.send10((&amqp10.Begin{IncomingWindow: window, OutgoingWindow: window, HandleMax: 1}).Encode())
	begun, _ := amqp10.ReadBegin(c.await10(amqp10.DescribesBegin).Fields)
	end := amqp10.Terminus{Address: amqp10.QueueAddress(queue)}
	c.send10((&amqp10.Attach{Name: queue, Receiver: receiver, Source: end.Source(), Target: end.Target()}).Encode())
	attached, _ := amqp10.ReadAttach(c.await10(amqp10.DescribesAttach).Fields)
	return amqp10.Flow{
		NextIncomingID: begun.NextOutgoingID, IncomingWindow: window, OutgoingWindow: window,
		HasLink: true, DeliveryCount: attached.DeliveryCount,
	}
}

func randomBody() []byte {
	body := make([]byte, queueMessages.size)
	_, _ = rand.Read(body)
	return body
}

func publishBatching10(ctx context.Context, addr, queue string, count int, limit time.Duration) (stored int, err error) {
	message := amqp10.Append(nil, amqp10.Composite(amqp10.DescribesHeader, true))
	message = amqp10.Append(message, amqp10.Described{Descriptor: amqp10.DescribesData, Value: randomBody()})
	err = withBatching(ctx, addr, func(c *batchingConn) {
		c.attach10(queue, false)
		var sent, credited, window int // numbers of messages, from the start
		for start := time.Now(); stored < count && c.err == nil; {
			f := c.await10(amqp10.DescribesFlow, amqp10.DescribesDisposition)
			if f.Performative == amqp10.DescribesFlow {
				w, _ := amqp10.ReadFlow(f.Fields)
				credited, window = max(credited, int(w.DeliveryCount+w.Credit)), int(w.NextIncomingID+w.IncomingWindow)
			} else {
				d, _ := amqp10.ReadDisposition(f.Fields)
				if outcome, _ := d.State.Descriptor(); outcome != amqp10.DescribesAccepted {
					c.err = cmp.Or(c.err, fmt.Errorf("a message was not accepted: %q", d.State))
				}
				stored += int(d.Last - d.First + 1)
			}
			if time.Since(start) > limit {
				count = sent
			}
			for ; sent < min(count, stored+maxUnconfirmed, credited, window); sent++ {
				c.out = amqp10.AppendTransfer(c.out, 0, &amqp10.Transfer{ID: uint32(sent)}, message)
			}
		}
	})
	return stored, err
}

func consumeBatching10(ctx context.Context, addr, queue string, count int) error {
	return withBatching(ctx, addr, func(c *batchingConn) {
		flow := c.attach10(queue, true)
		flow.Credit = prefetch
		for i := 0; i < count && c.err == nil; i++ {
			if i%(prefetch/10) == 0 {
				c.send10(flow.Encode())
			}
			t, _ := amqp10.ReadTransfer(c.await10(amqp10.DescribesTransfer).Fields)
			flow.DeliveryCount++
			flow.NextIncomingID++
			c.out = amqp10.AppendDisposition(c.out, 0,
				&amqp10.Disposition{Receiver: true, First: t.ID, Last: t.ID, Settled: true, State: amqp10.Accepted})
		}
		c.send10(amqp10.Composite(amqp10.DescribesClose))
		c.await10(amqp10.DescribesClose)
	})
}

// call091 sends a method, and skips its reply.
func (c *batchingConn) call091(channel uint16, method any) {
	c.out = amqp.AppendMethod(c.out, channel, method)
	nextFrame(c, amqp.ReadFrame)
}

func (c *batchingConn) open091() {
	c.out = append(c.out, amqp.Preamble...)
	nextFrame(c, amqp.ReadFrame)
	c.call091(0, &amqp.ConnectionStartOk{Mechanism: "PLAIN", Response: []byte(guestLogin)})
	c.out = amqp.AppendMethod(c.out, 0, &amqp.ConnectionTuneOk{ChannelMax: 1, FrameMax: amqp.FrameMax})
	c.call091(0, &amqp.ConnectionOpen{VirtualHost: "/"})
	c.call091(1, &amqp.ChannelOpen{})
}

func publishBatching091(ctx context.Context, addr, queue string, count int, limit time.Duration) (stored int, err error) {
	properties, body := (&amqp.Properties{DeliveryMode: 2}).Append(nil), randomBody()
	err = withBatching(ctx, addr, func(c *batchingConn) {
		c.open091()
		c.call091(1, &amqp.ConfirmSelect{})
		for sent, start := 0, time.Now(); stored < count && c.err == nil; {
			for ; sent < min(count, stored+maxUnconfirmed); sent++ {
				c.out = amqp.AppendContent(amqp.AppendPublish(c.out, 1, "", queue, false), 1, properties, body, amqp.FrameMax)
			}
			id, arguments, _ := amqp.ReadMethodID(nextFrame(c, amqp.ReadFrame).Payload)
			if id != amqp.IDAck {
				c.err = cmp.Or(c.err, fmt.Errorf("got %v instead of a confirm", id))
			}
			tag, _, _, _ := amqp.ReadAck(arguments)
			stored = int(tag) // one queue confirms in order
			if time.Since(start) > limit {
				count = sent
			}
		}
	})
	return stored, err
}

func consumeBatching091(ctx context.Context, addr, queue string, count int) error {
	return withBatching(ctx, addr, func(c *batchingConn) {
		c.open091()
		c.call091(1, &amqp.BasicQos{PrefetchCount: prefetch})
		c.call091(1, &amqp.BasicConsume{Queue: queue})
		for received := 0; received < count && c.err == nil; {
			if nextFrame(c, amqp.ReadFrame).Kind == amqp.FrameBody {
				received++
				c.out = amqp.AppendAck(c.out, 1, uint64(received), false)
			}
		}
		c.call091(0, &amqp.ConnectionClose{})
	})
}
