package amqpconn

import (
	"errors"
	"net"

	"github.com/balsa-broker/balsa/internal/memory"
	wire "github.com/balsa-broker/balsa/protocol/amqp"
	"github.com/balsa-broker/balsa/server/listener"
)

// This file charges partial input to the listener's memory budget.

// Reserve takes memory from the budget, and may wait for it. An error ends the connection.
func (c *Conn) Reserve(bytes int) error {
	err := c.Net.Memory.Take(c.WaitCtx, bytes)
	if errors.Is(err, listener.ErrOverBudget) || errors.Is(err, listener.ErrEvicted) {
		return overBudget(err)
	}
	return c.interrupted(err)
}

// Explain replaces the error of a call that WaitCtx has interrupted by the reason why the connection ends.
func (c *Conn) Explain(err error) error {
	if err != nil && c.WaitCtx.Err() != nil {
		return c.interrupted(err)
	}
	return err
}

// interrupted converts the result of a wait with c.WaitCtx.
func (c *Conn) interrupted(err error) error {
	switch {
	case err == nil:
		return nil
	case c.stopping():
		return c.reason
	}
	return net.ErrClosed
}

func overBudget(err error) error { return &wire.Error{Code: wire.ResourceError, Text: err.Error()} }

// Recharge grows or shrinks a memory reservation. *charged is the current size, and is set to the new size.
func (c *Conn) Recharge(charged *int, to int) error {
	if to <= *charged {
		c.Net.Memory.Release(*charged - to)
	} else if err := c.Reserve(to - *charged); err != nil {
		return err
	}
	*charged = to
	return nil
}

// AppendPart adds a frame's payload to an incomplete message. The buffer grows with the bytes that arrive, up to the
// limit, instead of being allocated at a size that the client has announced. The caller frees it with ReleaseParts.
func (c *Conn) AppendPart(parts, part []byte, limit int) ([]byte, error) {
	if size := len(parts) + len(part); size > cap(parts) {
		capacity := min(2*size, limit)
		c.Net.Memory.Expect(limit)
		if err := c.Reserve(capacity - cap(parts)); err != nil {
			return parts, err
		}
		memory.MakeRoom(capacity)
		parts = append(make([]byte, 0, capacity), parts...)
	}
	c.Net.Memory.Received(len(part))
	return append(parts, part...), nil
}

// ReleaseParts returns the memory of a result of AppendPart to the budget.
func (c *Conn) ReleaseParts(parts []byte) {
	c.Net.Memory.Release(cap(parts))
	c.Net.Memory.Consumed(len(parts))
}
