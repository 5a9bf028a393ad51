package peers

import (
	"sync"
	"time"
)

// longestStop is how long an announced stop is assumed to last if the broker does not connect again. It limits the harm
// of an announcement that is handled only after the broker's next process has connected.
const longestStop = 30 * time.Second

// plannedStops records the brokers that have announced a stop. It is safe for concurrent use.
type plannedStops struct {
	mu      sync.RWMutex // guards brokers
	brokers map[int32]plannedStop
}

// plannedStop is the latest stop of a broker.
type plannedStop struct {
	announced time.Time
	returned  time.Time // zero until the broker connects again
}

// receive handles wire.KindStopping.
func (s *plannedStops) receive(from int32, _ []byte) ([]byte, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.brokers == nil {
		s.brokers = map[int32]plannedStop{}
	}
	s.brokers[from] = plannedStop{announced: time.Now()}
	return nil, nil
}

// connected ends a stop, which must not hide a crash of the broker's next process.
func (s *plannedStops) connected(id int32) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if stop, ok := s.brokers[id]; ok && stop.returned.IsZero() {
		stop.returned = time.Now()
		s.brokers[id] = stop
	}
}

// lasts reports whether a broker has announced a stop since it was last connected.
func (s *plannedStops) lasts(id int32) bool {
	s.mu.RLock()
	defer s.mu.RUnlock()
	stop, ok := s.brokers[id]
	return ok && stop.returned.IsZero()
}

// end returns when a broker's latest stop has ended or is assumed to end, or the zero time if it has announced none.
func (s *plannedStops) end(id int32) time.Time {
	s.mu.RLock()
	defer s.mu.RUnlock()
	stop, ok := s.brokers[id]
	if ok && stop.returned.IsZero() {
		return stop.announced.Add(longestStop)
	}
	return stop.returned
}
