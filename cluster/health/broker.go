package health

import (
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
)

// Presence is what gossip, pings and refused connections show of a broker.
type Presence struct {
	Alive bool
	// Silent is set if a live broker has just stopped sending pings, so that a request to it may time out. This is the
	// earliest sign of failure. It is used to avoid sending a client back to a broker that the client has just given up
	// on. If the pings stay away but the broker is not declared down, only its link to this broker has failed, and
	// Silent becomes false again after a few seconds.
	Silent bool
	// DownSince is when the broker went down. It is zero if the broker is alive, or was never seen alive.
	DownSince time.Time
}

// Broker is what this broker knows about a broker of the cluster, which may be this one.
type Broker struct {
	Presence
	State   State
	EndedAt *meta.Image // the metadata when the broker's process was found to have ended; otherwise nil
}

// Works reports whether the broker is alive and has shown that it works: it exchanges messages with this broker on the
// cluster port, its disk completes syncs, and it applies the metadata.
func (b Broker) Works() bool { return b.Alive && b.State == Working }

// Sick reports whether the broker is alive but known not to work. A broker that has just been discovered neither works
// nor is sick.
func (b Broker) Sick() bool { return b.Alive && b.State.Sick() }

// Ended reports whether the broker's process is known to have ended. A broker that is merely unreachable may still
// serve its clients.
func (b Broker) Ended() bool { return b.EndedAt != nil }

// EndedAfter reports whether the end of the broker's process was detected after a topic was created. A topic that was
// created later may belong to a new process of that broker, which this broker has not seen yet.
func (b Broker) EndedAfter(topic meta.TopicID) bool {
	return b.Ended() && b.EndedAt.TopicByID(topic) != nil
}
