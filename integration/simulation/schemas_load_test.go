//go:build linux

package simulation

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"sync"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/cluster/api"
)

// registered is a version in the registry's responses.
type registered struct {
	Subject string `json:"subject"`
	Version int    `json:"version"`
	ID      int    `json:"id"`
	Schema  string `json:"schema"`
}

// schemaLoad registers and reads schemas at the brokers' HTTP ports, and checks each response against all earlier
// ones. Its clients are never cut off, so they also reach isolated brokers and deposed leaders.
type schemaLoad struct {
	t         *testing.T
	transport http.RoundTripper

	mu           sync.Mutex
	acknowledged []registered
	facts        map[string]any
}

func newSchemaLoad(t *testing.T, c *Cluster) *schemaLoad {
	transport := &http.Transport{DialContext: dialer(c.net.Host("10.1.0.1")), DisableKeepAlives: true}
	return &schemaLoad{t: t, transport: transport, facts: map[string]any{}}
}

// call reports whether a request has succeeded within a time. No request of this load may be refused.
func (l *schemaLoad) call(b *Broker, limit time.Duration, method, path string, in, out any) bool {
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	client := api.Client{Root: "http://" + b.ip() + ":9644" + api.RegistryPath, Transport: l.transport}
	_, err := client.Do(ctx, method, path, in, out)
	if refusal, ok := errors.AsType[*api.Error](err); ok && refusal.Status != http.StatusServiceUnavailable {
		l.t.Errorf("%v: %s %s at broker %d: %v", b.c.Now(), method, path, b.ID, err)
	}
	return err == nil
}

// observe checks that an ID and a version have only ever one schema, and that a schema has only one of each.
func (l *schemaLoad) observe(r registered) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for what, value := range map[string]any{
		fmt.Sprint("the schema of ID ", r.ID):                       r.Schema,
		fmt.Sprint("the ID of ", r.Schema):                          r.ID,
		fmt.Sprint("the ID of version ", r.Version, " ", r.Subject): r.ID,
		fmt.Sprint("the version of ID ", r.ID, " in ", r.Subject):   r.Version,
	} {
		if earlier, known := l.facts[what]; known && earlier != value {
			l.t.Errorf("%s was %v, and is now %v", what, earlier, value)
		}
		l.facts[what] = value
	}
}

func (l *schemaLoad) register(b *Broker, limit time.Duration, subject string, doc int) (r registered, ok bool) {
	text := fmt.Sprintf(`{"type":"record","name":"R","doc":"%d","fields":[]}`, doc)
	ok = l.call(b, limit, http.MethodPost, "/subjects/"+subject+"/versions", map[string]string{"schema": text}, &r)
	if ok {
		r.Subject, r.Schema = subject, text
		l.observe(r)
		l.mu.Lock()
		defer l.mu.Unlock()
		l.acknowledged = append(l.acknowledged, r)
	}
	return r, ok
}

// read asks for an acknowledged version, and reports whether the broker has answered.
func (l *schemaLoad) read(b *Broker, want registered) bool {
	byID, latest := registered{ID: want.ID}, registered{}
	if !l.call(b, time.Minute, http.MethodGet, fmt.Sprint("/schemas/ids/", want.ID), nil, &byID) {
		return false
	}
	l.observe(byID)
	if !l.call(b, time.Minute, http.MethodGet, "/subjects/"+want.Subject+"/versions/latest", nil, &latest) {
		return false
	}
	l.observe(latest)
	if latest.Version < want.Version {
		l.t.Errorf("broker %d reports %+v as the latest version after %+v", b.ID, latest, want)
	}
	return true
}

// step reads the last acknowledged schema at a broker, or registers one there. Clients often choose the same schema,
// and some give up early.
func (l *schemaLoad) step(b *Broker, rng *rand.Rand) {
	l.mu.Lock()
	acknowledged := l.acknowledged
	l.mu.Unlock()
	if len(acknowledged) > 0 && rng.IntN(2) == 0 {
		l.read(b, acknowledged[len(acknowledged)-1])
		return
	}
	limit := []time.Duration{15 * time.Millisecond, time.Second, time.Minute}[rng.IntN(3)]
	l.register(b, limit, fmt.Sprint("s", rng.IntN(3)), len(acknowledged)+rng.IntN(3))
}

// verify checks that a broker has every acknowledged version.
func (l *schemaLoad) verify(b *Broker) {
	var all []registered
	for began := time.Now(); !l.call(b, time.Minute, http.MethodGet, "/schemas", nil, &all); time.Sleep(time.Second) {
		if time.Since(began) > recoveryLimit {
			l.t.Fatalf("the registry of broker %d is still unavailable", b.ID)
		}
	}
	present := map[registered]bool{}
	for _, r := range all {
		l.observe(r)
		present[r] = true
	}
	for _, r := range l.acknowledged {
		if !present[r] {
			l.t.Errorf("broker %d has lost %+v", b.ID, r)
		}
	}
}
