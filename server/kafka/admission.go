package kafka

import (
	"math"
	"net"
	"strings"
)

// This file has what a connection does while the broker is nearly out of memory, or its team has too many connections.

// checkAdmission refuses a new connection at its first request, unless it belongs to one of Balsa's commands. Kafka's
// protocol has no error for that, so the reason is only logged. Any client can claim the ID, which is harmless, because
// the listener bounds the number of such connections.
func (k *conn) checkAdmission(clientID string) error {
	command := strings.HasPrefix(clientID+"-", "balsa-") && !strings.HasPrefix(clientID, "balsa-mirror-")
	err := k.link.CheckAdmission(command)
	if err == nil {
		err = k.joinTeam()
	}
	if err == nil {
		return nil
	}
	return k.refuse(err)
}

// joinTeam counts the connection against the limit of its team, unless it is counted already. The console's requests do
// not count, so that an administrator can close connections there.
func (k *conn) joinTeam() error {
	if k.relayed {
		return nil
	}
	return k.client.Connect(k.ctx, k.client.Space().VHost())
}

// refuse logs why a connection is not admitted, and returns the error that closes it.
func (k *conn) refuse(reason error) error {
	k.log.Warn("connection refused", "err", reason)
	k.s.m.refused.Inc()
	return net.ErrClosed
}

// retriesRefusedLogin reports whether a client is known to show a retriable error of SaslAuthenticate, and to connect
// again. Others, such as KafkaJS, give up after any error of that request, so their connections are only closed.
func (k *conn) retriesRefusedLogin(l *loginRequest) bool {
	// Java's client names its software only after the login, but it reserves the highest correlation IDs for SASL.
	const firstReservedByJava = math.MaxInt32 - 7
	software, _, _ := strings.Cut(loadText(&k.activity.software), " ")
	return l.header.CorrelationID >= firstReservedByJava || software == "kgo" || software == "balsa"
}

// pace slows Produce requests, which stay in the socket meanwhile.
func (k *conn) pace(size int) error {
	if !k.trickle.Due(k.s.memory, size) {
		return nil
	}
	return k.trickle.Wait(k.waitCtx)
}
