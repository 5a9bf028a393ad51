// Package traffic counts the messages of one broker's RocketMQ clients, over the spans of time that RocketMQ's tools
// show. It stores nothing, and runs no goroutine.
package traffic

import (
	"maps"
	"math"
	"sync"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
)

const (
	// maxKeys limits the keys that are counted. Each needs about 1 KiB.
	maxKeys = 30_000
	day     = 24 * time.Hour
)

// Kind is a kind of traffic.
type Kind int

const (
	Sends Kind = iota
	Pulls
	SendBacks
)

// Key selects traffic. Sends have no group. The topic of a team has a qualified name.
type Key struct {
	Kind         Kind
	Topic, Group string
}

// Stats is the recent traffic of a Key.
type Stats struct{ Minute, Hour, Day Sum }

// LatencyClasses are the classes in which RocketMQ counts how long sends take.
var LatencyClasses = [...]struct {
	Name        string
	belowMillis int64
}{
	{"<=0ms", 1},
	{"0~10ms", 10},
	{"10~50ms", 50},
	{"50~100ms", 100},
	{"100~200ms", 200},
	{"200~500ms", 500},
	{"500ms~1s", 1000},
	{"1~2s", 2000},
	{"2~3s", 3000},
	{"3~4s", 4000},
	{"4~5s", 5000},
	{"5~10s", 10_000},
	{"10s~", math.MaxInt64},
}

// Totals describes all sends or all pulls with messages.
type Totals struct {
	Total                        Sum    // since the start
	BeforeToday, BeforeYesterday int64  // Total.Messages at the last two midnights, in local time
	Recent                       [3]Sum // ten seconds, one minute and ten minutes
}

// Broker is the traffic of the whole broker, or a team's part of it.
type Broker struct {
	Started                  time.Time
	Sends, Pulls             Totals
	EmptyPulls               [3]Sum                     // like Totals.Recent, with one message for each pull
	Latencies                [len(LatencyClasses)]int64 // the sends of the last minute
	SlowestSend, SlowestRead time.Duration
}

// Meter counts traffic. Its methods may be called concurrently.
type Meter struct {
	mu       sync.Mutex // guards the fields below
	started  time.Time
	midnight time.Time // the next one
	all      *tally
	teams    map[string]*tally // by virtual host, from its first traffic on
	keys     map[Key]*windows
	overflow time.Time // when a key was last left out
}

func newSeries() *windows { return &windows{{length: time.Minute}, {length: time.Hour}, {length: day}} }

// New returns a Meter that starts now.
func New() *Meter {
	now := time.Now()
	return &Meter{
		started: now, midnight: time.Date(now.Year(), now.Month(), now.Day()+1, 0, 0, 0, 0, now.Location()),
		all: newTally(), teams: map[string]*tally{}, keys: map[Key]*windows{},
	}
}

// advanceLocked returns the time since the start. After midnight it begins a new day, and forgets the idle keys.
func (m *Meter) advanceLocked() time.Duration {
	clock := time.Now()
	now := clock.Sub(m.started)
	for ; !clock.Before(m.midnight); m.midnight = m.midnight.AddDate(0, 0, 1) {
		m.all.beginDay()
		for _, t := range m.teams {
			t.beginDay()
		}
		maps.DeleteFunc(m.keys, func(_ Key, x *windows) bool { return x[2].sum(now).Requests == 0 })
	}
	return now
}

func (m *Meter) addLocked(now time.Duration, key Key, c counts) {
	x := m.keys[key]
	if x == nil {
		if len(m.keys) >= maxKeys {
			m.overflow = time.Now()
			return
		}
		x = newSeries()
		m.keys[key] = x
	}
	x.add(now, c)
}

// talliesLocked calls add for each tally that includes the traffic of a topic.
func (m *Meter) talliesLocked(topic string, add func(*tally)) {
	add(m.all)
	team := meta.QualifierOf(topic)
	if team == meta.DefaultVHost {
		return
	}
	if m.teams[team] == nil {
		m.teams[team] = newTally()
	}
	add(m.teams[team])
}

// tallyLocked returns the traffic that the clients of a virtual host see. Those of the default one see all.
func (m *Meter) tallyLocked(vhost string) *tally {
	if vhost == meta.DefaultVHost {
		return m.all
	}
	if t := m.teams[vhost]; t != nil {
		return t
	}
	return newTally()
}

// Sweep forgets the traffic of deleted topics and teams. Call it periodically.
func (m *Meter) Sweep(deletedTopic, deletedTeam func(name string) bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.advanceLocked()
	maps.DeleteFunc(m.keys, func(k Key, _ *windows) bool { return deletedTopic(k.Topic) })
	maps.DeleteFunc(m.teams, func(team string, _ *tally) bool { return deletedTeam(team) })
}

// Send describes a request that stores messages.
type Send struct {
	Topic           string
	Messages, Bytes int
	Began           time.Time
}

// Stored counts a send that has succeeded.
func (m *Meter) Stored(s Send) {
	c := counts{1, int64(s.Messages), int64(s.Bytes)}
	m.mu.Lock()
	defer m.mu.Unlock()
	now := m.advanceLocked()
	m.addLocked(now, Key{Kind: Sends, Topic: s.Topic}, c)
	took := now - s.Began.Sub(m.started)
	m.talliesLocked(s.Topic, func(t *tally) { t.stored(now, c, took) })
}

// Pulled counts the response to a pull, which may have no messages.
func (m *Meter) Pulled(topic, group string, messages, bytes int, readTime time.Duration) {
	c := counts{1, int64(messages), int64(bytes)}
	m.mu.Lock()
	defer m.mu.Unlock()
	now := m.advanceLocked()
	if messages > 0 {
		m.addLocked(now, Key{Pulls, topic, group}, c)
	}
	m.talliesLocked(topic, func(t *tally) { t.pulled(now, c, readTime) })
}

// SentBack counts a message of a topic that a group has failed to process.
func (m *Meter) SentBack(topic, group string, bytes int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.addLocked(m.advanceLocked(), Key{SendBacks, topic, group}, counts{1, 1, int64(bytes)})
}

// Read returns the traffic of a key. counted is false if the key may have been left out for lack of room.
func (m *Meter) Read(key Key) (stats Stats, counted bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	now := m.advanceLocked()
	x := m.keys[key]
	if x == nil {
		return Stats{}, time.Since(m.overflow) > day
	}
	return statsOf(x, now), true
}

// ReadAll returns all sends or all pulls that the clients of a virtual host see.
func (m *Meter) ReadAll(vhost string, kind Kind) Stats {
	m.mu.Lock()
	defer m.mu.Unlock()
	return statsOf(m.tallyLocked(vhost).series[kind], m.advanceLocked())
}

func statsOf(x *windows, now time.Duration) Stats {
	sums := x.sums(now)
	return Stats{sums[0], sums[1], sums[2]}
}

// Broker returns the traffic of the broker as the clients of a virtual host see it.
func (m *Meter) Broker(vhost string) Broker {
	m.mu.Lock()
	defer m.mu.Unlock()
	now := m.advanceLocked()
	b := m.tallyLocked(vhost).read(now)
	b.Started = m.started
	return b
}
