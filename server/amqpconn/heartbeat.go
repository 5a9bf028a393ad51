package amqpconn

import "time"

// StallTime is how long a client may leave its output unread.
const StallTime = 30 * time.Minute

// Heartbeats is what a handshake has agreed on.
type Heartbeats struct {
	Interval time.Duration // the period of the timer
	Send     bool          // a heartbeat follows each interval in which nothing was sent
	Patience time.Duration // how long the client may be silent
	Optional bool          // Patience applies only in the middle of a frame
}

// heartbeatState is the state of the heartbeat timer at its last tick.
type heartbeatState struct {
	Heartbeats

	reads, written uint64
	silent         int // consecutive ticks in which the client sent nothing
	stalled        int // consecutive ticks in which the client read none of the pending output
}

// onTick sends a heartbeat if nothing else was sent, and closes the connection of an unresponsive client.
func (c *Conn) onTick() {
	c.Mu.Lock()
	defer c.Mu.Unlock()
	if c.Ended {
		return
	}
	c.tick.Reset(c.ticks.Interval)
	c.front.Tick()
	if reads := c.reads.Load(); reads != c.ticks.reads || !c.reading.Load() {
		c.ticks.reads, c.ticks.silent = reads, 0
	} else if c.ticks.silent++; c.ticks.silent == 1 && !c.Final {
		_ = c.Net.SetReadDeadline(time.Unix(1, 0)) // wakes the reader, which shrinks its buffer
	}
	moved := c.written != c.ticks.written
	c.ticks.written = c.written
	c.ticks.stalled++
	if moved || !c.writing {
		c.ticks.stalled = 0
	}
	mustSend := !c.ticks.Optional || c.midFrame.Load()
	// While the broker does not read, only a write can show that the client has left.
	beats := c.ticks.Send || (!c.reading.Load() && c.Net.Memory.Stuck())
	reason := ""
	switch {
	case mustSend && time.Duration(c.ticks.silent)*c.ticks.Interval >= c.ticks.Patience:
		reason = "the client sent nothing for two heartbeats"
	case time.Duration(c.ticks.stalled)*c.ticks.Interval > StallTime:
		reason = "the client read nothing for too long"
	case !moved && beats:
		c.beatLocked()
	}
	if reason != "" {
		c.Log.Warn("closing an AMQP connection", "reason", reason)
		c.s.m.silent.Inc()
		go c.Kill()
	}
}

// probe sends a heartbeat while the reader waits. The write fails if the client has left, which ends the connection and
// so frees its messages and exclusive queues.
func (c *Conn) probe() {
	c.Mu.Lock()
	defer c.Mu.Unlock()
	c.beatLocked()
}

// beatLocked sends a heartbeat, unless other output is under way.
func (c *Conn) beatLocked() {
	if c.writing || c.Final || c.Ended {
		return
	}
	c.Out = c.front.AppendHeartbeat(c.Buffer())
	c.ticks.written += uint64(len(c.Out)) // so that the next tick does not count this heartbeat as other traffic
	c.StartWriter()
}
