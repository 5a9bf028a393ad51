package router

import (
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strconv"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/protocol/fieldtable"
	"github.com/balsa-broker/balsa/service/queue/message"
)

// hashTable holds the bindings of a consistent hash exchange. It uses weighted rendezvous hashing: each binding derives
// a score from the hashed value and its target, and the best score wins. The result does not depend on the order of the
// bindings. Adding or removing a binding affects only the values for which that binding has the best score. All brokers
// must make the same choice, so the hash functions must never change.
type hashTable struct {
	source  hashSource
	entries []hashEntry
}

type hashEntry struct {
	to     [1]binding
	seed   uint64 // the hash of the target
	weight float64
}

// hashSource says what is hashed. The zero value stands for the routing key.
type hashSource struct{ header, property string }

var hashProperties = []string{"message_id", "correlation_id", "timestamp"}

// CheckHashArguments refuses invalid arguments of a consistent hash exchange.
func CheckHashArguments(arguments fieldtable.Table) error {
	_, err := hashSourceOf(arguments)
	return err
}

func hashSourceOf(arguments fieldtable.Table) (hashSource, error) {
	header, property := arguments[meta.HashHeaderArgument], arguments[meta.HashPropertyArgument]
	var s hashSource
	s.header, _ = header.(string)
	s.property, _ = property.(string)
	supported := slices.Contains(hashProperties, s.property)
	switch {
	case header != nil && property != nil:
		return s, errors.New("hash-header and hash-property are mutually exclusive")
	case header != nil && s.header == "":
		return s, errors.New("hash-header must be the name of a header")
	case property != nil && !supported:
		return s, fmt.Errorf("unsupported hash-property '%.100v': use message_id, correlation_id or timestamp", property)
	}
	return s, nil
}

// CheckKey refuses a binding key that an exchange of the given type cannot use.
func CheckKey(kind, key string) error {
	if kind == meta.HashExchange && weightOf(key) < 1 {
		return fmt.Errorf("the binding key of a consistent hash exchange is a weight: it must be an integer greater than 0, not '%s'", key)
	}
	return nil
}

// weightOf returns 0 for a key that is not a number.
func weightOf(key string) int64 {
	n, _ := strconv.ParseInt(key, 10, 64)
	return n
}

func (t *hashTable) add(to binding) {
	seed := hashOf(to.exchange) ^ mix(hashOf(to.topic[:]))
	t.entries = append(t.entries, hashEntry{[1]binding{to}, seed, float64(max(weightOf(to.of.Key), 1))})
}

// match follows the binding with the best score.
func (t *hashTable) match(r *run) {
	r.varies = true
	value := t.source.hash(r.m)
	var winner []binding
	best := math.Inf(-1)
	for i := range t.entries {
		e := &t.entries[i]
		uniform := float64(mix(value^e.seed)>>11+1) / (1 << 53) // in (0, 1]
		if score := math.Log(uniform) / e.weight; score > best {
			winner, best = e.to[:], score
		}
	}
	r.follow(list{few: winner}, r.m.RoutingKey)
}

// pick follows a random binding.
func (t *hashTable) pick(r *run) {
	entries := t.entries
	if len(entries) > 1 && !r.everyChoice {
		r.varies = true
		entries = entries[rand.IntN(len(entries)):][:1]
	}
	for i := range entries {
		r.follow(list{few: entries[i].to[:]}, r.m.RoutingKey)
	}
	if r.everyChoice && slices.ContainsFunc(entries, func(e hashEntry) bool { return e.to[0].filter != nil }) {
		r.fits = false // the chosen binding may not match, which leads to the alternate exchange
	}
}

// hash hashes the configured header or property of a message, or its routing key. All messages that lack the header or
// property get the same hash.
func (s hashSource) hash(m *message.Message) uint64 {
	switch {
	case s.header != "":
		text, _ := message.HeaderText(m.Properties, s.header)
		return hashOf(text)
	case s.property != "":
		return hashOf(message.Property(m.Properties, s.property))
	}
	return hashOf(m.RoutingKey)
}

// hashOf is FNV-1a with a final mix. Package hash/fnv would copy a string.
func hashOf[T string | []byte](b T) uint64 {
	h := uint64(14695981039346656037)
	for i := range len(b) {
		h = (h ^ uint64(b[i])) * 1099511628211
	}
	return mix(h)
}

// mix is the finalizer of SplitMix64.
func mix(h uint64) uint64 {
	h = (h ^ h>>30) * 0xbf58476d1ce4e5b9
	h = (h ^ h>>27) * 0x94d049bb133111eb
	return h ^ h>>31
}
