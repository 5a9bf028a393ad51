package queue

import (
	"sync/atomic"
	"time"

	"github.com/balsa-broker/balsa/queue/ledger"
)

// Report says how one partition of a queue stands, as its leader sees it.
type Report struct {
	Topic     string    `json:"topic"`
	Partition int32     `json:"partition"`
	Stored    int64     `json:"stored"`            // messages since the queue was declared
	Ready     int64     `json:"ready"`             // messages that no consumer holds
	Held      int64     `json:"held"`              // messages that consumers hold
	Delayed   int64     `json:"delayed,omitempty"` // messages whose time has not come
	Behind    int64     `json:"behind,omitempty"`  // messages that wait for an older one with the same key
	Dead      int64     `json:"dead,omitempty"`    // messages on their way to a dead-letter exchange
	Consumers int       `json:"consumers"`         // that get messages
	Memory    int64     `json:"-"`                 // of the ledger
	Oldest    time.Time `json:"oldest,omitzero"`   // when the oldest message was stored; beside delayed ones, when the next became ready; zero: none
	Total     Traffic   `json:"total"`             // published since the queue was declared, the others since the leader's broker has started
	PerSecond Traffic   `json:"per_second"`        // lately
}

// Reports returns how the queues stand that this broker leads.
func (s *Service) Reports() []Report {
	s.mu.Lock()
	leads := make([]*lead, 0, len(s.leads))
	for _, l := range s.leads {
		leads = append(leads, l)
	}
	s.mu.Unlock()
	reports := make([]Report, 0, len(leads))
	for _, l := range leads {
		if l.leads() {
			reports = append(reports, l.report())
		}
	}
	return reports
}

func (l *lead) report() Report {
	r := Report{Topic: l.queue, Partition: l.key.Partition, PerSecond: l.meter.perSecond()}
	var start, end int64
	var first []ledger.Range
	l.view(func(book *ledger.Ledger) {
		r.Ready, r.Held, r.Delayed, r.Dead, r.Consumers = book.Ready(), book.Unacked(), book.Delayed(), book.Dead(), book.Consumers()
		r.Behind = book.Blocked()
		start, end, r.Memory = book.Start(), book.End(), book.Memory()
		r.Stored, r.Total = end, trafficOf(book)
		if r.Delayed > 0 {
			first = book.OldestReady(1, end)
		}
	})
	switch {
	case len(first) > 0:
		r.Oldest = l.readySince(int64(first[0].First), end)
	case r.Delayed == 0 && r.Ready+r.Held+r.Behind+r.Dead > 0:
		r.Oldest = l.oldest.at(l, start, end)
	}
	return r
}

// readySince returns when a message was stored, or when its delay ended. It returns zero if the message is gone.
func (l *lead) readySince(offset, end int64) time.Time {
	m, err := l.messages.read(l, offset, end)
	limits := l.limits()
	if err != nil || limits == nil {
		return time.Time{}
	}
	return time.UnixMilli(max(m.time, limits.due(&m)))
}

// oldest remembers when the message at the ledger's start was stored. While that message stays, nothing is read again.
type oldest struct{ known atomic.Pointer[storedAt] }

type storedAt struct {
	offset int64
	time   time.Time
}

func (o *oldest) at(l *lead, offset, end int64) time.Time {
	if k := o.known.Load(); k != nil && k.offset == offset {
		return k.time
	}
	b, err := l.log.ReadBatch(offset, end, nil)
	if err != nil {
		return time.Time{} // it was settled meanwhile, or the log is closed
	}
	k := &storedAt{offset, time.UnixMilli(b.MaxTimestamp())} // queues have LogAppendTime
	o.known.Store(k)
	return k.time
}

// waiting returns how many messages of this broker's publishers are not stored yet, and for how long the first of them has waited.
func (s *Service) waiting() (messages int64, longest time.Duration) {
	s.pipeMu.RLock()
	defer s.pipeMu.RUnlock()
	now := time.Now()
	for _, p := range s.pipes {
		p.mu.Lock()
		if p.running {
			messages += int64(p.next.count) + int64(p.sending)
			for i := range p.full {
				messages += int64(p.full[i].count)
			}
			if p.sending > 0 {
				longest = max(longest, now.Sub(p.since))
			}
		}
		p.mu.Unlock()
	}
	return messages, longest
}
