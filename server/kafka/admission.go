package kafka

import (
	"net"
	"strings"
)

// This file has what a connection does while the broker is nearly out of memory.

// checkAdmission refuses a new connection at its first request, unless it belongs to one of Balsa's commands. Kafka's
// protocol has no error for that, so the reason is only logged. Any client can claim the ID, which is harmless, because
// the listener bounds the number of such connections.
func (k *conn) checkAdmission(clientID string) error {
	command := strings.HasPrefix(clientID+"-", "balsa-") && !strings.HasPrefix(clientID, "balsa-mirror-")
	err := k.link.CheckAdmission(command)
	if err == nil {
		err = k.client.Connect(k.ctx, k.client.Space().VHost())
	}
	if err == nil {
		return nil
	}
	k.log.Warn("connection refused", "err", err)
	k.s.m.refused.Inc()
	return net.ErrClosed
}

// pace slows Produce requests, which stay in the socket meanwhile.
func (k *conn) pace(size int) error {
	if !k.trickle.Due(k.s.memory, size) {
		return nil
	}
	return k.trickle.Wait(k.waitCtx)
}
