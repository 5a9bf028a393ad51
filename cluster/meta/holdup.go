package meta

import "github.com/balsa-broker/balsa/internal/holdup"

// Holdup names the topic as its users know it, for the list of what a broker holds back. The receiver may be nil.
func (t *Topic) Holdup(reason holdup.Reason) holdup.Holdup {
	switch {
	case t == nil:
		return holdup.Holdup{Reason: reason}
	case t.Queue != nil:
		return holdup.Holdup{VHost: t.Queue.VHost, Queue: t.Queue.Name, Reason: reason}
	}
	return holdup.Holdup{Queue: t.Name, Reason: reason}
}
