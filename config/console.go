package config

import (
	"slices"
	"time"
)

// Values of balsa.console.anonymous.access.
const (
	ConsoleLoopback   = "loopback"
	ConsoleEverywhere = "everywhere"
	ConsoleNowhere    = "nowhere"
)

// ConsoleAnonymous says from where unauthenticated visitors may read records and make changes.
func (b *Broker) ConsoleAnonymous() string { return b.v["balsa.console.anonymous.access"] }

// ConsoleHosts are additional host names under which browsers reach the broker.
func (b *Broker) ConsoleHosts() []string { return SplitList(b.v["balsa.console.hosts"]) }

// ConsoleSession is how long a login to the console lasts.
func (b *Broker) ConsoleSession() time.Duration { return b.ms("balsa.console.session.ms") }

// ConsumerStuckAfter is how long a consumer may make no progress before the cluster diagnosis reports it as stuck.
func (b *Broker) ConsumerStuckAfter() time.Duration { return b.ms("balsa.consumer.stuck.ms") }

// OpenListener reports whether any Kafka listener serves unauthenticated clients.
func (b *Broker) OpenListener() bool {
	return slices.ContainsFunc(listenersOf(b.v["listeners"], ""), b.IsOpen)
}
