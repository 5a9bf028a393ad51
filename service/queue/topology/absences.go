package topology

import (
	"sync"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
)

// longestPause is how long the queues of a fenced broker are kept unless its process is known to have ended. Their
// publishers wait meanwhile, and their names cannot be declared elsewhere. RabbitMQ gives up on a node after about the
// same time.
const longestPause = time.Minute

// absences decides when a fenced broker is given up, so that its queues that are not durable are deleted. Until then
// it may only be paused or cut off, and still have their messages. It is safe for concurrent use.
type absences struct {
	mu      sync.Mutex // guards brokers
	brokers map[int32]absence
}

type absence struct {
	since time.Time // when this broker first saw the other one fenced
	over  bool      // the other broker was given up
}

// follow is called periodically. It reports whether another broker was given up since the last call.
func (a *absences) follow(img *meta.Image, ended func(broker int32) bool) (givenUp bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	before := a.brokers
	a.brokers = map[int32]absence{}
	for id, b := range img.Brokers {
		if !b.Fenced {
			continue
		}
		now, known := before[id]
		if !known {
			now.since = time.Now()
		}
		now.over = ended(id) || time.Since(now.since) >= longestPause
		givenUp = givenUp || (now.over && !before[id].over)
		a.brokers[id] = now
	}
	return givenUp
}

func (a *absences) isOver(broker int32) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.brokers[broker].over
}
