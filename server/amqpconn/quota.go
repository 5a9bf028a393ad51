package amqpconn

import (
	"net"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/service/quota"
)

// AMQP cannot tell a client to slow down, so the byte-rate quotas work by pausing: the broker stops reading from a publisher, and stops delivering
// to a consumer. Bytes are counted for each read from and write to the socket, not for each message.

// meter counts bytes against a quota, and returns how long the client must pause.
func (c *Conn) meter(name string, bytes int) time.Duration {
	quotas := c.s.o.Listener.Quotas()
	if quotas.None() {
		return 0
	}
	id, _ := c.Properties["connection_name"].(string)
	return quotas.Record(name, quota.Client{Principal: c.Identity.Principal, ID: id}, float64(bytes))
}

// throttlePublisher counts what the client has published since the last call, and waits while it is over producer_byte_rate.
func (c *Conn) throttlePublisher() error {
	if c.Unmetered == 0 {
		return nil
	}
	pause := c.meter(meta.QuotaProducerRate, c.Unmetered)
	c.Unmetered = 0
	if pause == 0 {
		return nil
	}
	// The memory account is not paused here. Otherwise a throttled client could keep an incomplete message in memory
	// indefinitely.
	timer := time.NewTimer(pause)
	defer timer.Stop()
	select {
	case <-timer.C:
		return nil
	case <-c.stopped:
		return c.reason
	case <-c.Ctx.Done():
		return net.ErrClosed
	}
}

// meterDeliveries counts delivered bytes, and pauses deliveries while the client is over consumer_byte_rate. Other frames are still written.
func (c *Conn) meterDeliveries(bytes int) {
	pause := c.meter(meta.QuotaConsumerRate, bytes)
	if pause == 0 {
		return
	}
	c.Mu.Lock()
	defer c.Mu.Unlock()
	if c.throttle != nil || c.Ended {
		return
	}
	c.throttle = time.AfterFunc(pause, func() {
		c.Mu.Lock()
		defer c.Mu.Unlock()
		c.throttle = nil
		c.Changed.Broadcast()
		if c.front.Pending(true) && !c.Ended {
			c.StartWriter()
		}
	})
}

// AwaitDeliveryQuota waits until deliveries are no longer paused.
func (c *Conn) AwaitDeliveryQuota() {
	c.Mu.Lock()
	defer c.Mu.Unlock()
	for c.throttle != nil && !c.Gone() && !c.stopping() {
		c.Changed.Wait()
	}
}
