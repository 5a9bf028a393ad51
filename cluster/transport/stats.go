package transport

import "sync/atomic"

// counts holds the counters that Stats reports.
type counts struct {
	sent, received                          [classElection + 1]atomic.Uint64
	lost, dialFailures, timeouts, overloads atomic.Uint64
}

// Stats of a Mux. Counters are since the start.
type Stats struct {
	Connected int // brokers with a live, direct outbound link
	// Sent and Received are bytes by class of connection: "control" (heartbeats, votes, calls), "data" (entries),
	// "snapshot". Election connections count as "control". Handshakes are not counted.
	Sent, Received map[string]uint64
	Lost           uint64 // links that broke
	DialFailures   uint64 // attempts to connect that failed
	Timeouts       uint64 // requests to other brokers that had no answer in time
	Overloads      uint64 // requests of other brokers that were refused because a queue or the memory for entries was full
	WaitingBytes   int64  // bytes of received entries that wait for Raft
	Calls          int    // inbound calls in progress
}

// Stats returns the current values. They are not read atomically.
func (m *Mux) Stats() Stats {
	s := Stats{
		Sent: map[string]uint64{}, Received: map[string]uint64{}, Lost: m.counts.lost.Load(), DialFailures: m.counts.dialFailures.Load(),
		Timeouts: m.counts.timeouts.Load(), Overloads: m.counts.overloads.Load(), WaitingBytes: m.o.Memory.Receiving.Used(), Calls: len(m.calls),
	}
	for _, c := range []connClass{classControl, classData, classSnapshot} {
		s.Sent[c.String()], s.Received[c.String()] = m.counts.sent[c].Load(), m.counts.received[c].Load()
	}
	s.Sent[classControl.String()] += m.counts.sent[classElection].Load()
	s.Received[classControl.String()] += m.counts.received[classElection].Load()
	m.mu.RLock()
	defer m.mu.RUnlock()
	for _, p := range m.peers {
		if l := p.connected(); l != nil && l.via == direct {
			s.Connected++
		}
	}
	return s
}
